// Creates a pool, in a new file or on a DAX device. libpmemobj lays it out in memory, for the
// reasons in working_copy.hpp, and the few pages that it has written are copied.
#include <bit>

#include "base/system_page.hpp"
#include "medium/page_cache.hpp"
#include "medium/persist.hpp"
#include "os/dax.hpp"
#include "os/sync_owner.hpp"
#include "pool/catalogue/superblock.hpp"
#include "pool/file/device.hpp"
#include "pool/file/place.hpp"
#include "pool/pmemobj/empty_pool.hpp"
#include "pool/pmemobj/metadata.hpp"
#include "pool/pmemobj/pool_mapping.hpp"

namespace cinnabar::pool {

namespace {

Result<void> check_options(const CreateOptions& options) {
    const uint64_t segment_bytes = options.segment_bytes;
    if (!std::has_single_bit(segment_bytes) || segment_bytes < format::kSegmentBytesMin ||
        segment_bytes > format::kSegmentBytesMax)
        return fail(Errc::invalid_argument, "a segment size of " + size_text(segment_bytes) +
                                                " is invalid; choose a power of two from " +
                                                size_text(format::kSegmentBytesMin) + " to " +
                                                size_text(format::kSegmentBytesMax));
    const uint64_t bytes_min = pool_bytes_min(segment_bytes, options.segments_min);
    if (options.pool_bytes < bytes_min)
        return fail(Errc::invalid_argument,
                    "a pool of " + size_text(options.pool_bytes) + " is too small; with " +
                        std::to_string(options.segments_min) + " segments of " +
                        size_text(segment_bytes) + " it needs " + size_text(bytes_min));
    if (options.pool_bytes > kPoolBytesMax)
        return fail(Errc::invalid_argument, "a pool of " + size_text(options.pool_bytes) +
                                                " is too large; the maximum is " +
                                                size_text(kPoolBytesMax));
    if (options.max_pool_bytes != 0 &&
        (options.max_pool_bytes < options.pool_bytes || options.max_pool_bytes > kPoolBytesMax))
        return fail(Errc::invalid_argument,
                    "a maximum size of " + size_text(options.max_pool_bytes) +
                        " is invalid; choose one from the pool's size, " +
                        size_text(options.pool_bytes) + ", to " + size_text(kPoolBytesMax));
    return {};
}

// Copies what a sparse file in memory holds from `offset` on. Unlike a store, a read into the
// mapping returns an error if the file system refuses a page.
Result<void> copy_image(const os::File& image, uint64_t offset, std::byte* to,
                        const std::filesystem::path& shown) {
    for (auto at = static_cast<off_t>(offset);;) {
        const off_t begin = ::lseek(image.descriptor(), at, SEEK_DATA);
        if (begin < 0 && errno == ENXIO) return {};
        at = ::lseek(image.descriptor(), begin, SEEK_HOLE);
        if (begin < 0 || at < 0 || !image.read(static_cast<uint64_t>(begin), {to + begin, to + at}))
            return os::failed_to("write", shown, EIO);
    }
}

Result<void> run_fill(const Fill& fill, const FoundCatalogue& catalogue, std::byte* base) {
    Space space = space_of(catalogue.superblock, base, catalogue.offset);
    space.unmap_pages = os::unmap_pages;
    return fill(space);
}

// Spares the first forces that work (medium/page_cache.hpp). The limit keeps creation quick.
Result<void> write_first_blocks(const os::File& file, std::byte* base,
                                const format::Superblock& block) {
    constexpr uint64_t kBytesMax = uint64_t{128} << 20;
    const format::Extent& extent = block.extents.front();
    return medium::write_reserved_blocks(
        file, base, extent.file_offset,
        std::min(extent.segment_count * block.segment_bytes, kBytesMax));
}

// Where there are no files in memory, libpmemobj writes to the new file itself.
Result<void> write_file(const std::filesystem::path& temporary, const std::filesystem::path& path,
                        const CreateOptions& options, const Fill& fill) {
    // libpmemobj maps whole pages of the kernel, and the probe expects its heap to fill the file.
    const uint64_t bytes = whole_pages_of(options.pool_bytes);
    const std::string doing = "create " + quoted(path) + " with " + size_text(options.pool_bytes);
    if (!os::is_allowed_size(bytes)) return fail(os::system_error(EFBIG, doing));
    const os::Descriptor opened = os::Descriptor::open(temporary, O_RDWR | O_CREAT | O_EXCL);
    if (const int number = errno; !opened.valid()) return fail(os::system_error(number, doing));
    ::fchmod(opened.get(), S_IRUSR | S_IWUSR);  // The umask may have taken these away.
    int number = EINTR;
    while (number == EINTR) number = ::posix_fallocate(opened.get(), 0, static_cast<off_t>(bytes));
    if (number != 0) return fail(os::system_error(number, doing));

    const auto image = os::File::in_memory(bytes);
    std::optional<os::AbortNotice> notice;
    if (!image) notice.emplace(abort_notice_for(path));
    const auto catalogue =
        lay_out_empty_pool(image.value_or(os::File(opened.get(), temporary)), options, path);
    notice.reset();
    if (!catalogue) return fail(catalogue.error());

    const os::File file(opened.get(), path, std::make_shared<os::SyncOwner>(opened.get(), path));
    const auto mapping = os::Mapping::map(file, os::Mapping::Access::write, bytes);
    if (!mapping) return fail(mapping.error());
    std::byte* const base = (*mapping)->base();
    return (image ? copy_image(*image, 0, base, path) : Result<void>())
        .and_then([&] {
            return fill ? run_fill(fill, *catalogue, base)
                        : write_first_blocks(file, base, catalogue->superblock);
        })
        .and_then([&] { return set_clean_mark(file); })
        .and_then([&] { return file.sync(); });
}

// A device has no name to give last, so its header makes it a pool.
Result<void> write_device(const Device& device, const os::File& image,
                          const FoundCatalogue& catalogue, const Fill& fill,
                          const std::filesystem::path& path) {
    std::array<std::byte, format::kPageBytes> header = {};
    auto done =
        image.read(0, header)
            .and_then([&](size_t) { return copy_image(image, header.size(), device.base(), path); })
            .and_then(
                [&] { return fill ? run_fill(fill, catalogue, device.base()) : Result<void>(); });
    if (!done) return done;
    medium::persist({device.base(), image.size()});
    medium::copy_and_persist(device.base(), header);
    return {};
}

Result<void> check_device(const std::filesystem::path& path, const os::DaxDevice& device,
                          const CreateOptions& options) {
    const auto refuse = [&](const std::string& why) {
        return fail(Errc::invalid_argument, "the DAX device " + quoted(path) + " " + why);
    };
    const auto source = os::status_of(options.copy_of), own = os::status_of(path);
    if (source && own && S_ISCHR(source->st_mode) && source->st_rdev == own->st_rdev)
        return refuse("cannot be overwritten with a copy of itself; copy it to a file first");
    if (options.max_pool_bytes != 0)
        return refuse("cannot hold a pool that grows; leave the maximum size out");
    if (device.bytes < options.pool_bytes)
        return refuse("has only " + size_text(device.bytes) + ", and " +
                      size_text(options.pool_bytes) +
                      " are needed; choose a smaller size or a larger device");
    return {};
}

// Everything that can be refused is refused before the device changes.
Result<void> create_on_device(const std::filesystem::path& path, const os::DaxDevice& device,
                              const CreateOptions& options, const Fill& fill) {
    if (auto fits = check_device(path, device, options); !fits) return fits;
    if (auto done = check_options(options); !done) return done;
    const auto opened = Device::open(path);
    if (!opened) return fail(opened.error());
    if (!options.overwrite_device)
        if (auto empty = opened->check_empty(); !empty) return empty;
    const auto image = os::File::in_memory(whole_pages_of(options.pool_bytes));
    if (!image)
        return fail(Errc::no_resource,
                    "cannot create a pool on the DAX device " + quoted(path) +
                        " without a file in memory of its size; mount /proc, allow memfd_create, "
                        "and raise the limit of file size (ulimit -f)");
    const auto catalogue = lay_out_empty_pool(*image, options, path);
    if (!catalogue) return fail(catalogue.error());
    if (options.overwrite_device) opened->erase();
    auto done = write_device(*opened, *image, *catalogue, fill, path);
    if (!done) opened->erase();
    return done;
}

}  // namespace

std::optional<uint64_t> pool_bytes_on_device(const std::filesystem::path& path) {
    const auto device = os::dax_device_of(os::status_of(path));
    return device ? std::optional(std::min(device->bytes, kPoolBytesMax)) : std::nullopt;
}

Result<void> create_pool(const std::filesystem::path& path, const CreateOptions& options,
                         const Fill& fill) {
    if (const auto device = os::dax_device_of(os::status_of(path)))
        return create_on_device(path, *device, options, fill);
    if (auto done = check_place_for_file(path); !done) return done;
    if (auto done = check_options(options); !done) return done;
    auto created = os::create_file(
        path, [&](const auto& temporary) { return write_file(temporary, path, options, fill); },
        os::other_owner_of(options.copy_of));
    if (!created && created.error().code == Errc::disk_full)
        created.error().message += ", or make the pool smaller";
    return created;
}

}  // namespace cinnabar::pool
