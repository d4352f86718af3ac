// Gives a job another boot id than the kernel's, as a machine has after a power failure. Some
// stores, such as libmdbx, trust data that they have not synced while that id is unchanged.
#pragma once

#include <functional>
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

  private:
    std::string id_;  // It is drawn for the first call.
};

}  // namespace cinnabar::crash
