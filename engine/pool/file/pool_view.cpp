#include "pool/file/pool_view.hpp"

#include <cstring>
#include <thread>

#include "base/shared_word.hpp"
#include "format/codec.hpp"
#include "os/dax.hpp"
#include "os/file_system.hpp"
#include "os/sandbox.hpp"
#include "pool/catalogue/superblock.hpp"
#include "pool/catalogue/tables.hpp"
#include "pool/file/blocks.hpp"
#include "pool/file/pool_lock.hpp"
#include "pool/mirror/mirror_files.hpp"
#include "pool/pmemobj/metadata.hpp"

namespace cinnabar::pool {

namespace {

using Access = os::Mapping::Access;

// On overlayfs, a descriptor that was opened before the file's copy-up maps the lower file for
// ever. An open for writing causes the copy-up, so one comes first where that is permitted.
Result<os::File> open_in_upper_layer(const std::filesystem::path& path) {
    auto file = os::File::open(path, O_RDONLY);
    const bool is_copied_up = file && os::file_system_of(file->descriptor()).name == "overlayfs" &&
                              os::Descriptor::open(path, O_RDWR).valid();
    return is_copied_up ? os::File::open(path, O_RDONLY) : file;
}

Result<void> open_to_read(const std::filesystem::path& path, os::File& opened) {
    if (os::is_file_or_dax_device(os::status_of(path)))
        return open_in_upper_layer(path).map([&](const os::File& file) { opened = file; });
    return probe(path).and_then([&](const Probed&) -> Result<void> {
        return fail(Errc::io, quoted(path) + " was replaced while it was being opened; try again");
    });
}

}  // namespace

PoolView::PoolView(const std::filesystem::path& named)
    : pairing_(Pairing::find(named)), path_(uses_mirror() ? pairing_->pool.path : named) {
    std::error_code ignored;
    absolute_path_ = std::filesystem::absolute(path_, ignored);
}

Result<std::shared_ptr<PoolView>> PoolView::open(const std::filesystem::path& path,
                                                 const OpenOptions& options) {
    std::shared_ptr<PoolView> view(new PoolView(path));
    if (auto opened = open_to_read(view->path_, view->file_); !opened)
        return fail(std::move(opened.error()));
    if (view->uses_mirror())
        if (auto opened = open_to_read(view->pairing_->mirror.path, view->mirror_file_); !opened)
            return fail(std::move(opened.error()));
    const int file = view->file_.descriptor();
    const auto is_being_opened = [file] {
        return is_byte_locked(file, kWriterLockByte, F_RDLCK) ||
               is_byte_locked(file, kInspectorLockByte, F_WRLCK);
    };
    const auto deadline = deadline_after(options.lock_timeout);
    const auto patience = std::max(deadline, deadline_after(kOpeningPatience));
    for (;;) {
        const bool was_being_opened = is_being_opened();
        auto opened = view->try_open(options);
        if (!opened) opened = view->map_despite(std::move(opened.error()), options);
        if (opened) break;
        const auto until = was_being_opened || is_being_opened() ? patience : deadline;
        if (opened.error().code != Errc::locked || std::chrono::steady_clock::now() >= until)
            return fail(std::move(opened.error()));
        std::this_thread::sleep_for(kLockPoll);
    }
    if (view->uses_mirror() && !view->has_writer())
        if (auto done = view->correct_from_mirror(options.mirror_scope.value_or(Scope::recovery));
            !done)
            return fail(std::move(done.error()));
    if (view->pairing_ && view->pairing_->error)
        view->notes_.push_back(view->pairing_->error->message);
    return check_catalogue_readable(*view->space_, quoted(view->path_)).map([&] {
        view->lock_watched_pages();
        return view;
    });
}

// A reader looks at these all the time, and cannot afford to probe them.
void PoolView::lock_watched_pages() {
    if (!space_->is_on_disk || os::is_hardened()) return;
    locked_run_id_.emplace(file_, ByteRange{run_id_offset(), sizeof(uint64_t)});
    locked_catalogue_.emplace(file_, ByteRange{catalogue_offset_, sizeof(format::Catalogue)});
}

// libpmemobj's bytes are not needed for reading, if the mirror shows that this is a sound pool.
Result<void> PoolView::map_despite(Error error, const OpenOptions& options) {
    if (!uses_mirror()) return fail(std::move(error));
    const auto sound = probe(pairing_->mirror.path, mirror_file_.descriptor());
    refusal_ = as_difference(Side::pool, error);
    if (refusal_ && !sound)
        error.message =
            "libpmemobj's bytes are corrupt in both " + quoted(path_) +
            " and its mirror; run cinnabar check --repair, and if that fails, cinnabar salvage";
    if (!refusal_ || !sound) return fail(std::move(error));
    medium_ = medium_of(*sound, options.emulate, options.modelled);
    catalogue_offset_ = pairing_->catalogue.offset;
    return map(pairing_->catalogue.superblock, sound->file_bytes, false);
}

Result<void> PoolView::correct_from_mirror(Scope scope) {
    std::vector<Difference> found = compare_copies(*space_, scope);
    const auto corrupt = std::ranges::count_if(
        found, [](const Difference& one) { return one.verdict != kOutdated; });
    std::erase_if(found, [](const Difference& one) { return one.wrong != Side::pool; });
    if (has_writer()) return {};
    if (refusal_ || (corrupt != 0 && was_closed(*space_)))
        notes_.emplace_back(
            "the pool or its mirror is corrupt, and the other file was read instead; run cinnabar "
            "check --repair");
    if (found.empty()) return {};
    if (!is_private_)
        if (auto done = map(superblock_, file_bytes_, true); !done) return done;
    for (const Difference& one : found) {
        std::byte* const to = space_->base + one.range.offset_bytes;
        for (const Bytes& lost : os::find_unreadable(to, one.range.length_bytes))
            if (auto done = mappings_.back()->replace_with_zeros(lost); !done) return done;
        std::memcpy(to, space_->in(Side::mirror, one.range.offset_bytes), one.range.length_bytes);
    }
    return {};
}

Result<void> PoolView::try_open(const OpenOptions& options) {
    had_writer_ = is_byte_locked(file_.descriptor(), kReadyLockByte, F_RDLCK);
    if (had_writer_) {
        // The writer may be in the middle of a change that the probe takes for corruption.
        constexpr int kAttempts = 5;
        for (int attempt = 1;; ++attempt) {
            auto mapped = probe_and_map(options);
            if (mapped || attempt == kAttempts) return mapped;
            std::this_thread::sleep_for(kLockPoll);
        }
    }
    const os::ForkBarrier barrier;
    lock_byte(file_.descriptor(), kInspectorLockByte, F_RDLCK);
    const bool is_device = os::dax_device_of(file_.status()).has_value();
    auto opened = is_device ? Result<void>() : inspect(options);
    if (is_device || (!opened && opened.error().code == Errc::permission))
        opened =
            PoolLock::acquire(path_, PoolLock::Access::read, {}, false).and_then([&](const auto&) {
                return probe_and_map(options);
            });
    lock_byte(file_.descriptor(), kInspectorLockByte, F_UNLCK);
    return opened;
}

Result<void> PoolView::inspect(const OpenOptions& options) {
    const auto pool = Pool::open(
        path_, {.read_only = true, .emulate = options.emulate, .modelled = options.modelled});
    if (!pool) return fail(pool.error());
    if (!os::is_same_file(pool->file().status(), file_.status()))
        return fail(Errc::io, quoted(path_) + " was replaced while it was being opened; try again");
    medium_ = pool->medium();
    notes_ = pool->notes();
    had_unsafe_shutdown_ = pool->had_unsafe_shutdown();
    const format::Catalogue* const rolled_back = pool->space().catalogue;
    catalogue_offset_ = pool->space().offset_of(rolled_back);
    if (auto done = map(pool->superblock(), pool->file_bytes(), false); !done) return done;
    if (std::memcmp(space_->catalogue, rolled_back, sizeof *rolled_back) == 0) return {};
    if (auto done = map(pool->superblock(), pool->file_bytes(), true); !done) return done;
    *space_->catalogue = *rolled_back;
    return {};
}

Result<void> PoolView::probe_and_map(const OpenOptions& options) {
    const auto probed = probe(path_, file_.descriptor());
    if (!probed) return fail(probed.error());
    if (auto done = check_space_to_read(file_, probed->file_bytes); !done) return done;
    medium_ = medium_of(*probed, options.emulate, options.modelled);
    notes_ = probed->notes;
    catalogue_offset_ = probed->catalogue_offset;
    return map(probed->superblock, probed->file_bytes, false);
}

Result<void> PoolView::map(const format::Superblock& superblock, uint64_t file_bytes,
                           bool is_private) {
    if (mappings_.empty() || is_private != is_private_ || mappings_.back()->bytes() < file_bytes) {
        auto mapping =
            os::Mapping::map(file_, is_private ? Access::private_copy : Access::read_random,
                             file_bytes, mappings_.empty() ? 0 : 2 * file_bytes);
        if (!mapping) return fail(std::move(mapping.error()));
        mappings_.push_back(std::move(*mapping));
    }
    if (uses_mirror() &&
        (mirror_mappings_.empty() || mirror_mappings_.back()->bytes() < file_bytes)) {
        auto mapping = os::Mapping::map(mirror_file_, Access::read_random, file_bytes,
                                        mappings_.back()->bytes());
        if (!mapping) return fail(std::move(mapping.error()));
        mirror_mappings_.push_back(std::move(*mapping));
    }
    if (head_ == nullptr) {
        head_ = mappings_.front()->base();
        const uint64_t& run_id = run_id_in(head_);
        if (os::find_unreadable(reinterpret_cast<const std::byte*>(&run_id), sizeof run_id).empty())
            first_run_id_ = load_shared(run_id);
    }
    Space space = space_of(superblock, mappings_.back()->base(), catalogue_offset_);
    space.find_unreadable = medium_.file_system == "tmpfs" && !uses_mirror()
                                ? os::find_unreadable
                                : os::read_ahead_and_probe;
    space.is_on_disk = (medium_.domain == Domain::page || medium_.emulated) &&
                       !os::FileSystem{medium_.file_system}.is_in_memory();
    if (uses_mirror()) space.mirror = mirror_mappings_.back()->base();
    if (is_private) space.uncorrected = head_;
    if (!is_private) space.unmap_pages = os::unmap_pages;
    space_ = std::make_shared<const Space>(std::move(space));
    is_private_ = is_private;
    superblock_ = superblock;
    file_bytes_ = file_bytes;
    return {};
}

// If the grown file cannot be mapped, the old space remains, and its new segments are missing.
std::shared_ptr<const Space> PoolView::space() {
    const std::lock_guard lock(mutex_);
    if (mappings_.empty() || !has_writer()) return space_;
    const auto& catalogue = *reinterpret_cast<const format::Catalogue*>(head_ + catalogue_offset_);
    if (!is_private_ && catalogue.superblock_a == superblock_) return space_;
    const format::Superblock now = format::superblock_of(catalogue);
    const auto end = end_of_segments(now, catalogue_offset_);
    const uint64_t file_bytes = os::dax_device_of(file_.status()) ? file_bytes_ : file_.size();
    if (is_intact(now) && now.pool_id == superblock_.pool_id && end && *end <= file_bytes &&
        (is_private_ || now != superblock_))
        (void)map(now, file_bytes, false);
    return space_;
}

bool PoolView::has_writer() const {
    return had_writer_ || run_id() != first_run_id_.value_or(0);
}

uint64_t PoolView::run_id() const {
    return first_run_id_ ? load_shared(run_id_in(head_)) : 0;
}

uint64_t PoolView::file_bytes() const {
    const std::lock_guard lock(mutex_);
    return file_bytes_;
}

// Unlike the mapping, a read follows the copy-up. It comes first, because the run id only rises.
bool PoolView::maps_lower_layer() const {
    if (medium_.file_system != "overlayfs" || !first_run_id_) return false;
    const auto offset = reinterpret_cast<const std::byte*>(&run_id_in(head_)) - head_;
    const std::optional<uint64_t> in_file =
        file_.read_value<uint64_t>(static_cast<uint64_t>(offset));
    return in_file && *in_file > run_id();
}

Result<void> PoolView::check_not_replaced(bool needs_name) const {
    const auto own = os::status_without_times(file_);
    if (!own) return {};
    if (maps_lower_layer())
        return fail(Errc::replaced, "overlayfs has copied " + quoted(path_) +
                                        " for a writer while it was being read; open it again");
    const auto named = os::status_without_times(absolute_path_);
    bool is_replaced = named ? !os::is_same_file(named, own) : needs_name && own->st_nlink == 0;
    if (const auto now = file_.read_value<format::Superblock>(catalogue_offset_)) {
        const std::lock_guard lock(mutex_);
        is_replaced |= now->pool_id != superblock_.pool_id && is_intact(*now);
    }
    if (!is_replaced) return {};
    return fail(Errc::replaced, quoted(path_) +
                                    " was replaced or removed while it was being read; open it "
                                    "again to read the new file");
}

Result<void> PoolView::close() {
    const bool has_shrunk =
        !uses_mirror() && file_.status() && file_.size() < end_of_segments(superblock_, 0);
    locked_run_id_.reset();
    locked_catalogue_.reset();
    mappings_.clear();
    mirror_mappings_.clear();
    file_ = mirror_file_ = {};
    if (!has_shrunk) return {};
    return fail(Errc::replaced,
                quoted(path_) + " was truncated while it was open; run cinnabar check");
}

}  // namespace cinnabar::pool
