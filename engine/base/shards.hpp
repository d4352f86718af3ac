// State is divided into shards by transaction, so that independent transactions share no lock and
// write to no common cache line. The Tid determines the shard, and a node gives each thread Tids of
// one shard.
#pragma once

#include <array>
#include <cstddef>
#include <cstdint>
#include <utility>

#include "cinnabar/tid.hpp"

namespace cinnabar {

inline constexpr size_t kShards = 16;
// Sequence numbers go to the shards in blocks, so that a thread can stay in one (TidAllocator).
inline constexpr uint64_t kTidsPerBlock = uint64_t{1} << 16;
// Processors fetch cache lines in pairs.
inline constexpr size_t kFalseSharingBytes = 128;

inline size_t shard_of(const Tid& tid) {
    return (tid.sequence / kTidsPerBlock + tid.birth.node.value + tid.birth.incarnation) % kShards;
}

// One T for each shard, on cache lines of its own.
template <class T>
class Sharded {
  public:
    // Constructs every T from the same arguments.
    template <class... Arguments>
    explicit Sharded(const Arguments&... arguments)
        : Sharded(std::make_index_sequence<kShards>(), arguments...) {}

    T& of(const Tid& tid) { return slots_[shard_of(tid)]; }
    const T& of(const Tid& tid) const { return slots_[shard_of(tid)]; }
    // Each element converts to T&.
    auto& all() { return slots_; }
    const auto& all() const { return slots_; }

  private:
    struct alignas(kFalseSharingBytes) Slot : T {
        template <class... Arguments>
        Slot(std::in_place_t /*tag*/, size_t /*index*/, const Arguments&... arguments)
            : T(arguments...) {}
    };

    template <size_t... kIndex, class... Arguments>
    explicit Sharded(std::index_sequence<kIndex...>, const Arguments&... arguments)
        : slots_{{{std::in_place, kIndex, arguments...}...}} {}

    std::array<Slot, kShards> slots_;
};

}  // namespace cinnabar
