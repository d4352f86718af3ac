#include "force/dax_device.hpp"

#include <algorithm>

#include "os/dax.hpp"
#include "pool/file/device.hpp"

namespace cinnabar::bench {

bool is_dax_device(const std::string& path) {
    return os::dax_device_of(os::status_of(path)).has_value();
}

Result<std::unique_ptr<ScratchDevice>> ScratchDevice::claim(const std::string& path,
                                                            const AreaWish& wish, bool overwrites) {
    // libpmemobj would take the floor's records for the header of its heap's second zone.
    constexpr uint64_t kUsableBytesMax = uint64_t{15} << 30;
    constexpr uint64_t kMebibyte = uint64_t{1} << 20;
    const auto device = pool::Device::open(path);
    if (!device) return fail(device.error());
    MediumPlace place;
    place.directory = path;
    place.file_system = "devdax";
    place.free_bytes = os::File::open_quietly(path).size();
    const uint64_t usable = std::min(place.free_bytes, kUsableBytesMax);
    const uint64_t beside = floor_offset_on_device(1);
    const uint64_t most = (usable - std::min(usable, beside)) / 2 / kMebibyte * kMebibyte;
    if (most < (wish.exactly ? wish.memory_bytes : kAreaBytesMin))
        return fail(Errc::disk_full, "the DAX device " + quoted(std::filesystem::path(path)) +
                                         " has room for areas of " + cinnabar::size_text(most) +
                                         "; choose a smaller --area, or a larger device");
    place.area_bytes = std::min(most, wish.memory_bytes);
    if (overwrites)
        device->erase();
    else if (auto empty = device->check_empty(); !empty)
        return fail(std::move(empty.error()));
    return std::make_unique<ScratchDevice>(std::move(place));
}

ScratchDevice::~ScratchDevice() {
    if (const auto device = pool::Device::open(place_.directory)) device->erase();
}

}  // namespace cinnabar::bench
