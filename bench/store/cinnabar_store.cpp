#include "store/cinnabar_store.hpp"

#include <vector>

#include "cinnabar/retry.hpp"
#include "harness/errors.hpp"
#include "harness/throughput.hpp"
#include "store/workload.hpp"

namespace cinnabar::store_bench {

Result<std::unique_ptr<CinnabarStore>> CinnabarStore::open(const Site& site,
                                                           std::unique_ptr<KeyValueState> state) {
    const std::string path = site.directory + "/pool";
    const auto created = Log::create(path, {.pool_bytes = site.pool_bytes});
    if (!created && created.error().code != Errc::already_exists) return fail(created.error());
    NodeOptions options{.services = {state.get()}};
    options.log.emulate = site.is_tmpfs ? Emulate::cache_line : Emulate::no;
    auto node = Node::open(path, options);
    if (!node) return fail(node.error());
    std::unique_ptr<CinnabarStore> store(new CinnabarStore(std::move(state), std::move(*node)));
    if (created)
        if (auto warmed = store->warm_pool(site.pool_bytes); !warmed) return fail(warmed.error());
    return store;
}

Result<void> CinnabarStore::warm_pool(uint64_t pool_bytes) {
    const std::vector<std::string> keys(16, key_of(0));
    const std::string value(size_t{16} << 10, 'w');
    return bench::catch_errors([&] {
        bench::warm_up(pool_bytes / (keys.size() * value.size()),
                       [&](uint64_t) { value_of(put(0, keys, value)); });
    });
}

Result<void> CinnabarStore::put(unsigned /*thread*/, std::span<const std::string> keys,
                                const std::string& value) {
    const auto attempt = [&]() -> Result<void> {
        Transaction transaction = node_->begin();
        for (const std::string& key : keys)
            if (auto done = state_->put(transaction.tid(), key, value); !done) return done;
        return transaction.commit();
    };
    for (;;) {
        Result<void> done = attempt();
        if (done || done.error().code != Errc::aborted || !can_retry_help(done.error()))
            return done;
    }
}

Result<void> CinnabarStore::scan(const Visit& visit) {
    Transaction transaction = node_->begin();
    return state_->scan(transaction.tid(), visit).and_then([&] { return transaction.commit(); });
}

Result<std::unique_ptr<Store>> open_cinnabar(const Site& site) {
    auto store = CinnabarStore::open(site, std::make_unique<MapState>());
    if (!store) return fail(store.error());
    return std::move(*store);
}

}  // namespace cinnabar::store_bench
