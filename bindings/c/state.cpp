// A LoggedState whose subclass is a set of callbacks.
#include <algorithm>
#include <map>
#include <memory>
#include <mutex>
#include <stdexcept>

#include "arguments.hpp"
#include "cinnabar/logged_state.hpp"
#include "locking_calls.hpp"
#include "participant.hpp"

namespace cinnabar::c {

namespace {

constexpr Kind kSnapshot{"snapshot", Threads::its_own};
using HeldSnapshot = Held<const LoggedState::Emit*, kSnapshot>;

Fields fields_from(const cnb_bytes* fields, size_t count) {
    Fields record;
    for (const cnb_bytes& field : list_of(fields, count, "fields"))
        record.push_back(string_from(field));
    return record;
}

std::vector<cnb_bytes> fields_for_c(const Fields& record) {
    std::vector<cnb_bytes> fields;
    fields.reserve(record.size());
    for (const std::string& field : record) fields.push_back({field.data(), field.size()});
    return fields;
}

using Look = void (*)(void* context, const cnb_fields* own, size_t count);

const Fields& record_of(const Fields& record) {
    return record;
}
const Fields& record_of(const Fields* record) {
    return *record;
}

// Records of a transaction, as C sees them. It points into their fields, which keep their addresses
// until the transaction ends.
class OwnRecords {
  public:
    // `records` begins with those that it already has.
    template <class Record>
    void complete(std::span<Record> records) {
        for (const auto& one : records.subspan(records_.size())) {
            const Fields& record = record_of(one);
            records_.push_back({fields_.emplace_back(fields_for_c(record)).data(), record.size()});
        }
    }
    size_t size() const { return records_.size(); }
    void show_to(Look look, void* context) const {
        const InCallback inside(InCallback::a_node);
        look(context, records_.data(), records_.size());
    }

  private:
    std::vector<std::vector<cnb_bytes>> fields_;
    std::vector<cnb_fields> records_;
};

// Converting all its records for each read would make a transaction quadratic. So a large one keeps
// the converted lists, and a read adds only the new records.
class OwnRecordCache {
  public:
    // `keys` is null for a read that gets all records. Returns whether the transaction is large and
    // has not been added. The state's mutex serialises the calls.
    template <class Record>
    bool show(const Tid& tid, const KeyRange* keys, std::span<Record> records, Look look,
              void* context) {
        const bool is_large = records.size() >= kReusedFrom;
        const std::shared_ptr<Lists> lists = is_large ? find(tid) : nullptr;
        OwnRecords unkept;
        OwnRecords& own = lists ? lists->with_room_for(keys, records.size()) : unkept;
        own.complete(records);
        own.show_to(look, context);
        return is_large && !lists;
    }

    // Keeps the transaction's lists until it ends.
    void add(Node& node, const Tid& tid) {
        if (const std::lock_guard lock(mutex_);
            !transactions_.try_emplace(tid, std::make_shared<Lists>()).second)
            return;
        const auto erase = [this, tid](Ending) {
            const std::lock_guard lock(mutex_);
            transactions_.erase(tid);
        };
        if (!node.on_end(tid, ServiceClass::standard, "cached records", erase)) erase({});
    }

  private:
    // Converting fewer records again is cheaper than a handler for the end of the transaction.
    static constexpr size_t kReusedFrom = 64;
    // Lists for overlapping keys repeat records, so together they could be quadratic in size. They
    // may have this many records beyond a few times the largest one.
    static constexpr size_t kSpareRecords = 1 << 20;

    struct Lists {
        OwnRecords& with_room_for(const KeyRange* keys, size_t count) {
            if (keys == nullptr) return all;
            largest = std::max(largest, count);
            if (records > kSpareRecords + 8 * largest) {
                by_keys.clear();
                records = 0;
            }
            OwnRecords& list = by_keys[{keys->begin, keys->end}];
            records += count - list.size();
            return list;
        }

        OwnRecords all;
        std::map<std::pair<std::string, std::optional<std::string>>, OwnRecords> by_keys;
        size_t records = 0, largest = 0;  // These describe `by_keys`.
    };

    std::shared_ptr<Lists> find(const Tid& tid) {
        const std::lock_guard lock(mutex_);
        const auto found = transactions_.find(tid);
        return found == transactions_.end() ? nullptr : found->second;
    }

