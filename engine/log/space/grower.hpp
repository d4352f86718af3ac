// Grows a pool that is open for writing: on request, when an append finds no segment, and ahead of
// need.
//
// Allocating blocks takes about as long as filling them, so growth ahead of need runs in a thread
// of its own, which ends with the step. Any thread may call the methods.
#pragma once

#include <atomic>
#include <cstdint>
#include <functional>
#include <memory>
#include <mutex>
#include <string>
#include <thread>

#include "pool/pool.hpp"

namespace cinnabar::log {

class Grower {
  public:
    // The engine. None of these calls takes a lock that an appender holds while it asks for room.
    class Target {
      public:
        virtual ~Target() = default;
        virtual std::shared_ptr<const pool::Space> space() const = 0;
        virtual uint32_t segments_open() const = 0;  // The free ones that are not kept back.
        virtual Result<void> prepare_growth() = 0;
        virtual Result<void> add_segments(const pool::Grown& grown) = 0;
    };

    // `on_mapped` is called before the new segments are used. It may be empty.
    Grower(pool::Pool& pool, std::function<void(const pool::Grown&)> on_mapped)
        : pool_(pool),
          max_bytes_(pool.superblock().max_pool_bytes),
          on_mapped_(std::move(on_mapped)) {}
    Grower(const Grower&) = delete;
    Grower& operator=(const Grower&) = delete;
    ~Grower() { stop(); }

    // Call it before all other methods.
    void start(Target& target) { target_ = &target; }
    // Waits for the thread. The pool does not grow ahead of need afterwards.
    void stop();

    // See Log::grow.
    Result<void> grow_to(uint64_t pool_bytes);
    // The pool had `total` segments, and `needed` more were refused. Returns true if it has grown
    // since, or grows now.
    bool make_room(uint32_t total, uint64_t needed);
    // Begins a step in the background if few segments are free.
    void look_ahead();
    // The end of the error of a full pool.
    std::string why_not() const;

  private:
    bool is_short() const;
    bool step(uint64_t needed);
    Result<void> grow_locked(uint64_t pool_bytes);

    pool::Pool& pool_;
    const uint64_t max_bytes_;
    const std::function<void(const pool::Grown&)> on_mapped_;
    Target* target_ = nullptr;

    std::mutex growing_;  // It is held throughout a step.
    std::atomic<bool> is_at_max_{false};

    mutable std::mutex mutex_;  // For the members below.
    std::string failure_;       // Of the last step.
    std::thread thread_;
    bool is_thread_busy_ = false;
    bool is_stopped_ = false;
};

}  // namespace cinnabar::log
