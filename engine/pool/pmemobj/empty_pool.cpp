#include "pool/pmemobj/empty_pool.hpp"

#include <libpmemobj.h>

#include "format/codec.hpp"
#include "os/fork_cleanup.hpp"
#include "pool/catalogue/tables.hpp"
#include "pool/file/growth.hpp"
#include "pool/pmemobj/blank_pool.hpp"
#include "pool/pmemobj/device_checks.hpp"
#include "pool/pmemobj/layout.hpp"
#include "pool/pmemobj/pool_mapping.hpp"
#include "pool/pmemobj/setting.hpp"

namespace cinnabar::pool {

namespace {

using format::Catalogue;
using format::kExtentsMax;
using format::kPageBytes;

// What libpmemobj 1.12 does with a file: it allocates whole chunks, at most one zone of them at a
// time, and its own data, our root and the catalogue come before the first free chunk.
constexpr uint64_t kChunkHeaderBytes = 16;
constexpr uint64_t kFirstFreeBytes = 0x502410;
static_assert(kFirstFreeBytes <= kCatalogueEndMax);

enum TypeNumber : uint64_t { kCatalogueType = 1, kExtentType = 2 };

constexpr uint64_t round_up(uint64_t value, uint64_t unit) {
    return (value + unit - 1) / unit * unit;
}

// Closes the pool on every way out. A child that is forked meanwhile loses the mapping, which would
// keep the new pool locked.
class OpenPool {
  public:
    OpenPool(const std::filesystem::path& path, uint64_t pool_bytes) {
        const os::ForkBarrier barrier;
        const NoMessages quiet;
        const Setting touches_all("prefault.at_open", false);
        const Setting discards_changes("copy_on_write.at_open", false);
        pool_ = ObjectPool::open(path);
        cleanup_.emplace([this, pool_bytes] { os::revoke_mapping(pool_.handle(), pool_bytes); });
    }
    OpenPool(const OpenPool&) = delete;
    OpenPool& operator=(const OpenPool&) = delete;
    ~OpenPool() {
        const os::ForkBarrier barrier;
        cleanup_.reset();
        pool_.close();
    }

    ObjectPool& operator*() { return pool_; }
    ObjectPool* operator->() { return &pool_; }

  private:
    ObjectPool pool_;
    std::optional<os::ForkCleanup> cleanup_;
};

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
    fresh->superblock_a = fresh->superblock_b = block;
    fresh->generation_ceiling =
        new_register(block.pool_id, format::RegisterRole::generation_ceiling, 0);
    fresh->last_stream = new_register(block.pool_id, format::RegisterRole::last_stream, 0);
    const uint64_t offset = round_up(root.catalogue.off, kPageBytes);
    auto* to = reinterpret_cast<std::byte*>(pool.handle()) + offset;
    pool.memcpy_persist(to, fresh.get(), sizeof(Catalogue));
    return offset;
}

Result<FoundCatalogue> make(const os::File& file, const CreateOptions& options) {
    format::Superblock block;
    if (auto done = os::fill_randomly(std::as_writable_bytes(std::span(block.pool_id))); !done)
        return fail(std::move(done.error()));

    if (auto done = write_blank_pool(file); !done) return fail(std::move(done.error()));
    OpenPool pool(file.path(), file.size());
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
    return FoundCatalogue{block, write_catalogue(*pool, root, block)};
}

}  // namespace

Result<FoundCatalogue> lay_out_empty_pool(const os::File& file, const CreateOptions& options,
                                          const std::filesystem::path& shown) {
    const std::string doing = "create " + quoted(shown);
    if (!has_memory_for_pool(options.pool_bytes)) return fail(os::system_error(ENOMEM, doing));
    try {
        errno = 0;
        return make(file, options).and_then([&](const FoundCatalogue& catalogue) {
            return add_default_device_checks(file).map([&] { return catalogue; });
        });
    } catch (const PoolRefused& error) {
        if (error.number() == EBADF)
            return fail(Errc::io, "cannot " + doing +
                                      ": libpmemobj cannot lock a file on NFS, and could not lock "
                                      "one in memory instead; mount /proc, and allow memfd_create");
        const Errc code = os::code_of(error.number());
        if (code != Errc::io && code != Errc::already_exists && code != Errc::invalid_argument)
            return fail(
                os::system_error(error.number(), doing + " with " + size_text(options.pool_bytes)));
        return fail(Errc::io, "cannot " + doing + ": " + error.what());
    } catch (const std::bad_alloc&) {
        return fail(os::system_error(ENOMEM, doing));
    } catch (const std::exception& error) {
        return fail(Errc::io, "cannot " + doing + ": " + error.what());
    }
}

uint64_t pool_bytes_min(uint64_t segment_bytes, uint32_t segments) {
    const uint64_t end =
        round_up(kFirstFreeBytes, extent_alignment(segment_bytes)) + segments * segment_bytes;
    return std::max<uint64_t>(PMEMOBJ_MIN_POOL, round_up(end + kChunkBytes, kChunkBytes));
}

}  // namespace cinnabar::pool