    std::mutex mutex_;
    std::map<Tid, std::shared_ptr<Lists>> transactions_;
};

struct SnapshotCallbacks {
    int32_t (*take)(void* context, void** copy) = nullptr;
    int32_t (*save)(void* context, void* copy, cnb_snapshot* snapshot) = nullptr;
    void (*release)(void* context, void* copy) = nullptr;
};

class State final : public LoggedState, public ServiceMember {
  public:
    explicit State(const cnb_state_options& options)
        : LoggedState(given(options.name, "name")), callbacks_(options) {
        given(options.apply, "apply");
        given(options.save, "save");
    }
    using LoggedState::look_up;
    using LoggedState::look_up_async;
    using LoggedState::read;
    using LoggedState::write;
    using LoggedState::write_async;

    Service& service() override { return *this; }
    void use_snapshots(const SnapshotCallbacks& callbacks) {
        if (is_taken)
            refuse(CNB_E_INVALID_ARGUMENT,
                   "participant '" + name() +
                       "' is in a node: set its snapshot callbacks before cnb_node_open");
        snapshots_ = callbacks;
    }

    OwnRecordCache own_records;

  private:
    // asyncio leads without being asked, and a program's apply may wait for its loop.
    bool may_block_event_loop() const noexcept override { return true; }
    void apply(const Fields& record) override { deliver(callbacks_.apply, record); }
    void load(const Fields& record) override {
        deliver(callbacks_.load != nullptr ? callbacks_.load : callbacks_.apply, record);
    }
    void save(const Emit& emit) const override {
        const Lent<HeldSnapshot, cnb_snapshot> lent(&emit);
        const InCallback inside(InCallback::a_node);
        check_result(callbacks_.save(callbacks_.context, lent.get()));
    }
    CheckpointSnapshot snapshot_for_checkpoint() override {
        if (snapshots_.take == nullptr) return {};
        const InCallback inside(InCallback::a_node);
        void* taken = nullptr;
        check_result(snapshots_.take(callbacks_.context, &taken));
        if (taken == nullptr) return {};
        const std::shared_ptr<void> copy(taken, [this](void* old) { release_copy(old); });
        return [this, copy](const Emit& emit) { save_copy(copy.get(), emit); };
    }

    void save_copy(void* copy, const Emit& emit) const {
        const Lent<HeldSnapshot, cnb_snapshot> lent(&emit);
        const InCallback inside(InCallback::a_node);
        check_result(snapshots_.save(callbacks_.context, copy, lent.get()));
    }
    void release_copy(void* copy) const {
        const InCallback inside(InCallback::a_node);
        snapshots_.release(callbacks_.context, copy);
    }
    void deliver(decltype(cnb_state_options::apply) callback, const Fields& record) const {
        const std::vector<cnb_bytes> fields = fields_for_c(record);
        const InCallback inside(InCallback::a_node);
        check_result(callback(callbacks_.context, fields.data(), fields.size()));
    }
    static void check_result(int32_t result) {
        if (result < 0)
            throw std::runtime_error("its callback has failed with the code " +
                                     std::to_string(result));
    }

