// Who wants to be told when a stream is durable up to some LSN, without a thread that waits.
#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <mutex>
#include <utility>

#include "base/memory_shortage.hpp"
#include "cinnabar/result.hpp"

namespace cinnabar::log {

using Announcement = std::function<void(Result<Lsn> durable)>;

// Calls are made by announce() and fail_all(), outside of the lock, each once.
class Announcer {
  public:
    void add(uint64_t lsn, bool once_durable, Announcement call) {
        const OnMemoryShortage waits(OnMemoryShortage::wait);
        std::lock_guard lock(mutex_);
        (once_durable ? for_durable_ : for_published_).emplace(lsn, std::move(call));
    }

    // Calls those whose record, at their LSN, is below their frontier. Returns how many it called.
    uint32_t announce(uint64_t durable, uint64_t published) {
        Waiting reached;
        {
            std::lock_guard lock(mutex_);
            move_below(durable, for_durable_, reached);
            move_below(published, for_published_, reached);
        }
        for (const auto& [lsn, call] : reached) call(Lsn{durable});
        return static_cast<uint32_t>(reached.size());
    }

    uint32_t fail_all(const Error& error) {
        Waiting all;
        {
            std::lock_guard lock(mutex_);
            all.swap(for_durable_);
            all.merge(for_published_);
        }
        for (const auto& [lsn, call] : all) call(fail(error));
        return static_cast<uint32_t>(all.size());
    }

  private:
    using Waiting = std::multimap<uint64_t, Announcement>;  // by LSN

    static void move_below(uint64_t lsn, Waiting& from, Waiting& to) {
        while (!from.empty() && from.begin()->first < lsn)
            to.insert(to.end(), from.extract(from.begin()));
    }

    std::mutex mutex_;
    Waiting for_durable_, for_published_;
};

}  // namespace cinnabar::log
