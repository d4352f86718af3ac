// The error that a member is in, in libraft's terms, and its report to the program.
#pragma once

#include <functional>
#include <string>

#include "cinnabar/result.hpp"

namespace cinnabar::libraft {

int status_of(Errc code);
// Whether a write that has failed so has changed nothing, and may succeed later.
bool can_retry(Errc code);

class Health {
  public:
    using Report = std::function<void(int status, const std::string& message)>;
    explicit Health(Report report) : report_(std::move(report)) {}

    int status() const { return status_; }
    const std::string& message() const { return message_; }
    bool has_stopped() const { return has_stopped_; }

    void warn(const std::string& message) const { report_(0, message); }
    // Notes an error that a call returns, so it is not reported. Returns its status.
    int note_refusal(const Error& error);
    // Reports the error, unless writes are waiting already.
    void note_waiting(const Error& error);
    void note_success();
    // Reports the error, which stays from then on.
    void stop(const Error& error);

  private:
    const Report report_;
    int status_ = 0;
    std::string message_;
    bool has_stopped_ = false;
};

}  // namespace cinnabar::libraft
