// Predicts whether a transaction's first call will be its only one.
//
// A callee on a disk votes on its reply only then. That saves a round trip, but a further call
// would waste the sync, or put the syncs of several servers in a row. The prediction is made for
// each method, from the last commits that began with it. Any thread may call it. A lost update, or
// two methods that share a slot, can only cost time.
#pragma once

#include <array>
#include <atomic>
#include <cstdint>
#include <functional>
#include <string_view>

namespace cinnabar::node {

class OnlyCalls {
  public:
    // So many commits in a row must have made a single call.
    static constexpr uint8_t kCommitsNeeded = 32;

    // A transaction keeps this.
    struct Seen {
        uint8_t first_method = 0;
        bool has_call = false, has_several = false;
    };

    // Returns the prediction for this call.
    bool on_call(Seen& seen, std::string_view method) {
        seen.has_several = seen.has_call;
        if (!seen.has_call)
            seen = {static_cast<uint8_t>(std::hash<std::string_view>()(method)), true};
        std::atomic<uint8_t>& streak = streaks_[seen.first_method];
        if (seen.has_several && streak != 0) streak = 0;
        return !seen.has_several && streak >= kCommitsNeeded;
    }
    void on_commit(const Seen& seen) {
        if (!seen.has_call || seen.has_several) return;
        if (std::atomic<uint8_t>& streak = streaks_[seen.first_method]; streak < kCommitsNeeded)
            ++streak;
    }

  private:
    std::array<std::atomic<uint8_t>, 256> streaks_ = {};
};

}  // namespace cinnabar::node
