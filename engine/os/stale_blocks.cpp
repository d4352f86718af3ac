#include "os/stale_blocks.hpp"

#include <sys/utsname.h>

#include <algorithm>
#include <array>
#include <cstring>
#include <memory>

#include "os/extents.hpp"
#include "os/file_system.hpp"

namespace cinnabar::os {

namespace {

struct alignas(4096) AlignedBuffer {
    std::array<std::byte, size_t{1} << 20> bytes;
};

// A reserved block can have newer bytes in the page cache, which a direct read writes first.
Result<void> write_again(const File& direct, const Extent& extent) {
    const auto buffer = std::make_unique_for_overwrite<AlignedBuffer>();
    for (uint64_t at = extent.begin; at < extent.end; at += sizeof(AlignedBuffer)) {
        const auto piece =
            std::span(buffer->bytes).first(std::min(extent.end - at, sizeof(AlignedBuffer)));
        auto done = direct.read(at, piece).and_then(
            [&](size_t count) { return direct.write(at, piece.first(count)); });
        if (!done) return done;
    }
    return {};
}

}  // namespace

bool may_expose_stale_blocks(const File& file, Overlay overlay) {
    const std::string name = file_system_of(file.descriptor()).name;
    utsname kernel = {};
    return (name == "ext4" || (name == "overlayfs" && overlay == Overlay::as_ext4)) &&
           ::uname(&kernel) == 0 && ::strverscmp(kernel.release, "6.15") < 0;
}

// Other threads use the file's own description, so that one cannot get the flag.
Result<File> open_for_direct_writes(const File& file) {
    for (const std::filesystem::path& name :
         {std::filesystem::path("/proc/self/fd/" + std::to_string(file.descriptor())),
          file.path()}) {
        auto direct = File::open(name, O_RDWR | O_DIRECT | O_NONBLOCK);
        if (direct && is_same_file(direct->status(), file.status())) return direct;
        if (!direct &&
            (direct.error().code == Errc::no_resource || direct.error().code == Errc::no_memory))
            return direct;
    }
    return File();
}

Result<void> write_reserved_blocks_directly(const File& file, const File& direct, ByteRange range) {
    if (direct.descriptor() < 0) return {};
    const auto extents = extents_of(file, range);
    if (!extents)
        return lists_no_extents(errno) ? Result<void>() : failed_to("examine", file.path());
    for (const Extent& extent : *extents)
        if (extent.is_unwritten)
            if (auto done = write_again({direct.descriptor(), file.path()}, extent); !done)
                return done;
    return {};
}

}  // namespace cinnabar::os
