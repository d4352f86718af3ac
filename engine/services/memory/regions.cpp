#include "services/memory/regions.hpp"

#include <fcntl.h>
#include <libpmem.h>
#include <sys/mman.h>
#include <sys/random.h>
#include <sys/xattr.h>
#include <unistd.h>

#include <array>
#include <atomic>
#include <cerrno>
#include <cstdio>
#include <tuple>

#include "base/system_page.hpp"
#include "os/file_system.hpp"
#include "os/mapping.hpp"
#include "os/reload.hpp"
#include "os/stale_blocks.hpp"
#include "services/memory/memory_changes.hpp"

namespace cinnabar::services {

namespace {

// It is a multiple of every page size.
constexpr uint64_t kRegionHeaderBytes = 64 << 10;
constexpr uint64_t kRegionBytesMax = uint64_t{1} << 46;
constexpr uint64_t kOffsetMask = (uint64_t{1} << kRegionShift) - 1;

constexpr uint64_t kIdOffset = 16, kBytesOffset = 24;
constexpr uint64_t kRunsOffset = 40, kEditsOffset = 56, kNoteOffset = 64;

constexpr uint64_t kRegionPageBytes = 4096;

// The last bytes of a trailer.
struct TrailerEnd {
    uint64_t id = 0;
    Progress progress;
};

// The bytes after the file's end read as zeros.
template <class T>
T read_object(const os::OpenFile& file, uint64_t offset) {
    T object = {};
    file.read(offset, sizeof object).copy(reinterpret_cast<char*>(&object), sizeof object);
    return object;
}

template <class T>
void write_object(const os::OpenFile& file, uint64_t offset, const T& object) {
    file.write(offset, {reinterpret_cast<const char*>(&object), sizeof object});
}

uint64_t file_bytes_for(uint64_t region_bytes) {
    return kRegionHeaderBytes + (region_bytes + 4095) / 4096 * 4096 + 4096;
}

uint64_t offset_of_trailer_end(uint64_t region_bytes) {
    return file_bytes_for(region_bytes) - sizeof(TrailerEnd);
}

uint64_t offset_of_run(uint64_t generation) {
    return kRunsOffset + generation % 2 * sizeof(uint64_t);
}

// The result is never 0.
uint64_t random_id() {
    uint64_t id = 0;
    os::checked(::getrandom(&id, sizeof id, 0), "draw an id for", "a region");
    return id | 1;
}

// The blocks are allocated at once, because a full disk would later kill the program with SIGBUS.
void allocate(const os::OpenFile& file, uint64_t region_bytes, const std::string& path) {
    errno =
        ::posix_fallocate(file.descriptor(), 0, static_cast<off_t>(file_bytes_for(region_bytes)));
    if (errno != 0)
        os::throw_errno("allocate " + std::to_string(region_bytes) + " bytes for", path);
}

[[noreturn]] void refuse_moment(const os::OpenFile& file, const char* relation) {
    throw_error(Errc::wrong_layout,
                "the region " + in_quotes(file.path()) + " is " + relation +
                    " its pool: restore both from one backup that the node made "
                    "of itself, or that was made while it was closed");
}

std::string region_header(uint64_t id, uint64_t bytes, uint64_t generation) {
    std::string header(kRegionMagic);
    for (const uint64_t number : {id, bytes, generation}) put_number(header, number);
    return header;
}

os::OpenFile directory_of(const std::filesystem::path& path) {
    return os::OpenFile::at_path(path.has_parent_path() ? path.parent_path() : ".",
                                 O_RDONLY | O_DIRECTORY);
}

// A draft that a killed process has left may be open in another user's process, so it is not
// reused.
void create_region_file(const RegionOptions& region, const std::optional<os::Ownership>& pool) {
    const os::OpenFile directory = directory_of(region.path);
    const std::string name = region.path.filename(), draft = name + ".cinnabar-creating";
    ::unlinkat(directory.descriptor(), draft.c_str(), 0);
    const os::OpenFile file =
        os::OpenFile::at_path(region.path.parent_path() / draft, O_WRONLY | O_CREAT | O_EXCL);
    if (pool) os::set_ownership({file.descriptor(), file.path()}, *pool);
    const Result<void> made = caught([&] {
        allocate(file, region.bytes, region.path);
        file.write(0, region_header(random_id(), region.bytes, 0));
        file.sync();
        os::checked(::linkat(directory.descriptor(), draft.c_str(), directory.descriptor(),
                             name.c_str(), 0),
                    "create", region.path.native());
    });
    ::unlinkat(directory.descriptor(), draft.c_str(), 0);
    if (!made) throw Error(made.error());
}

}  // namespace

void Regions::Unmap::operator()(char* address) const {
    ::munmap(address, bytes);
}

char* Regions::File::data() const {
    return shared.get() + kRegionHeaderBytes;
}

uint64_t& Regions::File::edits() const {
    return *reinterpret_cast<uint64_t*>(shared.get() + kEditsOffset);
}

Progress& Regions::File::trailer() const {
    return reinterpret_cast<Progress*>(shared.get() + file_bytes_for(view.size()))[-1];
}

// Release 0.2.0 made files without room for a trailer.
bool Regions::File::must_extend() const {
    return stated_bytes > found_bytes || found_file_bytes < file_bytes_for(stated_bytes);
}

// Release 0.3.0 leaves the attribute alone, but its first store to the file changes the time.
std::string Regions::File::closed_mark() const {
    const statx_timestamp time = file.status().value().stx_mtime;
    return std::to_string(time.tv_sec) + " " + std::to_string(time.tv_nsec);
}

void Regions::File::reload_unless_closed() const {
    if (!has_device || is_new) return;
    std::array<char, 64> mark = {};
    ::fgetxattr(file.descriptor(), kClosedAttribute, mark.data(), mark.size() - 1);
    if (::fremovexattr(file.descriptor(), kClosedAttribute) == 0 && mark.data() == closed_mark())
        return;
    // Recovery stores again to each page of the data that has changed since the last checkpoint.
    const os::File whole(file.descriptor(), file.path(), syncs);
    const uint64_t last_page = whole.size() - std::min(whole.size(), kRegionPageBytes);
    value_of(os::reload_from_device(whole, {{0, kRegionPageBytes}, {last_page, kRegionPageBytes}}));
}

// Recovery stores only the changed bytes of a page, and relies on the others.
void Regions::File::prevent_stale_blocks() const {
    const os::File whole(file.descriptor(), file.path());
    if (!is_persistent_memory && os::may_expose_stale_blocks(whole, os::Overlay::as_ext4))
        value_of(os::write_reserved_blocks_directly(
            whole, value_of(os::open_for_direct_writes(whole)), {0, file_bytes_for(stated_bytes)}));
}

void Regions::File::populate(std::span<char> range, Use use) const {
    if (!has_device || is_persistent_memory) return;
    const Bytes bytes = std::as_bytes(range);
    if (use == Use::stores ? !os::make_writable(bytes.data(), bytes.size())
                           : !os::find_unreadable(bytes.data(), bytes.size()).empty())
        throw_error(Errc::io, "cannot access a page of the region " + in_quotes(file.path()) +
                                  ": its disk fails or is full; repair the device or mount its "
                                  "file system again, and open the node again");
}

void Regions::File::read_trailer() {
    found = read_object<TrailerNote>(file, kNoteOffset);
    const auto end = read_object<TrailerEnd>(file, offset_of_trailer_end(found_bytes));
    if (found.has_trailer != 0 && end.id != listing.id) refuse_moment(file, "newer than");
    found.progress = {std::max(found.progress.lsn, end.progress.lsn),
                      std::max(found.progress.redo_bytes, end.progress.redo_bytes)};
}

// These are steps 2 to 4. An interrupted growth may have left the file longer than this one needs.
void Regions::File::grow() const {
    os::checked(::ftruncate(file.descriptor(), static_cast<off_t>(file_bytes_for(stated_bytes))),
                "resize", file.path());
    write_object(file, kNoteOffset, TrailerNote{found.progress, 0});
    sync();
    write_object(file, offset_of_trailer_end(found_bytes), TrailerEnd{});
    sync();
    write_object(file, kBytesOffset, stated_bytes);
}

// This is step 5. The first sync also covers step 4 of a process that was killed.
void Regions::File::write_trailer() const {
    sync();
    write_object(file, offset_of_trailer_end(stated_bytes), TrailerEnd{listing.id, found.progress});
    sync();
    write_object(file, kNoteOffset, TrailerNote{found.progress, 1});
}

void Regions::File::flush(const void* first, size_t bytes) const {
    if (is_persistent_memory)
        ::pmem_flush(first, bytes);
    else
        value_of(syncs->sync_pages(
            {static_cast<const std::byte*>(first), bytes},
            static_cast<uint64_t>(static_cast<const char*>(first) - shared.get())));
}

Regions::Regions(const MemoryOptions& options, std::optional<std::string_view> checkpoint,
                 std::optional<os::Ownership> pool)
    : pool_(std::move(pool)), run_(random_id()) {
    std::string_view listings = checkpoint ? checkpoint->substr(kRegionMagic.size()) : "";
    if (checkpoint && checkpoint->starts_with(kCheckpointMagic)) {
        listed_run_ = take_number(listings);
        at_checkpoint_ = {take_number(listings), take_number(listings)};
    }
    if (options.regions.empty() || options.regions.size() > 1024 ||
        options.regions.size() < listings.size() / sizeof(Listing))
        throw_error(Errc::invalid_argument,
                    "a recoverable memory needs 1 to 1024 regions, and all that its pool has had");
    try {
        for (const RegionOptions& region : options.regions) {
            std::optional<Listing> listed;
            if (!listings.empty()) listed = Listing{take_number(listings), take_number(listings)};
            map(files_.emplace_back(open_file(region, listed)), options);
        }
    } catch (...) {
        close_and_remove_new_files();
        throw;
    }
}

void Regions::accept() {
    try {
        extend_files();
        for (File& opened : files_) {
            if (pool_) os::restrict_to({opened.file.descriptor(), opened.file.path()}, *pool_);
            opened.prevent_stale_blocks();
            const bool grows = opened.stated_bytes > opened.found_bytes;
            if (grows) opened.grow();
            if (grows || opened.found.has_trailer == 0) opened.write_trailer();
            opened.view = {opened.copy ? opened.copy.get() + kRegionHeaderBytes : opened.data(),
                           opened.stated_bytes};
        }
    } catch (...) {
        close_and_remove_new_files();
        throw;
    }
}

// A child of fork() does not know what its parent has done since.
void Regions::mark_closed() const noexcept {
    if (::getpid() != process_) return;
    for (const File& opened : files_)
        std::ignore = caught([&] {
            if (!opened.has_device) return;
            opened.sync();
            const std::string mark = opened.closed_mark();
            ::fsetxattr(opened.file.descriptor(), kClosedAttribute, mark.data(), mark.size(), 0);
        });
}

// This is step 1, for all files or none. A file that cannot be cut back is still valid.
void Regions::extend_files() const {
    try {
        for (const File& opened : files_)
            if (opened.must_extend()) {
                allocate(opened.file, opened.stated_bytes, opened.file.path());
                opened.sync();
            }
    } catch (...) {
        for (const File& opened : files_)
            if (opened.must_extend())
                std::ignore = ::ftruncate(opened.file.descriptor(),
                                          static_cast<off_t>(opened.found_file_bytes));
        throw;
    }
}

void Regions::close_and_remove_new_files() {
    for (const File& opened : files_)
        if (opened.is_new) ::unlink(opened.file.path().c_str());
    files_.clear();
}

Regions::File Regions::open_file(const RegionOptions& region,
                                 const std::optional<Listing>& listed) const {
    const auto refuse = [&](Errc code, const std::string& why) {
        throw_error(code, "the region " + in_quotes(region.path.native()) + " " + why);
    };
    if (region.bytes == 0 || region.bytes > kRegionBytesMax)
        refuse(Errc::invalid_argument, "must have from 1 byte to 64 TiB");
    const bool is_new = ::access(region.path.c_str(), F_OK) != 0 && errno == ENOENT;
    if (is_new) {
        if (listed) refuse(Errc::not_found, "is missing: put the file back, or correct the path");
        create_region_file(region, pool_);
    }
    const auto open = [&] { return os::OpenFile::at_path(region.path, O_RDWR | O_NONBLOCK); };
    File opened{open()};
    const struct statx status = opened.file.status().value();
    const std::string header =
        S_ISREG(status.stx_mode) ? opened.file.read(0, region_header(0, 0, 0).size()) : "";
    const bool is_cut = header.size() < region_header(0, 0, 0).size();
    if (!header.starts_with(kRegionMagic) || is_cut)
        refuse(
            listed && is_cut ? Errc::truncated : Errc::wrong_layout,
            "lacks a region's header: name a file that does not exist, or put the right one back");
    const auto id = read_object<uint64_t>(opened.file, kIdOffset);
    for (const File& earlier : files_)
        if (earlier.listing.id == id) refuse(Errc::invalid_argument, "is named twice");
    opened.lock = os::FileLock::try_take(open());
    if (!opened.lock) refuse(Errc::locked, "is in use: close the other RecoverableMemory");
    opened.is_new = is_new;
    opened.has_device = !os::file_system_of(opened.file.descriptor()).is_in_memory();
    opened.reload_unless_closed();
    const auto [bytes, generation] =
        read_object<std::array<uint64_t, 2>>(opened.file, kBytesOffset);
    if (listed ? listed->id != id : generation != 0)
        refuse(Errc::wrong_layout, "belongs to another pool, or to another place in the list");
    if (listed && generation - listed->generation > 1)
        refuse_moment(opened.file, generation < listed->generation ? "older than" : "newer than");
    if (bytes > region.bytes)
        refuse(Errc::invalid_argument, "has " + std::to_string(bytes) +
                                           " bytes, and cannot shrink: state at least that size");
    // Release 0.2.0 may have used the file since a trailer was written, so that one is ignored.
    const bool has_trailer = listed && listed_run_ != 0;
    if (status.stx_size < (has_trailer ? file_bytes_for(bytes) : kRegionHeaderBytes + bytes))
        refuse(Errc::truncated, "is shorter than its header says: restore it with its pool");
    // After an interrupted growth, the excess has only zeros.
    if (status.stx_size >= file_bytes_for(bytes) + sizeof(TrailerEnd) &&
        opened.file.read(status.stx_size - sizeof(TrailerEnd)).find_first_not_of('\0') !=
            std::string::npos)
        refuse(Errc::wrong_layout, "is longer than its header says: restore it with its pool");
    opened.listing = listed.value_or(Listing{id, 0});
    opened.is_listed = listed.has_value();
    opened.found_bytes = bytes;
    opened.found_file_bytes = status.stx_size;
    opened.stated_bytes = region.bytes;
    if (has_trailer) {
        std::string run;
        put_number(run, listed_run_);
        if (opened.file.read(offset_of_run(listed->generation), run.size()) != run)
            refuse_moment(opened.file, "from another copy of");
        opened.read_trailer();
    }
    if (!listed) directory_of(region.path).sync();
    return opened;
}

// The mappings have the stated size already, so that a lack of address space changes no file.
void Regions::map(File& opened, const MemoryOptions& options) {
    const auto try_map = [&](int flags) {
        const uint64_t length = file_bytes_for(opened.stated_bytes);
        void* const address =
            ::mmap(nullptr, length, PROT_READ | PROT_WRITE, flags, opened.file.descriptor(), 0);
        return Mapping(address == MAP_FAILED ? nullptr : static_cast<char*>(address), {length});
    };
    // Only a file on persistent memory can be mapped with MAP_SYNC.
    if (options.in_place) opened.shared = try_map(MAP_SHARED_VALIDATE | MAP_SYNC);
    opened.is_persistent_memory = opened.shared || options.emulate != Emulate::no;
    if (!opened.shared) opened.shared = try_map(MAP_SHARED);
    if (!options.in_place) opened.copy = try_map(MAP_PRIVATE | MAP_NORESERVE);
    if (!opened.shared || (!options.in_place && !opened.copy))
        throw_error(Errc::cannot_map, "cannot map the region " + in_quotes(opened.file.path()) +
                                          ": its file system or the address space does not allow "
                                          "it, or else ulimit -l after mlockall");
}

void Regions::require_not_after(const Progress& logged) const {
    for (const File& opened : files_)
        if (const Progress& reached = opened.found.progress;
            reached.lsn > logged.lsn || reached.redo_bytes > logged.redo_bytes)
            refuse_moment(opened.file, "newer than");
}

void Regions::require_edits(uint64_t index, uint64_t count) const {
    const File& opened = file_of(index << kRegionShift, 0);
    if (opened.edits() < count) refuse_moment(opened.file, "older than");
}

// The trailer need not be durable, because after a crash the log has all that it covered.
void Regions::announce(size_t index, const Progress& progress) const {
    files_[index].populate({reinterpret_cast<char*>(&files_[index].trailer()), sizeof(Progress)},
                           File::Use::stores);
    for (const auto field : {&Progress::lsn, &Progress::redo_bytes}) {
        const std::atomic_ref stored(files_[index].trailer().*field);
        for (uint64_t old = stored; old < progress.*field;)
            if (stored.compare_exchange_weak(old, progress.*field)) break;
    }
}

void Regions::announce_in_all(const Progress& progress) const {
    for (size_t index = 0; index < count(); ++index) announce(index, progress);
}

uint64_t Regions::count_edit(size_t index) const {
    const File& opened = files_[index];
    opened.populate({reinterpret_cast<char*>(&opened.edits()), sizeof(uint64_t)},
                    File::Use::stores);
    const uint64_t count = ++std::atomic_ref(opened.edits());
    opened.flush(&opened.edits(), sizeof count);
    return count;
}

uint64_t Regions::address_of(const void* pointer, size_t bytes) const {
    for (size_t index = 0; index < files_.size(); ++index) {
        const std::span<char> view = files_[index].view;
        const uint64_t offset =
            reinterpret_cast<uintptr_t>(pointer) - reinterpret_cast<uintptr_t>(view.data());
        if (offset <= view.size() && bytes <= view.size() - offset)
            return index << kRegionShift | offset;
    }
    char text[100];
    std::snprintf(text, sizeof text, "the %zu bytes at %p are not within one region", bytes,
                  pointer);
    throw_error(Errc::invalid_argument, text);
}

const Regions::File& Regions::file_of(uint64_t address, uint64_t bytes) const {
    const uint64_t index = address >> kRegionShift;
    if (index >= files_.size() || (address & kOffsetMask) + bytes > files_[index].view.size())
        throw_error(Errc::corrupt, "a record of the memory is outside of its regions");
    return files_[index];
}

std::span<char> Regions::in_view(uint64_t address, uint64_t bytes) const {
    return file_of(address, bytes).view.subspan(address & kOffsetMask, bytes);
}

std::span<char> Regions::in_file(uint64_t address, uint64_t bytes) const {
    return {file_of(address, bytes).data() + (address & kOffsetMask), bytes};
}

void Regions::require_readable_in_file(uint64_t address, uint64_t bytes) const {
    file_of(address, bytes).populate(in_file(address, bytes), File::Use::reads);
}

void Regions::require_writable_in_view(uint64_t address, uint64_t bytes) const {
    file_of(address, bytes).populate(in_view(address, bytes), File::Use::stores);
}

void Regions::store_in_file(uint64_t address, std::string_view bytes, Pages& pages) const {
    const std::span<char> range = in_file(address, bytes.size());
    const size_t known = pages.size();
    for (uint64_t page = address - address % kRegionPageBytes; page < address + bytes.size();
         page += kRegionPageBytes)
        pages.insert(page);
    if (pages.size() != known) file_of(address, bytes.size()).populate(range, File::Use::stores);
    bytes.copy(range.data(), bytes.size());
}

void Regions::flush(uint64_t address, uint64_t bytes) const {
    const File& opened = file_of(address, bytes);
    opened.flush(opened.data() + (address & kOffsetMask), bytes);
}

void Regions::drain() const {
    ::pmem_drain();
}

std::vector<uint64_t> Regions::store_in_files(std::string_view changes,
                                              const Progress& progress) const {
    announce_in_all(progress);
    Pages changed;
    for_each_change(changes, [&](uint64_t address, std::string_view bytes) {
        store_in_file(address, bytes, changed);
    });
    std::vector<uint64_t> pages;
    for (const uint64_t page : changed) {
        // On real persistent memory, sync() flushes these pages. Emulation must cost the same.
        if (file_of(page, 1).is_persistent_memory)
            ::pmem_flush(in_file(page, 1).data(), kRegionPageBytes);
        else
            pages.push_back(page);
    }
    std::ranges::sort(pages);
    return pages;
}

void Regions::write_back(std::span<const uint64_t> pages) const {
    for (auto first = pages.begin(); first != pages.end();) {
        const auto next_file = std::upper_bound(first, pages.end(), *first | kOffsetMask);
        flush(*first, next_file[-1] + 1 - *first);
        first = next_file;
    }
}

std::string Regions::sync(const Progress& progress) {
    std::string state(kCheckpointMagic);
    for (const uint64_t number : {run_, progress.lsn, progress.redo_bytes})
        put_number(state, number);
    const std::string run = state.substr(kCheckpointMagic.size(), sizeof run_);
    for (const File& opened : files_) {
        opened.file.write(offset_of_run(opened.next_generation()), run);
        opened.file.write(
            0, region_header(opened.listing.id, opened.view.size(), opened.next_generation()));
        opened.sync();
        put_number(state, opened.listing.id);
        put_number(state, opened.next_generation());
    }
    return state;
}

void Regions::confirm() {
    for (File& opened : files_) {
        opened.listing.generation = opened.next_generation();
        opened.is_listed = true;
    }
}

}  // namespace cinnabar::services
