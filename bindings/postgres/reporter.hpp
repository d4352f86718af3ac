// Passes a participant's alarms and notices to the callbacks of its node. Any thread.
#pragma once

#include <functional>
#include <string>

#include "cinnabar/node.hpp"

namespace cinnabar::postgres {

class Reporter {
  public:
    explicit Reporter(const std::string& name) : prefix_("database '" + name + "': ") {}

    // Call this before the node opens.
    void use_callbacks_of(const NodeOptions& options) {
        on_alarm_ = options.on_alarm;
        on_notice_ = options.on_notice;
    }

    std::string named(const std::string& text) const { return prefix_ + text; }
    Error named(Error error) const {
        error.message.insert(0, prefix_);
        return error;
    }
    void alarm(const std::string& text) const { call(on_alarm_, text); }
    void notice(const std::string& text) const { call(on_notice_, text); }

  private:
    using Callback = std::function<void(const std::string&)>;

    void call(const Callback& callback, const std::string& text) const {
        try {
            if (callback) callback(named(text));
        } catch (...) {
            // A callback that throws must not interrupt a commit, and there is no other to tell.
        }
    }

    const std::string prefix_;
    Callback on_alarm_, on_notice_;
};

}  // namespace cinnabar::postgres
