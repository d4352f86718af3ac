// What the parts of a stream's writer share: the stream's constants, its lock, and whether it may
// still be used.
#pragma once

#include "base/fork_guard.hpp"
#include "base/shared_word.hpp"
#include "base/thread_slot.hpp"
#include "log/read/resolve_stream.hpp"
#include "log/space/segment_pool.hpp"
#include "log/write/writable_stream.hpp"
#include "medium/file_writes.hpp"

namespace cinnabar::log {

struct WriteOptions {
    bool forced_cached = false;
    bool has_outside_readers = false;  // Other processes may be reading the pool.
    // Prepares a range of a pool on a disk for small forces (medium/page_cache.hpp). May be empty.
    std::function<void(const std::byte*, size_t, medium::Writes)> prepare_pages;
    // As PageCache::write_back. May be empty.
    std::function<void(const std::byte*, size_t)> write_back;
    // As PagePreparer::populate. It is empty on a disk.
    std::function<void(const std::byte*, size_t)> populate;
    medium::FileWrites* file_writes = nullptr;  // It is null unless a file is on a disk.
    // Has the forcer run a round. Errors: as Forcer::wake.
    std::function<Result<void>()> wake_forcer;
    bool has_timed_forces = false;  // The forcer also serves lazy records, on any medium.
};

template <World W>
class StreamContext {
  public:
    // The arguments outlive the stream.
    StreamContext(PoolMedium<W>& of_pool, SegmentPool<W>& free_segments, StreamHost& engine,
                  const WriteOptions& write_options, const format::StreamRow& entry)
        : medium(of_pool),
          segments(free_segments),
          host(engine),
          options(write_options),
          number(entry.stream),
          name(pool::name_in(entry)),
          has_many_writers((entry.flags & format::kStreamShared) != 0),
          has_reserve((entry.flags & format::kStreamReserve) != 0) {}

    PoolMedium<W>& medium;
    SegmentPool<W>& segments;
    StreamHost& host;
    const WriteOptions& options;
    const uint32_t number;
    const std::string name;
    const bool has_many_writers;
    const bool has_reserve;  // The pool reserves segments for the stream's restart.
    const bool is_page_domain = medium.domain() == Domain::page;
    const bool is_on_disk = options.file_writes != nullptr;
    const uint64_t span = medium.space().span();
    const uint64_t record_bytes_max = format::payload_bytes_max(medium.space().segment_bytes);
    const uint64_t frame_bytes_max = format::frame_bytes_max(medium.space().segment_bytes);

    // It guards changes of the ring, the reservations, the start and end of a run, and the next.
    mutable typename W::Mutex mutex;
    Maintenance maintenance;

    // It is false in a child after fork, whose parent may have held the lock.
    bool is_alive() const { return alive_.load(std::memory_order_relaxed) == run_; }
    // Whether nothing more will become durable.
    bool has_ended() const { return closed_.load(std::memory_order_acquire) || medium.failed(); }
    bool has_failed_write() const { return is_on_disk && options.file_writes->has_failed(); }
    // Stores a word of the catalogue for readers in other processes. It need not be durable.
    void announce(uint64_t& word, uint64_t value) const {
        is_on_disk ? options.file_writes->store_word(word, value) : store_shared(word, value);
    }
    void close() { closed_.store(true, std::memory_order_release); }

    // What is stored can still be read after a force has failed.
    Result<void> readable() const { return check_open(is_alive(), closed_.load(), name); }
    Result<void> usable() const {
        if (is_alive() && !has_ended()) [[likely]]
            return {};
        return readable().and_then([this]() -> Result<void> { return fail(medium.failure()); });
    }

    // The first thread that asks becomes the writer of a single-writer stream.
    Result<void> writable() {
        if (is_writable()) [[likely]]
            return {};
        if (auto ok = usable(); !ok) return ok;
        if (const void* none = nullptr; writer_.compare_exchange_strong(none, thread_token()))
            return {};
        return fail(Errc::wrong_thread,
                    "stream '" + name +
                        "' is single-writer, and another thread appended first: "
                        "create the stream with Writers::many");
    }
    [[gnu::always_inline]] bool is_writable() const {
        return is_alive() && !has_ended() &&
               (has_many_writers || writer_.load(std::memory_order_relaxed) == thread_token());
    }

    // A call that forces also looks at the pool's file (file_check.hpp).
    Result<void> forceable() {
        if (auto ok = writable(); !ok || !medium.is_file_check_due()) return ok;
        return medium.check_file();
    }
    [[gnu::always_inline]] bool is_writable(Durability durability) const {
        return is_writable() && (durability != Durability::forced || !medium.is_file_check_due());
    }
    Result<void> writable(Durability durability) {
        return durability == Durability::forced ? forceable() : writable();
    }

    void count(const Maintenance& more) {
        const std::lock_guard lock(mutex);
        maintenance = {maintenance.fences + more.fences, maintenance.lines + more.lines,
                       maintenance.bytes + more.bytes};
    }

  private:
    const std::atomic<uint32_t>& alive_ = alive_word();
    const uint32_t run_ = begin_life();
    std::atomic<const void*> writer_{nullptr};
    std::atomic<bool> closed_{false};
};

}  // namespace cinnabar::log
