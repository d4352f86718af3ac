// The readers of one log that wait for a record without a thread (Reader::wait_async).
//
// A stream that this process writes reports when its frontier moves, and any other one is polled.
// Both happen once for each stream, however many readers wait. Any thread may call the methods.
#pragma once

#include <map>
#include <optional>

#include "log/read/reader_core.hpp"
#include "seam/executor.hpp"
#include "wait/waits.hpp"

namespace cinnabar {
class Rounds;
}

namespace cinnabar::log {

class RecordWaits : public std::enable_shared_from_this<RecordWaits> {
  public:
    using Done = std::function<void(Result<bool>)>;

    // Until the wait has its result, tasks of this object use the reader.
    // Errors: invalid_argument, over_limit, failed, no_resource.
    Result<PendingWait> start(ReaderCore& reader, std::chrono::nanoseconds timeout, Done done);
    // Ends all waits, and returns when they are reported and the threads have ended.
    void close();

  private:
    class RecordWait;
    using Source = std::pair<ReadableStream*, Frontier>;
    using ByPosition = std::multimap<uint64_t, RecordWait*>;

    // The waits for one frontier. It exists while one look() is due, also without waits. Only the
    // reader of a wait keeps the stream alive.
    struct Watch {
        ByPosition waits;
        Executor::Clock::time_point next_file_check;
    };

    void look(const Source& source);
    // The caller of the others holds the mutex.
    Result<void> start_threads();
    void finish_or_watch(RecordWait& wait);
    void look_after(const Source& source, uint64_t lsn);

    std::mutex mutex_;
    std::map<Source, Watch> watches_;
    bool is_closed_ = false;
    std::optional<detail::Waits> waits_;
    std::shared_ptr<Rounds> rounds_;
};

}  // namespace cinnabar::log
