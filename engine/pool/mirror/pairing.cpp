#include "pool/mirror/pairing.hpp"

#include <sys/random.h>

#include <algorithm>

#include "format/codec.hpp"
#include "os/foreign_file.hpp"
#include "pool/catalogue/superblock.hpp"
#include "pool/pmemobj/metadata.hpp"

namespace cinnabar::pool {

namespace {

using format::Catalogue;
using format::kPageBytes;
using format::MirrorRow;

constexpr int kEpochCountShift = 24;

std::optional<MirrorRow> row_at(const os::File& file, uint64_t offset) {
    const auto row = file.read_value<MirrorRow>(offset);
    const bool verifies = row && row->magic == format::kMirrorMagic && row->other.back() == 0 &&
                          row->sum == format::mirror_row_sum(*row);
    return verifies ? row : std::nullopt;
}

// Most pools have no mirror, so the search through 8 MiB is left for those that are corrupt.
std::optional<FoundCatalogue> catalogue_of(const os::File& file) {
    const uint64_t offset = stated_catalogue_offset(file);
    const auto first = file.read_value<format::Superblock>(offset);
    const auto second = file.read_value<format::Superblock>(offset + kCopyBOffset);
    if (first && second && is_intact(*first) && is_intact(*second) &&
        end_of_segments(*first, offset + sizeof(Catalogue)))
        return FoundCatalogue{*first, offset};
    return search_catalogue(file);
}

// A row that names its own file came with a page that a repair has copied from the other one.
std::optional<MirrorRow> row_of(const os::File& file, const Member& member) {
    if (member.catalogue) {
        std::optional<MirrorRow> found;
        for (const uint64_t offset : mirror_row_offsets(*member.catalogue))
            if (const auto row = row_at(file, offset);
                row && row->pool_id == member.id() &&
                (!found || is_same_file(found->other.data(), member.path)))
                found = row;
        return found;
    }
    for (uint64_t end = kPageBytes; end <= kCatalogueEndMax; end += kPageBytes)
        if (const auto row = row_at(file, end - sizeof(MirrorRow))) return row;
    return std::nullopt;
}

// If one superblock copy and the registers beside it are lost, the other may be taken for it.
bool is_located(const Member& member) {
    return member.catalogue && (!member.catalogue->one_copy || member.epoch);
}

// The epoch shares its page with a copy of the superblock. If both are lost, the page is bad, and
// the other file repairs it. Otherwise a read has failed, and the file may be stale.
bool missed_epoch(const Member& member) {
    return member.has_read_error && !member.epoch && member.catalogue &&
           !member.catalogue->one_copy;
}

// Segment headers are checksummed with the pool id, so they identify a file without a catalogue.
bool has_segment_of(const std::filesystem::path& path, const format::Superblock& superblock) {
    const os::File file = os::File::open_quietly(path);
    uint32_t segment = 0;
    for (const auto& extent : std::span(superblock.extents).first(superblock.extent_count))
        for (uint64_t n = 0; n < extent.segment_count; ++n, ++segment)
            for (const size_t copy : format::kHeaderOffset) {
                const auto header = file.read_value<format::SegmentHeader>(
                    extent.file_offset + n * superblock.segment_bytes + copy);
                if (header && header->generation != 0 &&
                    format::same_bytes(*header, format::segment_header(superblock.pool_id, segment,
                                                                       header->generation)))
                    return true;
            }
    return false;
}

// A file without a catalogue or segment is replaced only if it is empty, or if libpmemobj's header
// shows that it was this pool's.
bool is_remnant(const std::filesystem::path& destroyed, const std::filesystem::path& sound) {
    std::error_code error;
    const uint64_t bytes = std::filesystem::file_size(destroyed, error);
    if (error || bytes == 0) return !error;
    const format::PoolId id = own_pmemobj_id(os::File::open_quietly(destroyed));
    return id != format::PoolId{} && id == own_pmemobj_id(os::File::open_quietly(sound));
}

bool fails_to_read(const os::File& file) {
    const auto status = file.status();
    if (!status || !S_ISREG(status->st_mode)) return false;
    std::vector<std::byte> start(kCatalogueEndMax);
    return !file.read(0, start);
}

// The folder from which a path with ".." began may be removed later.
std::filesystem::path without_dot_dot(const std::filesystem::path& path, std::error_code& error) {
    std::filesystem::path result;
    for (const std::filesystem::path& part : std::filesystem::absolute(path, error)) {
        result /= part;
        if (part == ".." && !error) result = std::filesystem::weakly_canonical(result, error);
    }
    return result;
}

Result<bool> is_pool(const std::filesystem::path& path) {
    constexpr off_t kPoolBytesMin = off_t{8} << 20;
    const auto status = os::status_of(path);
    if (!status) return os::failed_to("examine", path);
    if (!S_ISREG(status->st_mode) || status->st_size < kPoolBytesMin) return false;
    return os::inspect_foreign_file(path, has_layout_name);
}

// A file that is gone, or that this user may not read, cannot have been the mirror.
Result<bool> is_partner_of(const std::filesystem::path& path,
                           const std::filesystem::path& missing) {
    auto verdict = is_pool(path);
    if (!verdict && verdict.error().code != Errc::io && verdict.error().code != Errc::no_memory &&
        verdict.error().code != Errc::no_resource)
        return false;
    if (!verdict || !*verdict) return verdict;
    const Member member = Member::read(path);
    if (auto read = member.check_read(); !read) return fail(std::move(read.error()));
    if (!member.row || !member.has_partner()) return false;
    const std::filesystem::path partner = member.row->other.data();
    return partner.filename() == missing.filename() && !os::status_of(partner);
}

// Finds what is wrong with a pair, as it is seen from the file that the caller has named.
class Judge {
  public:
    Judge(Pairing& pairing, Side named)
        : pairing_(pairing),
          other_side_(opposite(named)),
          own_(pairing.of(named)),
          other_(pairing.of(other_side_)),
          subject_((named == Side::pool ? "the mirror " : "the pool ") + quoted(other_.path) +
                   (named == Side::pool ? " of " : " of the mirror ") + quoted(own_.path)) {}

