// The durable LSN that a stream's line of the catalogue records.
//
// A frame records only what was durable before it was written, so no frame covers the last force.
// This slot does, and recovery then reports the loss of those records instead of taking it for a
// torn write. Two rules make that sound:
//   1. An LSN is stored only after all below it is durable. So the slot is true whenever it reaches
//      the medium, and it needs no sync of its own. A slot that is torn says nothing.
//   2. In the page domain an LSN is stored before it is acknowledged. A kill leaves the page cache
//      as it is, so the slot then covers every acknowledged record.
//
// On persistent memory a force does not store it, because an append there writes only its frame.
#pragma once

#include <atomic>
#include <mutex>

#include "log/write/pool_medium.hpp"

namespace cinnabar::log {

template <World W>
class DurableLsnSlot {
  public:
    DurableLsnSlot(PoolMedium<W>& medium, uint32_t stream)
        : medium_(medium),
          stream_(stream),
          slot_(medium.space().line_of(stream)->durable),
          recorded_(pool::recorded_durable_lsn(medium.space(), stream)) {}

    // The stream is durable below `lsn`. At return the slot holds at least that. Any thread may
    // call it, also with the stream's lock.
    void raise(uint64_t lsn) {
        if (lsn <= recorded_.load(std::memory_order_acquire)) return;
        const std::lock_guard lock(mutex_);
        if (lsn <= recorded_.load(std::memory_order_relaxed)) return;
        const format::RegisterSlot next = format::register_slot(medium_.id(), stream_, lsn);
        medium_.raw().store_pair(Site::durable_lsn_store, &slot_.value, next.value, next.sum);
        recorded_.store(lsn, std::memory_order_release);
    }

    // Makes the slot durable, on persistent memory.
    void flush() {
        medium_.raw().flush(Site::durable_lsn_flush, reinterpret_cast<const std::byte*>(&slot_),
                            sizeof slot_);
        medium_.raw().fence(Site::durable_lsn_fence);
    }

  private:
    PoolMedium<W>& medium_;
    const uint32_t stream_;
    format::RegisterSlot& slot_;
    std::atomic<uint64_t> recorded_;
    typename W::Mutex mutex_;
};

}  // namespace cinnabar::log