    const cnb_state_options callbacks_;
    SnapshotCallbacks snapshots_;
};

}  // namespace

extern "C" {

int32_t cnb_state_open(const cnb_state_options* options, cnb_participant** state) {
    return guarded([&] {
        cnb_participant*& place = place_for(state);
        make_handle<HeldParticipant>(place, nullptr, std::make_shared<State>(options_of(options)));
    });
}

int32_t cnb_state_lock(cnb_participant* state, cnb_tid tid, const cnb_keys* keys, uint32_t mode) {
    return guarded([&] {
        const InNode<State> held(state);
        must(held->lock(tid_from(tid), keys_from(keys), lock_mode_from(mode)));
    });
}

int32_t cnb_state_lock_async(cnb_participant* state, cnb_tid tid, const cnb_keys* keys,
                             uint32_t mode, cnb_completion done, void* context) {
    return guarded([&] {
        const InNode<State> held(state);
        const KeyRange range = keys_from(keys);
        const LockMode how = lock_mode_from(mode);
        start_wait(held, done, context, [&](const auto& report) {
            return held->lock_async(tid_from(tid), range, how, report);
        });
    });
}

int32_t cnb_state_use_snapshots(cnb_participant* state, int32_t (*take)(void* context, void** copy),
                                int32_t (*save)(void* context, void* copy, cnb_snapshot* snapshot),
                                void (*release)(void* context, void* copy)) {
    return guarded([&] {
        const Pin<HeldParticipant> held(state);
        member_as<State>(*held->value)
            .use_snapshots({given(take, "take"), given(save, "save"), given(release, "release")});
    });
}

int32_t cnb_state_read(cnb_participant* state, cnb_tid tid, const cnb_keys* keys, Look look,
                       void* context) {
    return cnb_state_read_after(state, tid, keys, CNB_LOCK_SHARED, 0, look, context);
}

int32_t cnb_state_read_after(cnb_participant* state, cnb_tid tid, const cnb_keys* keys,
                             uint32_t mode, size_t skipped, Look look, void* context) {
    return guarded([&] {
        const InNode<State> held(state);
        given(look, "look");
        const Tid id = tid_from(tid);
        bool needs_cache = false;
        const auto show = [&](std::span<const Fields> records) {
            if (skipped == 0) {
                needs_cache = held->own_records.show(id, nullptr, records, look, context);
                return;
            }
            OwnRecords own;
            own.complete(records.subspan(std::min(skipped, records.size())));
            own.show_to(look, context);
        };
        must(held->read(id, keys_from(keys), show, lock_mode_from(mode)));
        if (needs_cache) held->own_records.add(held.node(), id);
    });
}

int32_t cnb_state_look_up(cnb_participant* state, cnb_tid tid, const cnb_keys* keys, uint32_t mode,
                          Look look, void* context) {
    return guarded([&] {
        const InNode<State> held(state);
        given(look, "look");
        const Tid id = tid_from(tid);
        const KeyRange range = keys_from(keys);
        bool needs_cache = false;
        const auto show = [&](std::span<const Fields* const> records) {
            needs_cache = held->own_records.show(id, &range, records, look, context);
        };
        must(held->look_up(id, range, show, lock_mode_from(mode)));
        if (needs_cache) held->own_records.add(held.node(), id);
    });
}

int32_t cnb_state_look_up_async(cnb_participant* state, cnb_tid tid, const cnb_keys* keys,
                                uint32_t mode, Look look, cnb_completion done, void* context) {
    return guarded([&] {
        const InNode<State> held(state);
        given(look, "look");
        const Tid id = tid_from(tid);
        const KeyRange range = keys_from(keys);
        const LockMode how = lock_mode_from(mode);
        // The node and its participants exist until the completion has returned.
        OwnRecordCache& cache = held->own_records;
        const auto needs_cache = std::make_shared<bool>(false);
        const auto show = [=, &cache](std::span<const Fields* const> records) {
            *needs_cache = cache.show(id, &range, records, look, context);
        };
        start_wait(held, done, context, [&](const auto& report) {
            const auto cache_and_report = [=, &cache, &node = held.node()](Result<void> result) {
                if (*needs_cache) {
                    const OnMemoryShortage awaits_memory(OnMemoryShortage::wait);
                    cache.add(node, id);
                }
                report(std::move(result));
            };
            return held->look_up_async(id, range, show, how, cache_and_report);
        });
    });
}

int32_t cnb_state_write(cnb_participant* state, cnb_tid tid, const cnb_keys* keys,
                        const cnb_bytes* fields, size_t count) {
    return guarded([&] {
        const InNode<State> held(state);
        must(held->write(tid_from(tid), keys_from(keys), fields_from(fields, count)));
    });
}

int32_t cnb_state_write_async(cnb_participant* state, cnb_tid tid, const cnb_keys* keys,
                              const cnb_bytes* fields, size_t count, cnb_completion done,
                              void* context) {
    return guarded([&] {
        const InNode<State> held(state);
        const KeyRange range = keys_from(keys);
        Fields record = fields_from(fields, count);
        start_wait(held, done, context, [&](const auto& report) {
            return held->write_async(tid_from(tid), range, std::move(record), report);
        });
    });
}

int32_t cnb_state_checkpoint(cnb_participant* state) {
    return guarded([&] { must(InNode<State>(state)->write_checkpoint()); });
}

int32_t cnb_snapshot_add(cnb_snapshot* snapshot, const cnb_bytes* fields, size_t count) {
    return guarded([&] {
        const Pin<HeldSnapshot> held(snapshot);
        (*held->value)(fields_from(fields, count));
    });
}

}  // extern "C"

}  // namespace cinnabar::c