    void run() {
        const int number = other_.open_error;
        if (number == EMFILE || number == ENFILE || number == ENOMEM)
            pairing_.error = os::system_error(number, "open " + subject_);
        else if (number != 0)
            lose("cannot be opened (" + std::generic_category().message(number) + ")",
                 number == ENOENT);
        else if (!other_.id() && is_located(own_) &&
                 has_segment_of(other_.path, own_.catalogue->superblock))
            return;  // Reconciling gives it a catalogue again.
        else if (!other_.id() && other_.has_read_error)
            pairing_.error =
                fail(Errc::mirror_lost,
                     subject_ + " cannot be read; repair its device and retry, or " + pair_anew())
                    .value();
        else if (!other_.id())
            lose("is destroyed, or is not a pool", is_remnant(other_.path, own_.path));
        else if (other_.id() != own_.id())
            mismatch(subject_ + " belongs to another pool; put the right file there, or " +
                     pair_anew());
        else if (!names_own())
            mismatch(subject_ + " is not paired with it, so one of the two was moved or copied; " +
                     pair_anew());
        else if (missed_epoch(own_) || missed_epoch(other_))
            pairing_.error =
                os::system_error(EIO, "read " + quoted((missed_epoch(own_) ? own_ : other_).path));
        else
            compare_ages();
    }

  private:
    bool names_own() const {
        if (!other_.row) return other_.has_partner();
        return other_.is_mirror() != own_.is_mirror() &&
               is_same_file(other_.row->other.data(), own_.path);
    }

    void compare_ages() {
        const std::string pool = quoted(pairing_.pool.path);
        const std::string mirror = quoted(pairing_.mirror.path);
        const Age age = age_of(pairing_.mirror, pairing_.pool);
        if (age == Age::older) {
            mismatch("the mirror " + mirror + " is stale: " + pool +
                     " has been used without it; rebuild it with: cinnabar check --repair " + pool);
            pairing_.replaceable = Side::mirror;
        } else if (age != Age::same) {
            mismatch("the pool " + pool + " is stale: its mirror " + mirror +
                     " has been used without it; remove the file whose records you do not want, "
                     "and run cinnabar check --repair on the other");
        } else if (!is_located(own_) && !is_located(other_)) {
            pairing_.error =
                fail(Errc::corrupt,
                     "neither " + pool + " nor its mirror " + mirror +
                         " has a valid catalogue; restore a backup, or run cinnabar salvage")
                    .value();
        }
    }

    std::string pair_anew() const {
        return "name its mirror with: cinnabar mirror " + quoted(own_.path) +
               " FILE, or go on without one: --none";
    }

