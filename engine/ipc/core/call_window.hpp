// The calls in flight in one direction of a session. The caller waits for room in its window, and
// the callee refuses what does not fit into its own. The callee frees the room before it sends the
// last part of the response, so it never refuses a caller that keeps to this rule.
//
// The calls in a full window may all be waiting for one more call: one that a handler makes, or the
// next one of a transaction that holds a lock. Such a call does not wait, and uses a reserve that
// is as large as the window.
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
    bool is_empty() const { return calls_ == 0 && bytes_ == 0; }
    bool has_room_for(uint64_t request_bytes) const { return fits(request_bytes, 1); }
    bool has_reserve_for(uint64_t request_bytes) const { return fits(request_bytes, 2); }
    void add(uint64_t request_bytes) {
        ++calls_;
        bytes_ += request_bytes;
    }
    void remove(uint64_t request_bytes) {
        CNB_CHECK(calls_ > 0);
        --calls_;
        remove_bytes(request_bytes);
    }
    void remove_bytes(uint64_t request_bytes) {
        CNB_CHECK(bytes_ >= request_bytes, {"bytes", bytes_});
        bytes_ -= request_bytes;
    }

  private:
    static constexpr uint64_t kCallsMax = 256, kBytesMax = uint64_t{256} << 20;

    bool fits(uint64_t request_bytes, uint64_t windows) const {
        return is_empty() ||
               (calls_ < windows * kCallsMax && bytes_ + request_bytes <= windows * kBytesMax);
    }

    uint64_t calls_ = 0, bytes_ = 0;
};

}  // namespace cinnabar::ipc
