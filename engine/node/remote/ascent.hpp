// The latest of a series of *stays*, and how the series has got there. A stay is the time from a
// transaction's arrival to its finish.
//
// The stays in an overloaded queue grow by one transaction's work at a time. A pause, an outlier or
// a service that turns slow makes them leap.
//
// This class has no thread and reads no clock. The caller guards it.
#pragma once

#include <algorithm>
#include <chrono>

namespace cinnabar::node {

class Ascent {
  public:
    using Duration = std::chrono::duration<double>;

    // `is_in_order` says that no earlier transaction is still in the queue.
    void add(Duration stay, bool is_in_order) {
        // A much shorter stay begins a new ascent.
        if (stay < stay_ / 2) *this = {};
        const double share = is_in_order ? kShareOfStepInOrder : kShareOfStep;
        steady_from_ = std::max(steady_from_, (stay - stay_) / share);
        stay_ = stay;
    }
    // It has turned out not to be the ascent of a queue.
    void discount() { steady_from_ = stay_ / kShareOfStep; }

    Duration stay() const { return stay_; }
    bool is_steady() const { return stay_ >= steady_from_; }

  private:
    // No step of a steady ascent exceeds this share of its stay. An event loop keeps the order, but
    // answers in batches, and so makes larger steps.
    static constexpr double kShareOfStep = 0.4, kShareOfStepInOrder = 0.6;

    Duration stay_{};
    Duration steady_from_{};  // The stay beside which the largest step would be small.
};

}  // namespace cinnabar::node
