// Gives a job another boot id than the kernel's, as a machine has after a power failure. Some
// stores, such as libmdbx, trust data that they have not synced while that id is unchanged.
#pragma once

#include <functional>
#include <map>
#include <optional>
#include <span>
#include <string>

#include "crashkit/trace/file_call.hpp"

namespace cinnabar::crash {

bool opens_boot_id(const FileCall& call);

class NewBootId {
  public:
    // The thread has stopped at a call for which opens_boot_id() holds, and opens a temporary
    // file with the new id instead. If there is no place for that, each read gives another id. The
    // result must be called when the call returns. Throws Error.
    std::function<void()> redirect(const FileCall& call);

    // cp compares the status of the descriptor with that of the path. So the thread's next call is
    // watched, and gets the status of the real file if it is an fstat.
    bool watches(pid_t thread) const { return watched_.contains(thread); }
    void before_call(pid_t thread, uint64_t number, std::span<const uint64_t, 6> arguments);
    void after_call(pid_t thread, std::optional<int64_t> result);

  private:
    struct Watched {
        std::optional<int64_t> descriptor;  // It is known when the open has returned.
        uint64_t status_address = 0;
    };

    std::map<pid_t, Watched> watched_;
    std::string id_;  // It is drawn for the first call.
};

}  // namespace cinnabar::crash
