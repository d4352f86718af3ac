// The image whose recovery is a workload: what a region that the recovery attaches there is told is
// recorded, as the calls of a workload's region are.
#pragma once

#include <unistd.h>

#include <cstddef>
#include <cstdint>
#include <optional>
#include <span>
#include <thread>
#include <vector>

#include "cinnabar/crash.hpp"
#include "crashkit/mapped/record/hooked_stores.hpp"
#include "crashkit/mapped/record/recorder.hpp"

namespace cinnabar::crash {

class RecoveredImage {
  public:
    // The domain is that of the region whose image it is. While this object exists, the recorder
    // gets what is done to regions that are attached to the memory.
    RecoveredImage(std::span<std::byte> memory, Domain domain, Recorder& recorder);
    ~RecoveredImage();
    RecoveredImage(const RecoveredImage&) = delete;
    RecoveredImage& operator=(const RecoveredImage&) = delete;

    struct Part {
        Recorder* recorder;
        uint64_t offset;  // of the memory in the image
    };
    // Who records what a region of this memory is told; nobody where it is no part of an image, in
    // another thread or process, or where the domain is another one: that is misuse. The first one
    // that is attached begins the recording.
    static std::optional<Part> attached(std::span<std::byte> memory, Domain domain);

  private:
    bool contains(std::span<const std::byte> memory) const;

    const std::span<std::byte> memory_;
    const std::vector<std::byte> before_;
    const Domain domain_;
    Recorder& recorder_;
    const pid_t process_ = ::getpid();
    const std::thread::id thread_ = std::this_thread::get_id();
    std::optional<HookedStores> told_;
    bool refused_ = false;
};

}  // namespace cinnabar::crash
