// Collects what the completions of waits report, and checks that each runs once.
#pragma once

#include <deque>
#include <mutex>

#include "services/fixture.hpp"

namespace cinnabar::services_test {

template <class T>
class Outcomes {
  public:
    // Returns the completion for the next index.
    std::function<void(Result<T>)> add() {
        const std::lock_guard lock(mutex_);
        return [this, &place = results_.emplace_back()](Result<T> result) {
            const std::lock_guard again(mutex_);
            EXPECT_FALSE(place) << "a wait was reported twice";
            place = std::move(result);
            ++reported_;
        };
    }
    // It waits for the report.
    Result<T> at(size_t index) {
        Result<T> result = fail(Errc::gap, "the wait was not reported");
        EXPECT_TRUE(soon([&] {
            const std::lock_guard lock(mutex_);
            if (const auto& place = results_.at(index)) result = *place;
            return results_[index].has_value();
        }));
        return result;
    }
    void await_all() {
        EXPECT_TRUE(soon([&] { return reported_ == results_.size(); }));
    }
    size_t reported() const { return reported_; }

  private:
    std::mutex mutex_;
    std::deque<std::optional<Result<T>>> results_;
    std::atomic<size_t> reported_ = 0;
};

inline size_t threads_of_process() {
    return static_cast<size_t>(
        std::distance(std::filesystem::directory_iterator("/proc/self/task"), {}));
}

}  // namespace cinnabar::services_test
