// The calls in flight in one direction of a session. The caller waits for room in its window, and
// the callee refuses what does not fit into its own. The callee frees the room before it sends the
// last part of the response, so it never refuses a caller that keeps to this rule.
#pragma once

#include <cstdint>
#include <string_view>

#include "base/check.hpp"

namespace cinnabar::ipc {

inline constexpr size_t kMethodNameBytesMax = 255;
// The names of the node's own handlers begin with this.
inline constexpr std::string_view kOwnMethodPrefix = "cinnabar.";

class CallWindow {
  public:
    bool has_room_for(uint64_t request_bytes) const {
        return calls_ == 0 || (calls_ < kCallsMax && bytes_ + request_bytes <= kBytesMax);
    }
    void add(uint64_t request_bytes) {
        ++calls_;
        bytes_ += request_bytes;
    }
    void remove(uint64_t request_bytes) {
        CNB_CHECK(calls_ > 0 && bytes_ >= request_bytes, {"calls", calls_});
        --calls_;
        bytes_ -= request_bytes;
    }

  private:
    static constexpr uint64_t kCallsMax = 256, kBytesMax = uint64_t{256} << 20;

    uint64_t calls_ = 0, bytes_ = 0;
};

}  // namespace cinnabar::ipc
