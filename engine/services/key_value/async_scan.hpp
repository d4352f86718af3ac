// Runs a RangeScan without a thread: it waits for each lock, and then for the commits that the rows
// depend on. Each of those is a wait of the node, and a cancellation goes to the current one.
#pragma once

#include <functional>
#include <memory>
#include <mutex>
#include <vector>

#include "services/key_value/range_scan.hpp"
#include "wait/waits.hpp"

namespace cinnabar::services {

// Make it with std::make_shared.
class AsyncScan final : public detail::Waiter {
  public:
    using Next = std::function<void(Result<void>)>;
    // These begin a wait, as in cinnabar/wait.hpp. The second returns nothing if none is needed.
    struct Waits {
        std::function<Result<PendingWait>(const KeyRange&, Next)> lock;
        std::function<std::optional<Result<PendingWait>>(Lsn, Next)> await_commit;
    };
    using Done = std::function<void(Result<RangeScan::Rows>)>;

    AsyncScan(RangeScan scan, Waits waits, Done done)
        : scan_(std::move(scan)), waits_(std::move(waits)), done_(std::move(done)) {}

    // Call it once. After an error, `done` is never called.
    Result<PendingWait> start();

  private:
    void interrupt(Why why) override;
    Result<void> lock_next_piece();
    void on_locked(Result<void> locked);
    Result<void> read_piece();
    Result<void> keep(Result<PendingWait> wait);
    Next then(void (AsyncScan::*step)(Result<void>));
    void finish(Result<void> result);

    // One step at a time uses these.
    RangeScan scan_;
    const Waits waits_;
    Done done_;
    RangeScan::Rows found_;

    std::mutex mutex_;
    bool is_cancelled_ = false;
    // A wait may end within the call that begins it, so the last of these need not be the current.
    std::vector<PendingWait> begun_;
};

}  // namespace cinnabar::services
