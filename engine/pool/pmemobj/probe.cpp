#include "pool/pmemobj/probe.hpp"

#include <elf.h>

#include <bit>
#include <cstring>
#include <tuple>

#include "base/crc32c.hpp"
#include "base/escape.hpp"
#include "base/system_page.hpp"
#include "format/codec.hpp"
#include "medium/domain.hpp"
#include "os/dax.hpp"
#include "os/file_system.hpp"
#include "os/mapping.hpp"
#include "pool/catalogue/find_catalogue.hpp"
#include "pool/catalogue/superblock.hpp"
#include "pool/file/place.hpp"
#include "pool/pmemobj/layout.hpp"
#include "pool/pmemobj/root.hpp"

namespace cinnabar::pool {

namespace {

using format::Superblock;

constexpr std::array<char, 8> kSignature = {'P', 'M', 'E', 'M', 'O', 'B', 'J', '\0'};
constexpr std::string_view kPoolsetSignature = "PMEMPOOLSET";

#if defined(__x86_64__)
constexpr uint16_t kOtherMachine = EM_AARCH64;
constexpr const char* kOtherMachineName = "aarch64";
#else
constexpr uint16_t kOtherMachine = EM_X86_64;
constexpr const char* kOtherMachineName = "x86-64";
#endif

constexpr const char* kHalf = "its creation was interrupted, or its header is corrupt";
constexpr const char* kByMirror = "; if it had a mirror, run cinnabar check --repair on that";

tl::unexpected<Error> corrupt_at(const std::string& name, ByteRange range, const std::string& what,
                                 const char* advice = "") {
    return fail({Errc::corrupt,
                 name + " is corrupt: " + what + " " + bytes_text(range) +
                     "; restore it from a backup, or run cinnabar salvage" + advice,
                 {},
                 range});
}

class Prober {
  public:
    Prober(const std::filesystem::path& path, int descriptor, Lanes lanes)
        : name_(quoted(path)), file_(descriptor, path), lanes_(lanes) {}

    Result<Probed> run();

  private:
    Result<void> open_file();
    Result<void> check_mappable();
    Result<void> read(uint64_t offset, void* to, size_t length);
    Result<void> check_header();
    Result<void> check_part_ids(const PmemobjHeader& header);
    Result<void> check_layout(const PmemobjDescriptor& descriptor);
    Result<void> check_root(const PmemobjDescriptor& descriptor);
    Result<void> refuse_head(ByteRange range, const std::string& says, Errc code,
                             const std::string& predicate);
    tl::unexpected<Error> refuse_cut(const std::string& says);
    Result<void> check_heap(const PmemobjDescriptor& descriptor);
    Result<std::optional<ByteRange>> find_damaged_chunk(uint64_t heap_offset, uint64_t heap_bytes,
                                                        bool has_grown) {
        const auto read_at = [this](auto... arguments) { return read(arguments...); };
        return pool::find_damaged_chunk(read_at, heap_offset, heap_bytes, has_grown);
    }
    Result<void> check_lanes(const PmemobjDescriptor& descriptor);
    Result<void> locate_catalogue();
    Result<void> read_superblock();
    Result<void> refuse_both(const Superblock& a, const Superblock& b);
    Result<void> check_versions() { return pool::check_versions(found_.superblock, name_); }
    Result<void> check_geometry();

    tl::unexpected<Error> refuse(Errc code, const std::string& predicate) {
        return fail(code, name_ + " " + predicate);
    }
    tl::unexpected<Error> corrupt(uint64_t offset, uint64_t length, const std::string& what,
                                  const char* advice = "") {
        return corrupt_at(name_, {offset, length}, what, advice);
    }