    void lose(const std::string& predicate, bool is_replaceable) {
        if (is_replaceable) pairing_.replaceable = other_side_;
        const std::string remedy =
            is_replaceable ? "if its device is mounted, rebuild it with: cinnabar check --repair " +
                                 quoted(own_.path) + ", or "
                           : "put the right file there, or move this one away and run cinnabar "
                             "check --repair " +
                                 quoted(own_.path) + ", or ";
        pairing_.error =
            fail(Errc::mirror_lost, subject_ + " " + predicate + "; " + remedy + pair_anew())
                .value();
    }

    void mismatch(std::string message) {
        pairing_.error = fail(Errc::mirror_mismatch, std::move(message)).value();
    }

    Pairing& pairing_;
    const Side other_side_;
    const Member& own_;
    const Member& other_;
    const std::string subject_;
};

}  // namespace

Member Member::read(const std::filesystem::path& path) {
    Member member;
    member.path = path;
    if (const auto status = os::status_of(path); status && !S_ISREG(status->st_mode)) return member;
    const os::Descriptor opened = os::Descriptor::open(path, O_RDONLY);
    if (!opened.valid()) {
        member.open_error = errno;
        return member;
    }
    return read(os::File(opened.get(), path));
}

Member Member::read(const os::File& file) {
    Member member;
    member.path = file.path();
    member.catalogue = catalogue_of(file);
    if (member.catalogue && !member.has_partner()) return member;
    member.row = row_of(file, member);
    if (!member.catalogue || !member.row) member.has_read_error = fails_to_read(file);
    if (!member.catalogue) return member;
    const auto line = file.read_value<format::RegisterLine>(member.catalogue->offset +
                                                            offsetof(Catalogue, mirror_epoch));
    if (const auto epoch =
            format::read_register(member.catalogue->superblock.pool_id,
                                  format::register_key(format::RegisterRole::mirror_epoch),
                                  line.value_or(format::RegisterLine{})))
        member.epoch = epoch->value;
    member.has_read_error |= !line;
    return member;
}

Result<void> Member::check_read() const {
    if (open_error != 0 && os::code_of(open_error) != Errc::not_found)
        return os::failed_to("open", path, open_error);
    return has_read_error ? os::failed_to("read", path, EIO) : Result<void>();
}

std::optional<format::PoolId> Member::id() const {
    if (catalogue) return catalogue->superblock.pool_id;
    return row ? std::optional(row->pool_id) : std::nullopt;
}

bool Member::has_partner() const {
    if (row) return row->other[0] != 0;
    return catalogue && (catalogue->superblock.incompatible_features & format::kMirrorFeature) != 0;
}

// A crash may come between the stores to the two files, so their counts may differ by one.
Age age_of(const Member& member, const Member& other) {
    if (!member.epoch || !other.epoch) return Age::same;
    const uint64_t count = *member.epoch >> kEpochCountShift;
    const uint64_t other_count = *other.epoch >> kEpochCountShift;
    if (count + 2 <= other_count) return Age::older;
    if (other_count + 2 <= count) return Age::newer;
    return count == other_count && member.epoch != other.epoch ? Age::diverged : Age::same;
}

uint64_t next_epoch(uint64_t epoch, bool is_open) {
    uint64_t random = 0;  // Without it, fewer diverged files are recognised.
    [[maybe_unused]] const ssize_t got = ::getrandom(&random, sizeof random, GRND_NONBLOCK);
    const uint64_t low = random % (uint64_t{1} << kEpochCountShift) & ~format::kEpochOpen;
    return ((epoch >> kEpochCountShift) + 1) << kEpochCountShift | low |
           (is_open ? format::kEpochOpen : 0);
}

bool is_same_file(const std::filesystem::path& one, const std::filesystem::path& other) {
    std::error_code ignored;
    return std::filesystem::equivalent(one, other, ignored);
}

Result<std::optional<std::filesystem::path>> survivor_beside(const std::filesystem::path& missing) {
    const std::filesystem::path directory = missing.parent_path() / ".";
    std::error_code error;
    for (std::filesystem::directory_iterator entry(directory, error), end; !error && entry != end;
         entry.increment(error)) {
        const auto is_survivor = is_partner_of(entry->path(), missing);
        if (!is_survivor) return fail(is_survivor.error());
        if (*is_survivor) return entry->path().lexically_normal();
    }
    if (!error || os::code_of(error.value()) == Errc::not_found) return std::nullopt;
    return os::failed_to("list", directory.lexically_normal(), error.value());
}

std::optional<Pairing> Pairing::find(const std::filesystem::path& path) {
    Member own = Member::read(path);
    // The ordinary open refuses a newer format.
    if (!own.has_partner() || (own.catalogue && !check_versions(own.catalogue->superblock, "")))
        return std::nullopt;
    Pairing pairing;
    if (!own.row) {
        pairing.pool = std::move(own);
        pairing.error = fail(Errc::mirror_lost,
                             quoted(path) +
                                 " has a mirror, but both copies of its path are corrupt; run "
                                 "cinnabar check --repair on the mirror, or go on without one: "
                                 "cinnabar mirror --none")
                            .value();
        return pairing;
    }
    const Side named = own.is_mirror() ? Side::mirror : Side::pool;
    pairing.mirror = Member::read(own.row->other.data());
    pairing.pool = std::move(own);
    if (named == Side::mirror) {
        std::swap(pairing.pool, pairing.mirror);
        std::error_code error;
        if (auto whole = std::filesystem::absolute(path, error); !error)
            pairing.mirror.path = std::move(whole);
    }
    Judge(pairing, named).run();
    const auto rank_of = [](const Member& member) {
        if (!member.catalogue) return std::pair<uint64_t, uint64_t>();
        const format::Superblock& superblock = member.catalogue->superblock;
        return std::pair(superblock.incompatible_features,
                         end_of_segments(superblock, 0).value_or(0));
    };
    const Member& better =
        rank_of(pairing.mirror) > rank_of(pairing.pool) ? pairing.mirror : pairing.pool;
    if (pairing.error || !better.catalogue) return pairing;
    pairing.catalogue = *better.catalogue;
    pairing.catalogue.offset =
        (is_located(pairing.pool) ? pairing.pool : pairing.mirror).catalogue->offset;
    if (auto known = check_versions(pairing.catalogue.superblock, quoted(better.path)); !known)
        pairing.error = std::move(known.error());
    return pairing;
}

std::filesystem::path Pairing::pool_of(const std::filesystem::path& path) {
    const auto pairing = find(path);
    return pairing && !pairing->error ? pairing->pool.path : path;
}

// The second copy is far from the first, in the free bytes before the first segment of the file.
std::array<uint64_t, 2> mirror_row_offsets(const FoundCatalogue& catalogue) {
    const auto extents =
        std::span(catalogue.superblock.extents).first(catalogue.superblock.extent_count);
    return {catalogue.offset + offsetof(Catalogue, mirror),
            std::ranges::min(extents, {}, &format::Extent::file_offset).file_offset -
                sizeof(MirrorRow)};
}

Result<MirrorRow> mirror_row(const format::PoolId& id, Side own,
                             const std::filesystem::path& other) {
    MirrorRow row;
    row.pool_id = id;
    row.is_mirror = own == Side::mirror ? 1 : 0;
    std::error_code error;
    const std::string absolute = other.empty() ? other : without_dot_dot(other, error);
    if (error) return fail(os::system_error(error.value(), "find " + quoted(other)));
    if (absolute.size() >= row.other.size() || absolute.find('\0') != std::string::npos)
        return fail(Errc::invalid_argument,
                    "the absolute paths of a pool and its mirror have at most " +
                        std::to_string(row.other.size() - 1) + " bytes, none of them zero; " +
                        quoted(other) + " does not fit");
    std::ranges::copy(absolute, row.other.begin());
    row.sum = format::mirror_row_sum(row);
    return row;
}

std::vector<std::pair<Difference, MirrorRow>> wrong_mirror_rows(const Pairing& pairing) {
    std::vector<std::pair<Difference, MirrorRow>> found;
    for (const Side side : {Side::pool, Side::mirror}) {
        const Member& member = pairing.of(side);
        const auto right = member.row ? *member.row
                                      : mirror_row(pairing.catalogue.superblock.pool_id, side,
                                                   pairing.of(opposite(side)).path);
        const os::File file = os::File::open_quietly(member.path);
        if (!right || file.descriptor() < 0) continue;
        for (const uint64_t offset : mirror_row_offsets(pairing.catalogue))
            if (row_at(file, offset) != *right)
                found.emplace_back(Difference{side, {offset, sizeof(MirrorRow)}, "corrupt_row"},
                                   *right);
    }
    return found;
}

}  // namespace cinnabar::pool
