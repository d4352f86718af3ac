// KeyValueStore and the hand-written store of the manual, each as the only participant of a node.
#include "store/cinnabar_store.hpp"

#include <array>
#include <map>

#include "cinnabar/key_value_store.hpp"
#include "cinnabar/retry.hpp"
#include "harness/errors.hpp"
#include "harness/throughput.hpp"
#include "store/workload.hpp"

namespace cinnabar::store_bench {
namespace {

// The store of bindings/examples/key_value.cpp, with a scan that copies nothing.
class MapState final : public LoggedState {
  public:
    using LoggedState::LoggedState;

    Result<void> put(const Tid& tid, const std::string& key, const std::string& value) {
        return write(tid, key, {key, value});
    }
    // No workload reads its own writes.
    Result<KeyValueStore::Value> get(const Tid& tid, const std::string& key, LockMode mode) {
        KeyValueStore::Value value;
        const auto look = [&](std::span<const Fields* const>) {
            if (const auto found = rows_.find(key); found != rows_.end()) value = found->second;
        };
        return look_up(tid, key, look, mode).map([&] { return std::move(value); });
    }
    Result<void> scan(const Tid& tid, const Store::Visit& visit) {
        return look_up(tid, KeyRange::all(), [&](std::span<const Fields* const>) {
            for (const auto& [key, value] : rows_) visit(key, value);
        });
    }

  private:
    void apply(const Fields& record) override { rows_[record[0]] = record[1]; }
    void save(const Emit& emit) const override {
        for (const auto& [key, value] : rows_) emit({key, value});
    }

    std::map<std::string, std::string> rows_;
};

template <class Body>
Result<void> transact(Node& node, const Body& body) {
    for (;;) {
        Transaction transaction = node.begin();
        Result<void> done = body(transaction.tid()).and_then([&] { return transaction.commit(); });
        if (done || done.error().code != Errc::aborted || !can_retry_help(done.error()))
            return done;
    }
}

Result<void> missing_row() {
    return fail(Errc::corrupt, "a key that was loaded does not exist");
}

// The calls that are the same for both participants.
template <class Participant>
class NodeStore : public Store {
  public:
    Result<void> open(const Site& site) {
        return open_node(site, participant_).map([&](std::unique_ptr<Node> node) {
            node_ = std::move(node);
        });
    }

    Result<void> put(unsigned /*thread*/, std::span<const std::string> keys,
                     const std::string& value) override {
        return transact(*node_, [&](const Tid& tid) -> Result<void> {
            for (const std::string& key : keys)
                if (auto done = participant_.put(tid, key, value); !done) return done;
            return {};
        });
    }

    Result<void> update(unsigned /*thread*/, const std::string& key,
                        const Change& change) override {
        return transact(*node_, [&](const Tid& tid) {
            return participant_.get(tid, key, LockMode::exclusive)
                .and_then([&](KeyValueStore::Value value) {
                    if (!value) return missing_row();
                    change(*value);
                    return participant_.put(tid, key, *value);
                });
        });
    }

    Result<void> checkpoint() override { return participant_.write_checkpoint(); }

    // Only a checkpoint raises a participant's low-water mark.
    std::optional<uint64_t> last_checkpoint() override {
        for (const ServiceInfo& service : node_->log()->services())
            if (service.name == participant_.name()) return service.low_water.value;
        return std::nullopt;
    }

  protected:
    Participant participant_{"store"};
    std::unique_ptr<Node> node_;
};

// Each thread reads from a snapshot of its own, which it renews first.
class SnapshotStore final : public NodeStore<KeyValueStore> {
  public:
    Result<void> get(unsigned thread, const std::string& key, std::string& value) override {
        std::optional<KeyValueStore::Snapshot>& snapshot = readers_.at(thread).snapshot;
        if (!snapshot) {
            auto first = participant_.snapshot();
            if (!first) return fail(first.error());
            snapshot = std::move(*first);
        }
        if (auto renewed = snapshot->renew(); !renewed) return renewed;
        const std::optional<std::string_view> found = snapshot->get(key);
        if (!found) return missing_row();
        value = *found;
        return {};
    }

    Result<void> scan(unsigned /*thread*/, const Visit& visit) override {
        return participant_.snapshot().map([&](const KeyValueStore::Snapshot& snapshot) {
            snapshot.scan(KeyRange::all(), [&](std::string_view key, std::string_view value) {
                visit(key, value);
                return true;
            });
        });
    }

  private:
    struct alignas(64) Reader {
        std::optional<KeyValueStore::Snapshot> snapshot;
    };

    std::array<Reader, kThreadsMax> readers_;
};

// Each read is a transaction with a shared lock.
class MapStore final : public NodeStore<MapState> {
  public:
    Result<void> get(unsigned /*thread*/, const std::string& key, std::string& value) override {
        return transact(*node_, [&](const Tid& tid) {
            return participant_.get(tid, key, LockMode::shared)
                .and_then([&](KeyValueStore::Value found) -> Result<void> {
                    if (!found) return missing_row();
                    value = std::move(*found);
                    return {};
                });
        });
    }

    Result<void> scan(unsigned /*thread*/, const Visit& visit) override {
        return transact(*node_, [&](const Tid& tid) { return participant_.scan(tid, visit); });
    }
};

template <class Kind>
Result<std::unique_ptr<Store>> open_store(const Site& site) {
    auto store = std::make_unique<Kind>();
    if (auto opened = store->open(site); !opened) return fail(opened.error());
    return store;
}

}  // namespace

template <class Participant>
Result<std::unique_ptr<Node>> open_node(const Site& site, Participant& participant) {
    const std::string path = site.directory + "/pool";
    const auto created = Log::create(path, {.pool_bytes = site.pool_bytes});
    if (!created && created.error().code != Errc::already_exists) return fail(created.error());
    NodeOptions options{.services = {&participant}};
    options.log.emulate = site.is_tmpfs ? Emulate::cache_line : Emulate::no;
    auto node = Node::open(path, options);
    if (!node || !created) return node;

    const std::string filler(size_t{128} << 10, 'w');
    const auto put_filler = [&](const Tid& tid) { return participant.put(tid, key_of(0), filler); };
    const auto warmed = bench::catch_errors([&] {
        bench::warm_up(site.pool_bytes / filler.size(),
                       [&](uint64_t) { value_of(transact(**node, put_filler)); });
    });
    if (!warmed) return fail(warmed.error());
    return node;
}

template Result<std::unique_ptr<Node>> open_node(const Site&, KeyValueStore&);

Result<std::unique_ptr<Store>> open_key_value_store(const Site& site) {
    return open_store<SnapshotStore>(site);
}

Result<std::unique_ptr<Store>> open_map_store(const Site& site) {
    return open_store<MapStore>(site);
}

}  // namespace cinnabar::store_bench
