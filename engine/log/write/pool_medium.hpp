// A pool's medium with what all its streams share: group commit in the page domain, the failure
// that ends the use of the pool, and making things durable off the hot path.
#pragma once

#include <atomic>
#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <mutex>
#include <utility>

#include "base/check.hpp"
#include "base/memory_shortage.hpp"
#include "format/codec.hpp"
#include "log/write/file_check.hpp"
#include "log/write/group_commit.hpp"
#include "pool/catalogue/tables.hpp"
#include "pool/pool.hpp"
#include "seam/world.hpp"

namespace cinnabar::log {

// Work on the medium that no record asked for by itself.
struct Maintenance {
    uint64_t fences = 0;
    uint64_t lines = 0;
    uint64_t bytes = 0;
};

struct PersistSites {
    Site flush;
    Site fence;
};

template <World W>
class PoolMedium {
  public:
    using M = typename W::Medium;

    // `look_at_file` is as for FileCheck.
    PoolMedium(const pool::Space& space, M& medium, std::function<Result<void>()> look_at_file = {})
        : space_(space),
          medium_(medium),
          group_(medium, space.base, [this] { notify_watchers(); }),
          file_check_(std::move(look_at_file)),
          features_(format::superblock_of(*space.catalogue).incompatible_features) {}

    // The space as it was opened. Only its segments and its mapping change when the pool grows.
    const pool::Space& space() const { return space_; }
    std::shared_ptr<const pool::Space> present_space() const {
        const std::lock_guard lock(grown_mutex_);
        return grown_ ? grown_
                      : std::shared_ptr<const pool::Space>(std::shared_ptr<void>(), &space_);
    }
    SyncRange range_of(const std::byte* from, size_t length) const {
        const uint64_t offset =
            has_grown_.load() ? present_space()->offset_of(from) : space_.offset_of(from);
        return {offset, offset + length};
    }

    // Makes the new segments part of the pool, durably.
    Result<void> adopt(const pool::Grown& grown) {
        auto changed = change_superblock([&](format::Superblock& to) {
            to.extents = grown.superblock.extents;
            to.extent_count = grown.superblock.extent_count;
        });
        if (!changed) return changed;
        group_.use_mapping(grown.space->base);
        const std::lock_guard lock(grown_mutex_);
        grown_ = grown.space;
        has_grown_ = true;
        return {};
    }

    const format::PoolId& id() const { return space_.id; }
    M& raw() { return medium_; }
    Domain domain() const { return medium_.domain(); }

    bool failed() const { return group_.failed(); }
    // Call it only after failed() has returned true.
    Error failure() const { return group_.later_error(); }

    bool is_file_check_due() const { return file_check_.is_due(); }
    // Fails the pool if its file is lost. Errors: replaced, mirror_lost.
    [[gnu::noinline]] Result<void> check_file() {
        const OnMemoryShortage waits(OnMemoryShortage::wait);
        auto present = file_check_.run();
        if (!present) group_.stop(present.error());
        return present;
    }

    const SyncTimer& sync_timer() const { return group_.timer(); }

    // Whether a stream other than this one has been synced since the open.
    bool has_synced_other_than(uint32_t stream) const {
        const uint64_t synced = synced_stream_.load(std::memory_order_relaxed);
        return synced != 0 && synced != stream;
    }
    void note_sync_of(uint32_t stream) {
        uint64_t synced = synced_stream_.load(std::memory_order_relaxed);
        while (
            synced != stream && synced != kSeveralStreams &&
            !synced_stream_.compare_exchange_weak(synced, synced == 0 ? stream : kSeveralStreams))
            continue;
    }

    // Every sync of the page domain goes through the group.
    GroupCommit<W>& group() { return group_; }
    Result<void> sync(Site site, const std::byte* from, size_t length) {
        return group_.finish(site, group_.join(range_of(from, length)));
    }

    // `told` is called once the pool has failed, by the thread that noticed.
    void watch_failure(const void* who, std::function<void()> told) {
        std::lock_guard lock(watchers_mutex_);
        watchers_[who] = std::move(told);
    }
    void unwatch_failure(const void* who) {
        std::lock_guard lock(watchers_mutex_);
        watchers_.erase(who);
    }

    // Makes a range durable in any domain. Cold.
    Result<void> persist(PersistSites sites, const void* from, size_t length,
                         Maintenance& maintenance) {
        const auto* bytes = static_cast<const std::byte*>(from);
        ++maintenance.fences;
        if (domain() == Domain::page) return sync(sites.fence, bytes, length);
        medium_.flush(sites.flush, bytes, length);
        medium_.fence(sites.fence);
        maintenance.lines += (length + format::kLineBytes - 1) / format::kLineBytes;
        return {};
    }

    // One sync or fence serves all streams.
    Result<void> persist_stream_lines() {
        format::Catalogue& catalogue = *space_.catalogue;
        const uint64_t begin = space_.offset_of(&catalogue.stream_line(0));
        const uint64_t last = space_.offset_of(&catalogue.stream_line(format::kStreamRows - 1));
        Maintenance uncounted;
        return persist({Site::durable_lsn_flush, Site::durable_lsn_fence},
                       &catalogue.stream_line(0), last + format::kLineBytes - begin, uncounted);
    }

