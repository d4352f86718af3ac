// Pool::create: a whole pool file under a name of its own, then renamed.
#include <fcntl.h>
#include <libpmemobj.h>
#include <sys/random.h>
#include <sys/resource.h>
#include <sys/stat.h>

#include <algorithm>
#include <bit>
#include <cerrno>
#include <cinttypes>
#include <cstdio>
#include <cstring>
#include <optional>
#include <stdexcept>

#include "base/system_page.hpp"
#include "format/codec.hpp"
#include "pool/durable_file.hpp"
#include "pool/find_catalogue.hpp"
#include "pool/fork_cleanup.hpp"
#include "pool/growth.hpp"
#include "pool/object_pool.hpp"
#include "pool/pmemobj_bytes.hpp"
#include "pool/pool.hpp"
#include "pool/pool_mapping.hpp"
#include "pool/superblock.hpp"
#include "pool/system.hpp"

namespace cinnabar::pool {

namespace {

using format::Catalogue;
using format::kExtentsMax;
using format::kPageBytes;

constexpr mode_t kMode = 0600;

// What libpmemobj 1.12 does with a file: it allocates whole chunks, at most one zone of them at a
// time, and its own data, our root and the catalogue come before the first free chunk.
constexpr uint64_t kChunkHeaderBytes = 16;
constexpr uint64_t kFirstFreeBytes = 0x502410;
static_assert(kFirstFreeBytes <= kCatalogueEndMax);

enum TypeNumber : uint64_t { kCatalogueType = 1, kExtentType = 2 };

constexpr uint64_t round_up(uint64_t value, uint64_t unit) {
    return (value + unit - 1) / unit * unit;
}

// The temporary file; removed unless it was renamed.
class TemporaryFile {
  public:
    explicit TemporaryFile(std::filesystem::path path) : path_(std::move(path)) {}
    TemporaryFile(const TemporaryFile&) = delete;
    TemporaryFile& operator=(const TemporaryFile&) = delete;
    ~TemporaryFile() {
        if (!path_.empty()) ::unlink(path_.c_str());
    }

    const std::filesystem::path& path() const { return path_; }
    void release() { path_.clear(); }

  private:
    std::filesystem::path path_;
};

// Closes the pool on every way out. A child that is forked meanwhile loses the mapping, which would
// keep the new pool locked.
class OpenPool {
  public:
    OpenPool(const std::filesystem::path& path, uint64_t pool_bytes) {
        const ForkBarrier barrier;
        pool_ = ObjectPool::create(path, pool_bytes, kMode);
        cleanup_.emplace([this, pool_bytes] { revoke_mapping(pool_.handle(), pool_bytes); });
    }
    OpenPool(const OpenPool&) = delete;
    OpenPool& operator=(const OpenPool&) = delete;
    ~OpenPool() {
        const ForkBarrier barrier;
        cleanup_.reset();
        pool_.close();
    }

    ObjectPool& operator*() { return pool_; }
    ObjectPool* operator->() { return &pool_; }

