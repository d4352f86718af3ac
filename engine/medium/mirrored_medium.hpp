// A medium that stores everything twice: in the pool, and at the same offset of its mirror. One
// fence covers both files, so at any crash each of them is a possible image of the log.
#pragma once

#include <atomic>
#include <cstddef>
#include <cstdint>
#include <forward_list>
#include <functional>
#include <span>
#include <type_traits>
#include <utility>

#include "base/check.hpp"
#include "os/thread.hpp"
#include "seam/medium.hpp"

namespace cinnabar::medium {

// M may be a reference.
template <class M>
requires Medium<std::remove_reference_t<M>>
class Mirrored {
  public:
    template <class... Args>
    Mirrored(Bytes pool, std::byte* mirror, Args&&... of_medium)
        : medium_(std::forward<Args>(of_medium)...) {
        add_mapping(pool, mirror);
    }

    // The files have grown, and these mappings cover them now. The earlier ones remain valid. One
    // thread at a time.
    void add_mapping(Bytes pool, std::byte* mirror) {
        const Mapping* const last = newest_.load(std::memory_order_relaxed);
        if (last != nullptr && last->pool.data() == pool.data() && last->mirror == mirror) return;
        newest_.store(&mappings_.emplace_front(Mapping{pool, mirror, last}),
                      std::memory_order_release);
    }

    Domain domain() const { return medium_.domain(); }

    // The mirror comes first, because readers in other processes follow the pool.
    void store8(Site site, uint64_t* word, uint64_t value) {
        medium_.store8(site, in_mirror(word), value);
        medium_.store8(site, word, value);
    }

    void store_pair(Site site, uint64_t* words, uint64_t first, uint64_t second) {
        medium_.store_pair(site, in_mirror(words), first, second);
        medium_.store_pair(site, words, first, second);
    }

    void copy(Site site, std::byte* to, const std::byte* from, size_t length) {
        medium_.copy(site, in_mirror(to), from, length);
        medium_.copy(site, to, from, length);
    }

    void zero(Site site, std::byte* to, size_t length) {
        medium_.zero(site, in_mirror(to), length);
        medium_.zero(site, to, length);
    }

    void store_frame(Site site, std::byte* to, const FrameWords& header,
                     std::span<const Bytes> parts, uint32_t seed, StoreKind kind) {
        medium_.store_frame(site, in_mirror(to), header, parts, seed, kind);
        medium_.store_frame(site, to, header, parts, seed, kind);
    }

    void flush(Site site, const std::byte* from, size_t length) {
        if (!mutant(Mutant::mirror_not_forced)) medium_.flush(site, in_mirror(from), length);
        medium_.flush(site, from, length);
    }

    void fence(Site site) { medium_.fence(site); }

    // From now on the two files are synced at the same time. Syncs must not overlap then.
    void sync_beside(os::SideThread& thread) { side_ = &thread; }

    Result<void> sync(Site site, const std::byte* from, size_t length) {
        Result<void> done, mirrored;
        const auto sync_pool = [&] { done = medium_.sync(site, from, length); };
        const auto sync_mirror = [&] { mirrored = medium_.sync(site, in_mirror(from), length); };
        if (side_ != nullptr) {
            side_->run_both(std::ref(sync_pool), std::ref(sync_mirror));
        } else {
            sync_pool();
            if (done && !mutant(Mutant::mirror_not_forced)) sync_mirror();
        }
        if (!mirrored) mirrored.error().message += ", in the pool's mirror";
        return done ? mirrored : done;
    }

    static bool mutant(Mutant mutant) { return std::remove_reference_t<M>::mutant(mutant); }

  private:
    struct Mapping {
        Bytes pool;
        std::byte* mirror = nullptr;
        const Mapping* earlier = nullptr;
    };

    template <class T>
    T* in_mirror(T* at) const {
        for (const Mapping* mapping = newest_.load(std::memory_order_acquire);;
             mapping = mapping->earlier) {
            CNB_CHECK(mapping != nullptr);
            const uintptr_t offset =
                reinterpret_cast<uintptr_t>(at) - reinterpret_cast<uintptr_t>(mapping->pool.data());
            if (offset < mapping->pool.size())
                return reinterpret_cast<T*>(mapping->mirror + offset);
        }
    }

    M medium_;
    os::SideThread* side_ = nullptr;
    std::forward_list<Mapping> mappings_;
    std::atomic<const Mapping*> newest_{nullptr};
};

}  // namespace cinnabar::medium
