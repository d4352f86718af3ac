// Passes alarms and notices to the program's callbacks. Without one, alarms go to standard error.
//
// Owns the number of alarms, which is atomic. Call it without the node's mutex: the callbacks are
// the program's code.
#pragma once

#include <atomic>
#include <cstdint>
#include <string>

#include "cinnabar/node.hpp"

namespace cinnabar::node {

class Reporter {
  public:
    explicit Reporter(const NodeOptions& options) : options_(options) {}

    void alarm(const std::string& text);
    void notice(const std::string& text) const {
        if (options_.on_notice) options_.on_notice(text);
    }

    uint64_t alarms() const { return alarms_; }

  private:
    const NodeOptions& options_;
    std::atomic<uint64_t> alarms_ = 0;
};

}  // namespace cinnabar::node