  private:
    ObjectPool pool_;
    std::optional<ForkCleanup> cleanup_;
};

Result<void> random_bytes(void* to, size_t length) {
    if (::getrandom(to, length, 0) != static_cast<ssize_t>(length))
        return fail(system_error(errno, "get random bytes"));
    return {};
}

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

// The directory, open, if a pool can be made there under the name.
Result<Descriptor> check_place(const std::filesystem::path& path) {
    struct stat status = {};
    if (::lstat(path.c_str(), &status) == 0)
        return fail(Errc::already_exists,
                    quoted(path) + " already exists; remove it or choose another name");
    if (errno != ENOENT) return fail(system_error(errno, "create " + quoted(path)));
    if (path.filename().empty() || path.filename() == "." || path.filename() == "..")
        return fail(Errc::invalid_argument, quoted(path) + " is not a file name");
    const std::filesystem::path parent = path.has_parent_path() ? path.parent_path() : ".";
    Descriptor directory(::open(parent.c_str(), O_RDONLY | O_DIRECTORY | O_CLOEXEC));
    if (!directory.valid())
        return fail(system_error(errno, "create " + quoted(path) + ": cannot open its directory"));
    const FileSystem file_system = file_system_of(directory.get());
    if (file_system.pseudo)
        return fail(Errc::cannot_map, quoted(path) + " would be on " + file_system.name +
                                          ", which does not support memory-mapped files; choose a "
                                          "file system on a disk, on persistent memory, or tmpfs");
    return directory;
}

Result<std::filesystem::path> temporary_name(const std::filesystem::path& path) {
    uint64_t random = 0;
    if (auto done = random_bytes(&random, sizeof(random)); !done) return fail(done.error());
    char name[64];
    std::snprintf(name, sizeof(name), "cinnabar-creating.%d.%016" PRIx64, ::getpid(), random);
    return path.parent_path() / name;
}

[[noreturn]] void throw_allocation_error() {
    throw std::runtime_error(std::string("allocation in the new pool: ") + pmemobj_errormsg());
}

// Allocates all of the greatest free block into `id`; false if none holds a segment. Greater sizes
// than there are get tried first and nothing is given back: libpmemobj keeps its notes on a free
// block inside the block, so splitting one would leave them where segments must be zero.
bool allocate_largest(PMEMobjpool* handle, PMEMoid* id, const CreateOptions& options) {
    uint64_t chunks = std::min(options.pool_bytes / kChunkBytes, kChunksPerZone);
    for (; chunks * kChunkBytes >= options.segment_bytes && chunks != 0; --chunks) {
        const uint64_t bytes = chunks * kChunkBytes - kChunkHeaderBytes;
        if (pmemobj_alloc(handle, id, bytes, kExtentType, nullptr, nullptr) == 0) return true;
    }
    return false;
}

// Allocates extents until the pool is full, and returns where segments lie.
std::array<format::Extent, kExtentsMax> allocate_extents(ObjectPool& pool, Root& root,
                                                         const CreateOptions& options) {
    std::array<format::Extent, kExtentsMax> extents = {};
    const uint64_t alignment = extent_alignment(options.segment_bytes);
    for (size_t i = 0; i < kExtentsMax; ++i) {
        PMEMoid* id = &root.extents[i];
        if (!allocate_largest(pool.handle(), id, options)) break;
        const uint64_t begin = round_up(id->off, alignment);
        const uint64_t end = id->off + pmemobj_alloc_usable_size(*id);
        const uint64_t segments = begin < end ? (end - begin) / options.segment_bytes : 0;
        if (segments == 0) {
            pmemobj_free(id);
            break;
        }
        extents[i] = {begin, static_cast<uint32_t>(segments), 0};
    }
    return extents;
}

// Returns where it lies in the file.
uint64_t write_catalogue(ObjectPool& pool, Root& root, const format::Superblock& block) {
    auto fresh = std::make_unique<Catalogue>();
    const auto slot = [&](format::RegisterRole role) {
        return format::register_slot(block.pool_id, format::register_key(role), 0);
    };
    fresh->superblock_a = fresh->superblock_b = block;
    fresh->generation_ceiling.slot[0] = slot(format::RegisterRole::generation_ceiling);
    fresh->last_stream.slot[0] = slot(format::RegisterRole::last_stream);
    const uint64_t offset = round_up(root.catalogue.off, kPageBytes);
    auto* to = reinterpret_cast<std::byte*>(pool.handle()) + offset;
    pool.memcpy_persist(to, fresh.get(), sizeof(Catalogue));
    return offset;
}

Result<void> make(const std::filesystem::path& path, const CreateOptions& options,
                  const Fill& fill) {
    format::Superblock block;
    if (auto done = random_bytes(block.pool_id.data(), block.pool_id.size()); !done) return done;

    // libpmemobj maps whole pages of the kernel, and the probe expects its heap to fill the file.
    OpenPool pool(path, options.pool_bytes / system_page_bytes() * system_page_bytes());
    Root& root = pool->root();
    if (pmemobj_alloc(pool->handle(), &root.catalogue, sizeof(Catalogue) + kPageBytes,
                      kCatalogueType, nullptr, nullptr) != 0)
        throw_allocation_error();
    block.segment_bytes = options.segment_bytes;
    block.max_pool_bytes = options.max_pool_bytes;
    block.compatible_features = options.max_pool_bytes != 0 ? format::kMaxSizeFeature : 0;
    block.stream_rows = format::kStreamRows;
    block.service_rows = format::kServiceRows;
    block.extents = allocate_extents(*pool, root, options);
    uint64_t segments = 0;
    for (const format::Extent& extent : block.extents) {
        block.extent_count += extent.segment_count != 0 ? 1 : 0;
        segments += extent.segment_count;
    }
    if (segments < options.segments_min)
        return fail(Errc::invalid_argument, "a pool of " + size_text(options.pool_bytes) +
                                                " holds only " + std::to_string(segments) +
                                                " segments of " + size_text(options.segment_bytes) +
                                                ", and " + std::to_string(options.segments_min) +
                                                " are needed; make it larger");
    block.sum = format::superblock_sum(block);
    const uint64_t catalogue_offset = write_catalogue(*pool, root, block);
    if (!fill) return {};
    auto* base = reinterpret_cast<std::byte*>(pool->handle());
    return fill(space_of(block, base, catalogue_offset));  // made durable as a file, at the end
}

// libpmemobj's exceptions as errors.
Result<void> make_or_explain(const std::filesystem::path& temporary,
                             const std::filesystem::path& path, const CreateOptions& options,
                             const Fill& fill) {
    const std::string doing = "create " + quoted(path);
    // The kernel would refuse the size with SIGXFSZ, which ends the process.
    if (rlimit limit = {};
        ::getrlimit(RLIMIT_FSIZE, &limit) == 0 &&
        options.pool_bytes / system_page_bytes() * system_page_bytes() > limit.rlim_cur)
        return fail(system_error(EFBIG, doing + " with " + size_text(options.pool_bytes)));
    if (!has_memory_for_pool(options.pool_bytes)) return fail(system_error(ENOMEM, doing));
    try {
        errno = 0;
        return make(temporary, options, fill);
    } catch (const PoolRefused& error) {
        const int number = error.number();
        if (number == ENOSPC || number == EDQUOT || number == EFBIG || number == EACCES ||
            number == EPERM || number == EROFS || number == ENODEV || number == ENOENT ||
            number == ENOMEM || number == EMFILE || number == ENFILE)
            return fail(system_error(number, doing + " with " + size_text(options.pool_bytes)));
        return fail(Errc::io, "cannot " + doing + ": " + error.what());
    } catch (const std::bad_alloc&) {
        return fail(system_error(ENOMEM, doing));
    } catch (const std::exception& error) {
        return fail(Errc::io, "cannot " + doing + ": " + error.what());
    }
}

Result<void> sync_file(const std::filesystem::path& path) {
    const Descriptor file(::open(path.c_str(), O_RDONLY | O_CLOEXEC));
    if (!file.valid() || ::fsync(file.get()) != 0)
        return fail(system_error(errno, "sync the new pool"));
    return {};
}

// Gives the file its final name, which must be free.
int rename_to_free_name(const std::filesystem::path& from, const std::filesystem::path& to) {
    if (::renameat2(AT_FDCWD, from.c_str(), AT_FDCWD, to.c_str(), RENAME_NOREPLACE) == 0) return 0;
    if (errno != EINVAL && errno != ENOSYS) return errno;
    if (::link(from.c_str(), to.c_str()) != 0) return errno;  // fails if the name is taken
    ::unlink(from.c_str());
    return 0;
}

Result<void> publish(TemporaryFile& file, const std::filesystem::path& path,
                     const Descriptor& directory) {
    if (const int number = rename_to_free_name(file.path(), path); number == EEXIST)
        return fail(
            Errc::already_exists,
            quoted(path) + " was created by another process in the meantime; choose another name");
    else if (number != 0)
        return fail(system_error(number, "rename the new pool to " + quoted(path)));
    file.release();
    if (::fsync(directory.get()) != 0 && errno != EINVAL) {
        const int number = errno;
        ::unlink(path.c_str());
        return fail(system_error(number, "sync the directory of " + quoted(path)));
    }
    return {};
}

}  // namespace

uint64_t pool_bytes_min(uint64_t segment_bytes, uint32_t segments) {
    const uint64_t end =
        round_up(kFirstFreeBytes, extent_alignment(segment_bytes)) + segments * segment_bytes;
    return std::max<uint64_t>(PMEMOBJ_MIN_POOL, round_up(end + kChunkBytes, kChunkBytes));
}

Result<void> Pool::create(const std::filesystem::path& path, const CreateOptions& options,
                          const Fill& fill) {
    if (auto done = check_options(options); !done) return done;
    return create_file(path, [&](const std::filesystem::path& temporary) {
        return make_or_explain(temporary, path, options, fill).map([&] {
            if (const auto owner = other_owner_of(options.copy_of)) {
                const Descriptor file(
                    ::open(temporary.c_str(), O_RDONLY | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC));
                give_to(owner, file.get());
            }
        });
    });
}

Result<void> create_file(const std::filesystem::path& path,
                         const std::function<Result<void>(const std::filesystem::path&)>& write) {
    auto directory = check_place(path);
    if (!directory) return fail(directory.error());
    auto name = temporary_name(path);
    if (!name) return fail(name.error());

    TemporaryFile file(*name);
    if (auto done = write(file.path()); !done) return done;
    if (auto done = sync_file(file.path()); !done) return done;
    return publish(file, path, *directory);
}

}  // namespace cinnabar::pool