    std::string name_;
    os::File file_;
    Lanes lanes_;
    uint64_t heap_offset_ = 0;
    Probed found_;
};

Result<Probed> Prober::run() {
    for (auto step : {&Prober::open_file, &Prober::check_mappable, &Prober::check_header,
                      &Prober::locate_catalogue, &Prober::read_superblock, &Prober::check_versions,
                      &Prober::check_geometry})
        if (auto done = (this->*step)(); !done) return fail(done.error());
    return std::move(found_);
}

Result<void> Prober::open_file() {
    const auto status = os::status_of(file_.path());
    if (!status) return os::failed_to("open", file_.path());
    if (!os::is_file_or_dax_device(status))
        return refuse(Errc::not_a_pool, why_no_pool(status->st_mode));
    found_.is_dax_device = !S_ISREG(status->st_mode);
    const auto file = file_.descriptor() < 0 ? os::File::open(file_.path()) : file_;
    if (!file) return fail(file.error());
    file_ = *file;
    found_.file_bytes = file_.size();
    return {};
}

Result<void> Prober::check_mappable() {
    const os::FileSystem file_system = os::file_system_of(file_.descriptor());
    found_.file_system = file_system.name;
    if (file_system.pseudo)
        return refuse(Errc::cannot_map,
                      "is on " + file_system.name +
                          ", which does not support memory-mapped files; choose a file system on a "
                          "disk, on persistent memory, or tmpfs");
    if (file_system.name == "hugetlbfs") return refuse(Errc::cannot_map, kOnHugetlbfs);
    if (found_.file_bytes == 0 && found_.is_dax_device)
        return refuse(Errc::not_a_pool, "is a DAX device without memory; see daxctl list");
    if (found_.file_bytes == 0)
        return refuse(Errc::not_a_pool, "is empty; remove the file and create the pool first");
    const auto page = os::Mapping::map(file_, os::Mapping::Access::read, 1);
    if (!page) return fail(page.error());
    found_.domain = medium::find_domain(file_.descriptor(), (*page)->bytes());
    found_.can_sync_fail = found_.domain == Domain::page && !file_system.is_in_memory();
    found_.may_be_volatile = found_.domain == Domain::page ? file_system.is_in_memory()
                                                           : !os::is_reported_persistent(file_);
    found_.lacks_dax_option = found_.can_sync_fail && os::is_on_memory_device(file_);
    return {};
}

Result<void> Prober::read(uint64_t offset, void* to, size_t length) {
    const auto count = file_.read(offset, {static_cast<std::byte*>(to), length});
    if (!count) return fail(count.error());
    if (*count == length) return {};
    return refuse(Errc::truncated, "ends at byte " + std::to_string(offset + *count) +
                                       ", in the middle of its header");
}

Result<void> Prober::check_header() {
    std::array<char, sizeof(PmemobjHeader)> start = {};
    const size_t length = std::min<uint64_t>(start.size(), found_.file_bytes);
    if (auto done = read(0, start.data(), length); !done) return done;
    if (std::string_view(start.data(), kPoolsetSignature.size()) == kPoolsetSignature)
        return refuse(Errc::not_a_pool,
                      "describes a pool set; a cinnabar pool is a single file without replicas");
    if (std::memcmp(start.data(), kSignature.data(), kSignature.size()) != 0)
        return refuse_head({0, kSignature.size()}, "does not begin with libpmemobj's signature",
                           Errc::not_a_pool,
                           "is not a pool, or its header and superblocks are corrupt: it has no "
                           "libpmemobj signature and no valid superblock; check the path" +
                               std::string(kByMirror));
    if (found_.file_bytes < kLanesOffset)
        return refuse(Errc::truncated,
                      "has " + std::to_string(found_.file_bytes) +
                          " bytes, less than a pool header; restore it from a backup");

    const auto header = std::bit_cast<PmemobjHeader>(start);
    if (header.major != kPmemobjFormat) {
        const std::string says = "has libpmemobj format " + std::to_string(header.major);
        const std::string why = header.major == 0
                                    ? std::string(", which no library writes: ") + kHalf
                                    : "; this library reads format 6";
        return refuse_head({offsetof(PmemobjHeader, major), sizeof(header.major)}, says,
                           Errc::unsupported_version,
                           says + why + ", and it has no valid superblock");
    }
    if (header.machine == kOtherMachine)
        return refuse(Errc::unsupported_version,
                      std::string("was created on ") + kOtherMachineName +
                          ", and libpmemobj opens it only there; to move its records to this "
                          "processor, close it there and run cinnabar salvage OLD NEW here");
    return check_part_ids(header);
}

// In a set, the two neighbours of a part are other parts, and those of a replica other replicas. A
// file that names one such neighbour alone, or the same one as both, or an id of zeros, is damaged.
Result<void> Prober::check_part_ids(const PmemobjHeader& header) {
    const auto& ids = header.part_ids;
    const auto other = [&](size_t i) { return ids[i] != ids[0]; };
    if (!other(1) && !other(2) && !other(3) && !other(4)) return {};
    const bool has_zeros = std::ranges::count(ids, std::array<uint8_t, 16>{}) > 0;
    if (!has_zeros && other(1) == other(2) && other(3) == other(4) &&
        !(other(1) && ids[1] == ids[3]))
        return refuse(Errc::not_a_pool,
                      "is one part or replica of a pool set; a cinnabar pool is "
                      "a single file without replicas");
    const std::string says = "has invalid pool set identifiers";
    return refuse_head({offsetof(PmemobjHeader, part_ids), sizeof(header.part_ids)}, says,
                       Errc::not_a_pool, says + ": " + kHalf + ", and it has no valid superblock");
}

// Opening needs a head that is libpmemobj's, and of a pool of ours. Where it is not, the file may
// still be our pool: a superblock that verifies says so, and a salvage needs no more. `says` is
// said of the head then, `predicate` of the file where there is none.
Result<void> Prober::refuse_head(ByteRange range, const std::string& says, Errc code,
                                 const std::string& predicate) {
    const auto found = search_catalogue(file_);
    if (!found) return refuse(code, predicate);
    if (auto known = pool::check_versions(found->superblock, name_); !known) return known;
    return fail({Errc::corrupt,
                 name_ + " is corrupt: it contains a cinnabar catalogue (at byte " +
                     std::to_string(found->offset) + "), but its header " + says + " " +
                     bytes_text(range) +
                     "; salvage it (cinnabar salvage OLD NEW, or salvage_pool), which does not "
                     "need the header",
                 {},
                 range});
}

// A salvage starts at a superblock: where none is left, it can save nothing.
tl::unexpected<Error> Prober::refuse_cut(const std::string& says) {
    return refuse(Errc::truncated,
                  "has " + std::to_string(found_.file_bytes) + " bytes, but " + says +
                      "; the file is truncated: restore it from a backup" +
                      (search_catalogue(file_) ? ", or run cinnabar salvage" : ""));
}

// libpmemobj keeps no sum of the heap's size, and dies of a wrong one. A growth that was
// interrupted has made only the file longer. Release 0.5.0 could miss that the write of the size
// had failed, and took the later steps all the same.
Result<void> Prober::check_heap(const PmemobjDescriptor& descriptor) {
    const uint64_t file_bytes = found_.file_bytes;
    const uint64_t end = descriptor.heap_offset + descriptor.heap_bytes;
    if (descriptor.heap_offset > end || end > file_bytes)
        return refuse_cut("its header says " + std::to_string(end));
    if (end == file_bytes / format::kPageBytes * format::kPageBytes) return {};
    if (found_.is_dax_device && end % format::kPageBytes == 0) {
        found_.file_bytes = end;  // The pool need not fill the device.
        return {};
    }
    const auto found = search_catalogue(file_);
    if (!found || (found->superblock.incompatible_features & format::kGrownFeature) == 0 ||
        end % format::kPageBytes != 0)
        return corrupt(kHeapBytesOffset, 8,
                       "its header says " + std::to_string(end) + " bytes, but it has " +
                           std::to_string(file_bytes));
    const auto damaged = find_damaged_chunk(descriptor.heap_offset, descriptor.heap_bytes, true);
    if (!damaged) return fail(damaged.error());
    found_.heap_lags = *damaged || end < end_of_segments(found->superblock, 0);
    found_.is_longer = !found_.heap_lags;
    found_.file_bytes = found_.heap_lags ? whole_pages_of(file_bytes) : end;
    return {};
}

Result<void> Prober::check_lanes(const PmemobjDescriptor& descriptor) {
    if (descriptor.lanes_offset != kLanesOffset || descriptor.lanes != kLanes ||
        descriptor.heap_offset < kLanesOffset + kLanes * kLaneBytes)
        return corrupt(kDescriptorOffset + offsetof(PmemobjDescriptor, lanes_offset), 24,
                       "the offset of libpmemobj's transaction logs");
    if (lanes_ == Lanes::left_to_caller) return {};
    return pool::check_lanes(file_, found_.catalogue_offset);
}

Result<void> Prober::check_layout(const PmemobjDescriptor& descriptor) {
    std::string layout(descriptor.layout.data(),
                       ::strnlen(descriptor.layout.data(), descriptor.layout.size()));
    if (layout == kLayoutName) return {};
    layout = printable(layout);
    return refuse_head(
        {kDescriptorOffset + offsetof(PmemobjDescriptor, layout), sizeof(descriptor.layout)},
        "has the layout '" + layout + "'", Errc::wrong_layout,
        "is a libpmemobj pool with the layout '" + layout + "', not '" + kLayoutName +
            "', and it has no valid superblock; check the path");
}

Result<void> Prober::check_root(const PmemobjDescriptor& descriptor) {
    constexpr uint64_t offset = kDescriptorOffset + offsetof(PmemobjDescriptor, root_offset);
    if (descriptor.root_offset == 0 || descriptor.root_bytes != sizeof(Root))
        return refuse_head({offset, 24}, "has no cinnabar root object", Errc::wrong_layout,
                           "has no cinnabar root object and no valid superblock");
    if (descriptor.root_offset >= found_.file_bytes)
        return corrupt(offset, 8, "the offset of its root object");
    return {};
}

Result<void> Prober::locate_catalogue() {
    PmemobjDescriptor descriptor;
    if (auto done = read(kDescriptorOffset, &descriptor, sizeof(descriptor)); !done) return done;
    if (auto done = check_layout(descriptor); !done) return done;
    if (auto done = check_heap(descriptor); !done) return done;
    if (auto done = check_root(descriptor); !done) return done;
    heap_offset_ = descriptor.heap_offset;

    const uint64_t file_bytes = found_.file_bytes;
    ObjectId catalogue = {};
    if (auto done = read(descriptor.root_offset, &catalogue, sizeof(catalogue)); !done) return done;
    if (catalogue.offset < heap_offset_ || catalogue.offset >= file_bytes ||
        file_bytes - catalogue.offset < sizeof(format::Catalogue) + format::kPageBytes)
        return corrupt(descriptor.root_offset, sizeof(catalogue), "the offset of its catalogue");
    found_.catalogue_offset =
        (catalogue.offset + format::kPageBytes - 1) / format::kPageBytes * format::kPageBytes;
    if (auto done = check_lanes(descriptor); !done) return done;
    const auto catalogue_bytes = std::make_unique<format::Catalogue>();
    if (auto done =
            read(found_.catalogue_offset, catalogue_bytes.get(), kCopyBOffset + sizeof(Superblock));
        !done)
        return done;
    const bool has_grown = (format::superblock_of(*catalogue_bytes).incompatible_features &
                            format::kGrownFeature) != 0;
    const uint64_t heap_bytes =
        found_.heap_lags ? found_.file_bytes - heap_offset_ : descriptor.heap_bytes;
    const auto damaged = find_damaged_chunk(heap_offset_, heap_bytes, has_grown);
    if (!damaged) return fail(damaged.error());
    if (!*damaged) return {};
    const auto [offset, length] = **damaged;
    // The header of the block that a growth adds may have been the write that was lost.
    if (!has_grown || length != sizeof(ChunkHeader) ||
        offset == kFirstZoneOffset + sizeof(ZoneHeader) ||
        file_.read_value<ChunkHeader>(offset) != ChunkHeader{})
        return corrupt(offset, length, "libpmemobj's heap");
    found_.heap_lags = true;
    return {};
}

Result<void> Prober::read_superblock() {
    const uint64_t offset_a = found_.catalogue_offset;
    const uint64_t offset_b = offset_a + kCopyBOffset;
    Superblock a, b;
    if (auto done = read(offset_a, &a, sizeof(a)); !done) return done;
    if (auto done = read(offset_b, &b, sizeof(b)); !done) return done;
    if (!is_intact(a) && !is_intact(b)) return refuse_both(a, b);
    found_.superblock = is_intact(a) ? a : b;
    found_.copy_a_damaged = !is_intact(a);
    found_.copy_b_damaged = !is_intact(b);
    for (const auto& [damaged, letter, offset] : {std::tuple(found_.copy_a_damaged, 'A', offset_a),
                                                  std::tuple(found_.copy_b_damaged, 'B', offset_b)})
        if (damaged)
            found_.notes.push_back(std::string("superblock copy ") + letter + " " +
                                   bytes_text({offset, sizeof(Superblock)}) +
                                   " is corrupt; the other copy is valid and was used");
    return {};
}

// Neither copy verifies. Where both say the same of another format, that is the reason; else they
// are damaged.
Result<void> Prober::refuse_both(const Superblock& a, const Superblock& b) {
    const bool agree = a.magic == format::kSuperblockMagic &&
                       std::memcmp(&a, &b, offsetof(Superblock, compatible_features)) == 0;
    if (agree && a.endian_mark == __builtin_bswap64(format::kEndianMark))
        return refuse(Errc::unsupported_version,
                      "was written on a machine with the opposite byte order; use it there");
    found_.superblock = a;
    if (agree && a.endian_mark == format::kEndianMark)
        if (auto done = check_versions(); !done) return done;
    return corrupt(found_.catalogue_offset, kCopyBOffset + sizeof(Superblock),
                   "neither copy of its superblock is valid", kByMirror);
}

// The sum verifies, so what is wrong here was written so.
Result<void> Prober::check_geometry() {
    const auto end = end_of_segments(found_.superblock, heap_offset_);
    if (!end)
        return corrupt(found_.catalogue_offset, sizeof(Superblock),
                       "its superblock has an invalid geometry");
    if (*end > found_.file_bytes) return refuse_cut("its segments end at " + std::to_string(*end));
    return {};
}

}  // namespace

Result<Probed> probe(const std::filesystem::path& path, int descriptor, Lanes lanes) {
    return Prober(path, descriptor, lanes).run();
}

Result<void> check_lanes(const os::File& file, uint64_t catalogue_offset, const UseLanes& use) {
    // A buffer for all lanes would cost each open 768 page faults.
    constexpr uint64_t kPieceLanes = 16;
    static_assert(kLanes % kPieceLanes == 0);
    std::vector<std::byte> piece(kPieceLanes * kLaneBytes);
    for (uint64_t at = kLanesOffset; at < kLanesOffset + kLanes * kLaneBytes; at += piece.size()) {
        const auto count = file.read(at, piece);
        if (!count) return fail(count.error());
        if (*count != piece.size()) return os::failed_to("read", file.path(), EIO);
        if (const auto damaged = find_damaged_log(piece, at, catalogue_offset))
            return corrupt_at(quoted(file.path()), *damaged,
                              "one of libpmemobj's transaction logs");
        if (use) use(at, piece);
    }
    return {};
}

MediumInfo medium_of(const Probed& probed, Emulate emulate, const ModelledLatency& modelled) {
    MediumInfo medium;
    medium.domain = probed.domain;
    if (medium.domain == Domain::page && emulate != Emulate::no) {
        medium.emulated = true;
        medium.domain = emulate == Emulate::byte ? Domain::byte : Domain::cache_line;
    }
    medium.modelled = modelled;
    medium.file_system = probed.file_system;
    medium.may_be_volatile = probed.may_be_volatile;
    medium.lacks_dax_option = probed.lacks_dax_option;
    medium.checksum_path = name_of(crc32c_path());
    switch (medium.domain) {
        case Domain::byte: medium.flush = "none"; break;
        case Domain::cache_line: medium.flush = medium::flush_instruction(); break;
        case Domain::page: medium.flush = "msync"; break;
    }
    return medium;
}

}  // namespace cinnabar::pool
