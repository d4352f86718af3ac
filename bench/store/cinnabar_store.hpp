// A node with the default options and one key-value participant.
#pragma once

#include <memory>

#include "cinnabar/node.hpp"
#include "store/states.hpp"
#include "store/store.hpp"

namespace cinnabar::store_bench {

// Returns the size that engine/doc/SERVICES.md advises for a pool with this much saved state.
constexpr uint64_t advised_pool_bytes(uint64_t state_bytes) {
    return 3 * state_bytes + (uint64_t{16} << 20);
}

class CinnabarStore final : public Store {
  public:
    // A new pool is written once from end to end, because the first store to a page costs more
    // than a transaction. That leaves a large value under key_of(0), for the caller to replace.
    static Result<std::unique_ptr<CinnabarStore>> open(const Site& site,
                                                       std::unique_ptr<KeyValueState> state);

    Result<void> put(unsigned thread, std::span<const std::string> keys,
                     const std::string& value) override;
    Result<void> scan(const Visit& visit) override;

    Node& node() { return *node_; }
    KeyValueState& state() { return *state_; }

  private:
    CinnabarStore(std::unique_ptr<KeyValueState> state, std::unique_ptr<Node> node)
        : state_(std::move(state)), node_(std::move(node)) {}

    Result<void> warm_pool(uint64_t pool_bytes);

    const std::unique_ptr<KeyValueState> state_;
    const std::unique_ptr<Node> node_;
};

// Opens a CinnabarStore over a MapState.
Result<std::unique_ptr<Store>> open_cinnabar(const Site& site);

}  // namespace cinnabar::store_bench
