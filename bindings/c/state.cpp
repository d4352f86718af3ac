// A LoggedState whose subclass is a set of callbacks.
#include <stdexcept>

#include "arguments.hpp"
#include "cinnabar/logged_state.hpp"
#include "participant.hpp"

namespace cinnabar::c {

namespace {

constexpr Kind kSnapshot{"snapshot", Threads::its_own};
using HeldSnapshot = Held<const LoggedState::Emit*, kSnapshot>;

static_assert(CNB_LOCK_SHARED == int(LockMode::shared) &&
              CNB_LOCK_EXCLUSIVE == int(LockMode::exclusive));

std::string string_from(const cnb_bytes& bytes) {
    const Bytes checked = bytes_of(bytes.data, bytes.length);
    return {reinterpret_cast<const char*>(checked.data()), checked.size()};
}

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

KeyRange keys_from(const cnb_keys* keys) {
    std::string first = string_from(given(keys, "keys")->first);
    switch (keys->extent) {
        case CNB_KEYS_ONE: return first;
        case CNB_KEYS_BETWEEN: return {std::move(first), string_from(keys->limit)};
        case CNB_KEYS_FROM: return {std::move(first), std::nullopt};
        case CNB_KEYS_PREFIX: return KeyRange::with_prefix(first);
        default: refuse_argument("extent", "is not a valid constant");
    }
}

class State final : public LoggedState, public Member {
  public:
    explicit State(const cnb_state_options& options)
        : LoggedState(given(options.name, "name")), callbacks_(options) {
        given(options.apply, "apply");
        given(options.save, "save");
    }
    using LoggedState::read;
    using LoggedState::write;

    Service& service() override { return *this; }

  private:
    void apply(const Fields& record) override { deliver(callbacks_.apply, record); }
    void load(const Fields& record) override {
        deliver(callbacks_.load != nullptr ? callbacks_.load : callbacks_.apply, record);
    }
    void save(const Emit& emit) const override {
        const Lent<HeldSnapshot, cnb_snapshot> lent(&emit);
        const InCallback inside(InCallback::a_node);
        check_result(callbacks_.save(callbacks_.context, lent.get()));
    }

    void deliver(decltype(cnb_state_options::apply) callback, const Fields& record) const {
        const std::vector<cnb_bytes> fields = fields_for_c(record);
        const InCallback inside(InCallback::a_node);
        check_result(callback(callbacks_.context, fields.data(), fields.size()));
    }
    static void check_result(int32_t result) {
        if (result < 0) throw std::runtime_error("its callback returned " + std::to_string(result));
    }

    const cnb_state_options callbacks_;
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
        must(held->lock(tid_from(tid), keys_from(keys),
                        choice_of(mode, LockMode::exclusive, "mode")));
    });
}

int32_t cnb_state_read(cnb_participant* state, cnb_tid tid, const cnb_keys* keys,
                       void (*look)(void* context, const cnb_fields* own, size_t count),
                       void* context) {
    return guarded([&] {
        const InNode<State> held(state);
        given(look, "look");
        must(held->read(tid_from(tid), keys_from(keys), [&](std::span<const Fields> records) {
            std::vector<std::vector<cnb_bytes>> fields;
            std::vector<cnb_fields> own;
            for (const Fields& record : records)
                own.push_back({fields.emplace_back(fields_for_c(record)).data(), record.size()});
            const InCallback inside(InCallback::a_node);
            look(context, own.data(), own.size());
        }));
    });
}

int32_t cnb_state_write(cnb_participant* state, cnb_tid tid, const cnb_keys* keys,
                        const cnb_bytes* fields, size_t count) {
    return guarded([&] {
        const InNode<State> held(state);
        must(held->write(tid_from(tid), keys_from(keys), fields_from(fields, count)));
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
