// Gives a job another boot id than the kernel's, as a machine has after a power failure. Some
// stores, such as libmdbx, trust data that they have not synced while that id is unchanged.
#pragma once

#include <cstdint>
#include <functional>
#include <span>

#include "crashkit/trace/file_call.hpp"
#include "os/file.hpp"

namespace cinnabar::crash {

bool opens_boot_id(const FileCall& call);

class NewBootId {
  public:
    // The thread has stopped at a call for which opens_boot_id() holds, and opens the new id
    // instead. The result must be called when the call returns. Throws Error.
    std::function<void()> redirect(const FileCall& call, std::span<const uint64_t, 6> arguments);

  private:
    os::Descriptor file_{-1};  // It is created for the first call.
};

}  // namespace cinnabar::crash
