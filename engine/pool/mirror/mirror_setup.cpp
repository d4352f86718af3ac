#include "pool/mirror/mirror_setup.hpp"
#include "os/ownership.hpp"
#include "pool/file/place.hpp"

#include "pool/catalogue/superblock.hpp"
#include "pool/catalogue/tables.hpp"
#include "pool/file/pool_lock.hpp"
#include "pool/mirror/mirror_files.hpp"
#include "pool/pmemobj/metadata.hpp"
#include "pool/pool.hpp"

namespace cinnabar::pool {

namespace {

// The rows are durable before the feature bit that makes them count.
Result<void> write_rows(const os::File& file, const FoundCatalogue& catalogue,
                        const format::MirrorRow& row) {
    for (const uint64_t offset : mirror_row_offsets(catalogue))
        if (auto done = file.write_durably(offset, row); !done) return done;
    format::Superblock superblock = catalogue.superblock;
    if ((superblock.incompatible_features & format::kMirrorFeature) != 0) return {};
    superblock.incompatible_features |= format::kMirrorFeature;
    superblock.sum = format::superblock_sum(superblock);
    return file.write_durably(catalogue.offset, superblock).and_then([&] {
        return file.write_durably(catalogue.offset + kCopyBOffset, superblock);
    });
}

Result<void> write_epoch(const os::File& file, const FoundCatalogue& catalogue, uint64_t epoch) {
    const auto line =
        new_register(catalogue.superblock.pool_id, format::RegisterRole::mirror_epoch, epoch);
    return file.write_durably(catalogue.offset + offsetof(format::Catalogue, mirror_epoch), line);
}

Result<std::unique_ptr<PoolLock>> lock(const std::filesystem::path& path,
                                       std::chrono::milliseconds timeout) {
    return PoolLock::acquire(path, PoolLock::Access::write, deadline_after(timeout));
}

// The caller has locked the file, and is about to change it without opening the pool.
Result<void> begin_change(PoolLock& locked) {
    return locked.reload().and_then([&] {
        return has_clean_mark(locked.file()) ? clear_clean_mark(locked.file()) : Result<void>();
    });
}

// A link may be what puts the file on another device, so the file behind it is the one to make.
std::filesystem::path follow_links(std::filesystem::path path) {
    constexpr int kLinksMax = 40;
    for (int links = 0; links < kLinksMax; ++links) {
        std::error_code error;
        const std::filesystem::path next = std::filesystem::read_symlink(path, error);
        if (error) break;
        path = path.parent_path() / next;
    }
    return path;
}

Result<void> check_adoptable(const Member& own, const Member& other) {
    if (auto read = own.check_read().and_then([&] { return other.check_read(); }); !read)
        return read;
    const auto pairing = Pairing::find(other.path);
    if (!own.has_partner() || !other.has_partner() || own.id() != other.id() ||
        (pairing && !pairing->error))
        return fail(Errc::already_exists,
                    quoted(other.path) + " already exists, and is not the mirror of " +
                        quoted(own.path) + "; remove it or choose another name");
    const Age age = age_of(other, own);
    if (age == Age::same) return {};
    return fail(
        Errc::mirror_mismatch,
        age == Age::older
            ? quoted(other.path) + " is a stale mirror of " + quoted(own.path) +
                  "; remove it or choose another name"
            : quoted(own.path) + " is stale: " + quoted(other.path) +
                  " has been used without it; remove the file whose records you do not want");
}

}  // namespace

// The source is opened, so that libpmemobj verifies its bytes and leaves no transaction in them.
Result<void> make_partner(const std::filesystem::path& source, const std::filesystem::path& target,
                          Side side, bool replaces, std::chrono::milliseconds lock_timeout) {
    if (auto fits = check_place_for_file(follow_links(target)); !fits) return fits;
    auto pool = Pool::open(source, {.lock_timeout = lock_timeout, .mirror_scope = std::nullopt});
    if (!pool) return fail(std::move(pool.error()));
    const FoundCatalogue catalogue{pool->superblock(),
                                   pool->space().offset_of(pool->space().catalogue)};
    const auto source_row = mirror_row(pool->id(), opposite(side), target);
    const auto target_row = mirror_row(pool->id(), side, source);
    if (!source_row || !target_row) return fail((source_row ? target_row : source_row).error());
    const os::File from = pool->file_for_io();
    if (auto known = check_tested_layout(from); !known) return known;
    const Member member = Member::read(from);
    if (auto read = member.check_read(); !read) return read;
    const uint64_t epoch = member.epoch.value_or(0);
    const auto fill = [&](const std::filesystem::path& temporary) -> Result<void> {
        const os::Descriptor file = os::Descriptor::open(temporary, O_RDWR | O_CREAT | O_EXCL);
        if (!file.valid()) return os::failed_to("create", target);
        const os::File to(file.get(), target);
        // The users of one file need the other too.
        if (const auto model = os::ownership_of(from)) os::set_ownership(to, *model);
        const ByteRange whole{0, pool->file_bytes()};
        return resize_and_allocate(to, whole.length_bytes)
            .and_then([&] { return copy_range(from, to, whole); })
            .and_then([&] { return clear_open_flag(to); })
            .and_then([&] { return write_epoch(to, catalogue, epoch); })
            .and_then([&] { return write_rows(to, catalogue, *target_row); });
    };
    const std::filesystem::path place = follow_links(target);
    if (replaces) ::unlink(place.c_str());
    return os::create_file(place, fill)
        .and_then([&] { return write_epoch(from, catalogue, epoch); })
        .and_then([&] { return write_rows(from, catalogue, *source_row); })
        .and_then([&] { return pool->close(); });
}

// Each file keeps its side if it can, because only the pool may have a transaction to roll back.
Result<void> adopt_partner(const std::filesystem::path& path, const std::filesystem::path& partner,
                           std::chrono::milliseconds lock_timeout) {
    // Two mirrors were never a pair, and their pool may have gone on without both.
    if (const Member one = Member::read(path), second = Member::read(partner);
        one.is_mirror() && second.is_mirror() && check_adoptable(one, second))
        if (auto marked = mark_possibly_stale(path, lock_timeout); !marked) return marked;
    const auto own_lock = lock(path, lock_timeout);
    if (!own_lock) return fail(own_lock.error());
    if (auto fits = check_adoptable(Member::read(path), Member::read(partner)); !fits) return fits;
    const auto other_lock = lock(partner, lock_timeout);
    if (!other_lock) return fail(other_lock.error());
    for (PoolLock* locked : {own_lock->get(), other_lock->get()})
        if (auto done = begin_change(*locked); !done) return done;
    const Member own = Member::read(path);
    const Member other = Member::read(partner);
    if (auto fits = check_adoptable(own, other); !fits) return fits;
    const auto catalogue = own.catalogue ? own.catalogue : other.catalogue;
    if (!catalogue) return probe(path).map([](const Probed&) {});
    const Side side = own.is_mirror() && !other.is_mirror() ? Side::mirror : Side::pool;
    const auto own_row = mirror_row(catalogue->superblock.pool_id, side, partner);
    const auto other_row = mirror_row(catalogue->superblock.pool_id, opposite(side), path);
    if (!own_row || !other_row) return fail((own_row ? other_row : own_row).error());
    return write_rows((*other_lock)->file(), *catalogue, *other_row).and_then([&] {
        return write_rows((*own_lock)->file(), *catalogue, *own_row);
    });
}

// Other pools are not opened, because a corrupt one can be unpaired too.
Result<void> mark_possibly_stale(const std::filesystem::path& path,
                                 std::chrono::milliseconds lock_timeout) {
    const Member own = Member::read(path);
    if (!own.catalogue) return own.check_read();
    const auto file = os::File::open(path);
    if (!file) return fail(file.error());
    const auto rows = file->read_value<decltype(format::Catalogue::services)>(
        own.catalogue->offset + offsetof(format::Catalogue, services));
    const auto is_owner = [&](const format::ServiceRow& row) {
        return owns_pool(row) && row.sum == format::row_sum(*own.id(), row);
    };
    if (!rows && file->size() >= own.catalogue->offset + sizeof(format::Catalogue))
        return os::failed_to("read", path, EIO);
    if (!rows || !find_row(*rows, is_owner)) return {};
    auto pool = Pool::open(path, {.lock_timeout = lock_timeout, .mirror_scope = std::nullopt});
    if (!pool) return fail(std::move(pool.error()));
    for (const format::ServiceRow& row : pool->space().catalogue->services)
        if (owns_pool(row))
            if (auto done = pool->skip_lives({row.service}, row.lives + 1); !done) return done;
    return pool->close();
}

// The epoch rises, so that the old partner is stale from now on.
Result<void> drop_partner(const std::filesystem::path& path,
                          std::chrono::milliseconds lock_timeout) {
    const auto locked = lock(path, lock_timeout);
    if (!locked) return fail(locked.error());
    if (const Member cached = Member::read(path); cached.catalogue && cached.has_partner() &&
                                                  check_versions(cached.catalogue->superblock, ""))
        if (auto done = begin_change(**locked); !done) return done;
    const Member own = Member::read(path);
    if (auto read = own.check_read(); !read && !own.epoch) return read;
    if (!own.catalogue || !own.has_partner()) return probe(path).map([](const Probed&) {});
    if (auto known = check_versions(own.catalogue->superblock, quoted(path)); !known) return known;
    const os::File file = (*locked)->file();
    const uint64_t epoch = next_epoch(next_epoch(own.epoch.value_or(0), true), true);
    return mirror_row(own.catalogue->superblock.pool_id, Side::pool, {})
        .and_then([&](const auto& row) { return write_rows(file, *own.catalogue, row); })
        .and_then([&] { return write_epoch(file, *own.catalogue, epoch); });
}

}  // namespace cinnabar::pool