    bool testimony_counts() const {
        return M::mutant(Mutant::weak_testimony_believed) ||
               pool::trusts_durable_lsns(space_, domain());
    }

    // Makes durable what an earlier life may have left in caches alone: it was read, and will be
    // relied upon. The pool has reloaded the pages whose write-back has failed. Cold.
    Result<void> accept(void* at, size_t length, Maintenance& maintenance,
                        PersistSites sites = {Site::accept_flush, Site::accept_fence}) {
        if (M::mutant(Mutant::nothing_accepted)) return {};
        return persist(sites, at, length, maintenance);
    }

    // Raises a register: the new value goes to the slot that does not hold the present one. Both
    // are in one line, so of several raises that are not durable the later needs the earlier.
    Result<void> raise_register(Site store, PersistSites sites, uint32_t key,
                                format::RegisterLine& line, uint64_t value,
                                Maintenance& maintenance) {
        const auto present = format::read_register(id(), key, line);
        CNB_CHECK(present.has_value() && value >= present->value, {"value", value});
        const bool in_place = M::mutant(Mutant::register_in_place);
        format::RegisterSlot& slot = line.slot[in_place ? present->slot : 1 - present->slot];
        const format::RegisterSlot next = format::register_slot(id(), key, value);
        medium_.store8(store, &slot.value, next.value);
        medium_.store8(store, &slot.sum, next.sum);
        maintenance.bytes += sizeof slot;
        return persist(sites, &line, sizeof line, maintenance);
    }

    // Sets an incompatible feature bit, durably, unless it is set already.
    Result<void> use_feature(uint64_t feature) {
        if ((features_.load(std::memory_order_acquire) & feature) != 0) return {};
        if (M::mutant(Mutant::feature_not_set)) return {};
        return change_superblock(
            [&](format::Superblock& to) { to.incompatible_features |= feature; });
    }

    // Changes one copy after the other, so that one of them always verifies.
    Result<void> change_superblock(const std::function<void(format::Superblock&)>& change) {
        std::lock_guard lock(superblock_mutex_);
        format::Catalogue& catalogue = *space_.catalogue;
        format::Superblock next = format::superblock_of(catalogue);
        change(next);
        next.sum = format::superblock_sum(next);
        for (format::Superblock* copy : {&catalogue.superblock_a, &catalogue.superblock_b})
            if (*copy != next)
                if (auto done = store_copy(*copy, next); !done) return done;
        features_.store(next.incompatible_features, std::memory_order_release);
        return {};
    }

    // The same for the archive's name.
    Result<void> change_archive(format::ArchiveRow next) {
        next.sum = format::row_sum(id(), next);
        for (format::ArchiveRow* copy :
             {&space_.catalogue->archive_a, &space_.catalogue->archive_b}) {
            std::lock_guard lock(superblock_mutex_);
            if (auto done = store_copy(*copy, next); !done) return done;
        }
        return use_feature(format::kArchiveFeature);
    }

    // A killed process may have left a change in the caches, or in one copy only.
    Result<void> accept_superblocks(Maintenance& maintenance) {
        format::Catalogue& catalogue = *space_.catalogue;
        if (features_.load() == 0 && catalogue.superblock_a == catalogue.superblock_b) return {};
        for (format::Superblock* copy : {&catalogue.superblock_a, &catalogue.superblock_b})
            if (auto done = accept(copy, sizeof *copy, maintenance); !done) return done;
        return change_superblock([](format::Superblock&) {});
    }

    // Runs `look` while the superblocks do not change.
    template <class Look>
    void hold_superblocks(Look&& look) const {
        std::lock_guard lock(superblock_mutex_);
        look();
    }

  private:
    static constexpr uint64_t kSeveralStreams = UINT64_MAX;

    template <class Copy>
    Result<void> store_copy(Copy& copy, const Copy& next) {
        medium_.copy(Site::superblock_store, reinterpret_cast<std::byte*>(&copy),
                     reinterpret_cast<const std::byte*>(&next), sizeof next);
        Maintenance uncounted;
        return persist({Site::superblock_flush, Site::superblock_fence}, &copy, sizeof copy,
                       uncounted);
    }

    void notify_watchers() {
        std::lock_guard lock(watchers_mutex_);
        for (const auto& [who, told] : watchers_) told();
    }

    const pool::Space& space_;
    M& medium_;
    GroupCommit<W> group_;
    FileCheck file_check_;
    std::atomic<bool> has_grown_{false};
    std::atomic<uint64_t> synced_stream_{0};
    std::atomic<uint64_t> features_;  // The incompatible features that are durably set.
    mutable typename W::Mutex superblock_mutex_;
    mutable std::mutex grown_mutex_;  // Nothing waits while it is held.
    std::shared_ptr<const pool::Space> grown_;
    typename W::Mutex watchers_mutex_;
    std::map<const void*, std::function<void()>> watchers_;
};

}  // namespace cinnabar::log
