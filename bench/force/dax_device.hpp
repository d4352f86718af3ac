// A run on a DAX device, which has no files. The log gets the start of the device, and the floor an
// area after it. The device is erased when this object goes.
#pragma once

#include <memory>
#include <string>

#include "harness/place.hpp"

namespace cinnabar::bench {

bool is_dax_device(const std::string& path);

// Where the floor's area begins on a device.
constexpr uint64_t floor_offset_on_device(uint64_t area_bytes) {
    constexpr uint64_t kUnitBytes = uint64_t{2} << 20, kLogBesideBytes = uint64_t{32} << 20;
    return (area_bytes + kUnitBytes - 1) / kUnitBytes * kUnitBytes + kLogBesideBytes;
}

class ScratchDevice {
  public:
    // Errors: already_exists (it holds data, and `overwrites` is false), disk_full, locked,
    // permission.
    static Result<std::unique_ptr<ScratchDevice>> claim(const std::string& path,
                                                        const AreaWish& wish, bool overwrites);
    explicit ScratchDevice(MediumPlace place) : place_(std::move(place)) {}
    ScratchDevice(const ScratchDevice&) = delete;
    ScratchDevice& operator=(const ScratchDevice&) = delete;
    ~ScratchDevice();

    const MediumPlace& place() const { return place_; }

  private:
    const MediumPlace place_;
};

}  // namespace cinnabar::bench
