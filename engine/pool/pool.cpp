#include "pool/pool.hpp"

#include <mutex>
#include <thread>

#include "base/check.hpp"
#include "base/fork_guard.hpp"
#include "base/system_page.hpp"
#include "format/codec.hpp"
#include "medium/domain.hpp"
#include "pool/catalogue/superblock.hpp"
#include "pool/catalogue/tables.hpp"
#include "pool/file/blocks.hpp"
#include "pool/mirror/mirror.hpp"
#include "pool/pmemobj/metadata.hpp"
#include "pool/pmemobj/pool_mapping.hpp"

namespace cinnabar::pool {

namespace {

using format::Catalogue;
using format::RegisterRole;
using format::ServiceRow;
using format::StreamRow;

// A file that cannot be opened for writing may be no pool at all, which is the more useful error.
Error explain_lock_failure(Error error, const std::filesystem::path& path) {
    if (error.code == Errc::locked) return error;
    if (auto probed = probe(path); !probed) return std::move(probed.error());
    return error;
}

bool has_grown(const Probed& probed) {
    return !probed.is_dax_device &&
           (probed.superblock.incompatible_features & format::kGrownFeature) != 0;
}

}  // namespace

struct Pool::Impl {
    std::unique_ptr<PoolLock> file_lock;
    std::unique_ptr<PoolMapping> pool;  // It is null once the pool is closed.
    const uint32_t life = begin_life();
    const pid_t owner = ::getpid();
    std::filesystem::path path;
    std::string name;  // quoted
    bool read_only = false;
    std::atomic<uint64_t> file_bytes = 0;
    Space space;
    MediumInfo medium;
    format::Superblock superblock;
    std::vector<std::string> notes;
    mutable std::mutex tables;
    std::atomic<bool> has_failed_change = false;
    bool has_failed_sync = false;
    std::optional<FileWatch> watch;
    std::optional<Growth> growth;
    std::unique_ptr<Mirror> mirror;
    bool is_epoch_open = false;

    ~Impl();
    bool is_owner() const;
    Result<Probed> lock_and_map(const std::filesystem::path& named, const OpenOptions& options,
                                std::chrono::steady_clock::time_point deadline);
    Result<Probed> probe_and_map(std::unique_ptr<PoolLock>& lock, const OpenOptions& options);
    Result<void> check_content() const;
    Result<void> check_path() const;
    Result<void> advance_epoch(bool is_open);
    bool is_durable_in_pages() const;
    Result<void> sync_files() const;
    Result<void> close();
    void lay_out(const Probed& probed);
    Result<void> replace_damaged_copy(const Probed& probed);
    Result<void> writable() const;
    Catalogue& catalogue() const { return *space.catalogue; }

    template <class Row>
    Result<void> change(Row& row, Row value);
    template <class Row, size_t kRows>
    Result<uint32_t> free_row(const std::array<Row, kRows>& rows, const std::string& kind,
                              std::string_view new_name) const;
    Result<StreamRow*> find_stream(uint32_t stream) const;
    Result<void> change_service(ServiceId service,
                                const std::function<Result<void>(ServiceRow&)>& edit);
    Result<void> keep_mark_of_last(const ServiceRow& last);
    template <class T>
    Result<void> store(T& place, const T& value);
    using Write = Result<void> (PoolMapping::*)(uint64_t, Bytes);
    Result<void> write(Write how, const void* place, Bytes value);
};

Pool::Impl::~Impl() {
    (void)close();
}

// The process number tells where the word cannot: after a bare clone without wipe-on-fork.
bool Pool::Impl::is_owner() const {
    return alive_word().load(std::memory_order_relaxed) == life && owner == ::getpid();
}

// An emulated pool promises nothing about its pages. An open that has failed has no Growth yet.
bool Pool::Impl::is_durable_in_pages() const {
    return !read_only && growth && medium.domain == Domain::page && !file_lock->is_mandatory();
}

Result<void> Pool::Impl::sync_files() const {
    if (!is_durable_in_pages()) return {};
    return file_lock->file().sync().and_then(
        [this] { return mirror ? mirror->sync() : Result<void>(); });
}

// In a child after fork the pool belongs to the parent: libpmemobj would write to it.
Result<void> Pool::Impl::close() {
    if (!pool) return {};
    const bool is_watched = is_owner() && watch;
    const Result<void> sound =
        is_watched ? watch->check_content().and_then([this] { return sync_files(); })
                   : Result<void>{};
    Result<void> done =
        is_watched && sound ? check_content().and_then([this] { return check_path(); }) : sound;
    if (is_watched && is_epoch_open && done) done = advance_epoch(false);
    const bool is_clean =
        done && !has_failed_sync && is_durable_in_pages() && !file_lock->is_unsettled();
    const os::ForkBarrier barrier;
    const std::unique_ptr<PoolLock> released_last = std::move(file_lock);
    const std::unique_ptr<PoolMapping> mapping = std::move(pool);
    mirror.reset();
    watch.reset();
    growth.reset();
    if (!is_owner() || !sound || has_failed_change) {
        mapping->abandon(!is_owner());
        return done;
    }
    auto closed = mapping->close();
    if (closed && is_clean) closed = set_clean_mark(released_last->file());
    return done ? closed : done;
}

Result<void> Pool::Impl::check_content() const {
    if (has_failed_change)
        return fail(Errc::failed, "an earlier change of the tables of " + name +
                                      " could not be written: close the log and open it again");
    if (!watch) return {};
    return watch->check_content().and_then(
        [this] { return mirror ? mirror->check_content() : Result<void>{}; });
}

Result<void> Pool::Impl::check_path() const {
    if (!watch || read_only) return {};
    auto found = watch->check_path();
    if (!found && mirror)
        found.error().message = name + " was removed or replaced while it was open; its mirror " +
                                quoted(mirror->path()) +
                                " has the records: run cinnabar check --repair on that";
    return found && mirror ? mirror->check_path() : found;
}

// It takes two steps, because a crash may leave the two files one step apart.
Result<void> Pool::Impl::advance_epoch(bool is_open) {
    format::RegisterLine& line = catalogue().mirror_epoch;
    const uint32_t key = format::register_key(RegisterRole::mirror_epoch);
    for (const bool is_last : {false, true}) {
        const auto now =
            read_register(superblock.pool_id, key, line).value_or(format::RegisterValue{});
        const uint64_t next = next_epoch(now.value, is_open || !is_last);
        if (auto done = store(line.slot[1 - now.slot],
                              format::register_slot(superblock.pool_id, key, next));
            !done)
            return done;
    }
    is_epoch_open = is_open;
    return {};
}

void Pool::Impl::lay_out(const Probed& probed) {
    superblock = probed.superblock;
    notes = probed.notes;
    if (pool->had_unsafe_shutdown()) notes.push_back(name + " " + kUnsafeShutdown);
    if (auto note = pool->note_on_shutdowns()) notes.push_back(std::move(*note));
    file_bytes = probed.file_bytes;
    space = space_of(superblock, pool->base(), probed.catalogue_offset);
    if (!read_only) space.unmap_pages = os::unmap_pages;
    space.is_on_disk = probed.can_sync_fail;
    if (probed.can_sync_fail) space.read_ahead = os::read_ahead;
}

// From here on both copies verify. The mirror gets them when it begins to follow.
Result<void> Pool::Impl::replace_damaged_copy(const Probed& probed) {
    if (!probed.copy_a_damaged && !probed.copy_b_damaged) return {};
    return pool->store(probed.catalogue_offset + (probed.copy_a_damaged ? 0 : kCopyBOffset),
                       std::as_bytes(std::span(&superblock, 1)));
}

Result<void> Pool::Impl::writable() const {
    if (read_only)
        return fail(Errc::read_only, name + " was opened read-only; open it for writing");
    return has_failed_change ? check_content() : Result<void>();
}

// Makes `row` hold `value` with its checksum, whole or not at all. A free row is all zeros.
template <class Row>
Result<void> Pool::Impl::change(Row& row, Row value) {
    if (!format::same_bytes(value, Row{})) value.sum = row_sum(space.id, value);
    return write(&PoolMapping::change, &row, std::as_bytes(std::span(&value, 1)));
}

template <class Row, size_t kRows>
Result<uint32_t> Pool::Impl::free_row(const std::array<Row, kRows>& rows, const std::string& kind,
                                      std::string_view new_name) const {
    if (auto ok = writable().and_then([&] { return check_name(new_name); }); !ok)
        return fail(ok.error());
    if (find_named(rows, new_name))
        return fail(Errc::already_exists, name + " already has a " + kind + " '" +
                                              std::string(new_name) + "'; choose another name");
    if (const auto free = find_free(rows)) return *free;
    return fail(Errc::full, name + " has the maximum number of " + kind + "s, " +
                                std::to_string(kRows) + "; remove one");
}

Result<StreamRow*> Pool::Impl::find_stream(uint32_t stream) const {
    if (auto ok = writable(); !ok) return fail(ok.error());
    for (StreamRow& row : catalogue().streams)
        if (stream != 0 && row.stream == stream) return &row;
    return fail(Errc::not_found, name + " has no stream " + std::to_string(stream));
}

// `edit` gets a copy of the row.
Result<void> Pool::Impl::change_service(ServiceId service,
                                        const std::function<Result<void>(ServiceRow&)>& edit) {
    const std::lock_guard lock(tables);
    if (auto ok = writable(); !ok) return ok;
    const size_t index = service.value - size_t{1};
    if (index >= format::kServiceRows || !in_use(catalogue().services[index]))
        return fail(Errc::not_found, name + " has no service " + std::to_string(service.value));
    ServiceRow row = catalogue().services[index];
    return edit(row).and_then([&] { return change(catalogue().services[index], row); });
}

// A stream whose last service goes keeps that one's mark in its own row: what was released stays
// released. The row is read only where there is no service, so a crash between the two changes is
// harmless.
Result<void> Pool::Impl::keep_mark_of_last(const ServiceRow& last) {
    for (const ServiceRow& row : catalogue().services)
        if (row.stream == last.stream && row.service != last.service) return {};
    const auto mark = mark_of(space, last.service - 1U);
    CNB_CHECK(mark.has_value(), {"service", last.service});
    return find_stream(last.stream).and_then([&](StreamRow* row) {
        StreamRow kept = *row;
        kept.kept_from = *mark;
        return change(*row, kept);
    });
}

template <class T>
Result<void> Pool::Impl::store(T& place, const T& value) {
    return write(&PoolMapping::store, &place, std::as_bytes(std::span(&value, 1)));
}

Result<void> Pool::Impl::write(Write how, const void* place, Bytes value) {
    const uint64_t offset = space.offset_of(place);
    auto done = std::invoke(how, *pool, offset, value);
    if (done) return mirror ? mirror->write(offset, value) : done;
    has_failed_change = true;
    done.error().message += "; close the log, and open it again when the device works";
    return done;
}

Result<void> check_catalogue_readable(const Space& space, const std::string& pool_name) {
    const auto lost = os::find_unreadable(reinterpret_cast<const std::byte*>(space.catalogue),
                                          sizeof(format::Catalogue));
    if (lost.empty()) return {};
    const ByteRange range{space.offset_of(lost.front().data()), lost.front().size()};
    return fail({Errc::corrupt,
                 pool_name + " is corrupt: its catalogue cannot be read " + bytes_text(range) +
                     "; restore it from a backup",
                 {},
                 range});
}

// --- open and close -----------------------------------------------------------------------------

Pool::Pool(std::unique_ptr<Impl> impl) : impl_(std::move(impl)) {}
Pool::Pool(Pool&&) noexcept = default;
Pool& Pool::operator=(Pool&&) noexcept = default;
Pool::~Pool() = default;

// After an error nothing is locked or mapped.
Result<Probed> Pool::Impl::lock_and_map(const std::filesystem::path& named,
                                        const OpenOptions& options,
                                        std::chrono::steady_clock::time_point deadline) {
    auto acquired = PoolLock::acquire(path, PoolLock::Access::write, deadline, !read_only);
    if (!acquired) return fail(explain_lock_failure(std::move(acquired.error()), path));
    // Without the clean mark, a write-back may have failed. A foreign file is left alone.
    const os::File file = (*acquired)->file();
    const bool is_unclean = !read_only && options.emulate == Emulate::no && !has_clean_mark(file);
    const bool reloads =
        is_unclean && (has_layout_name(file).value_or(false) || Pairing::find(named));
    if (reloads)
        if (auto done = (*acquired)->reload(); !done) return fail(std::move(done.error()));
    std::unique_ptr<Mirror> locked;
    if (!read_only && options.mirror_scope) {
        auto opened = Mirror::open(named, **acquired, *options.mirror_scope, reloads, deadline);
        if (!opened) return fail(std::move(opened.error()));
        locked = std::move(*opened);
    }
    // A read that has failed must not make the open skip the reload or the mirror.
    const bool lacks_mirror =
        !read_only && options.mirror_scope && !locked && Member::read(file).has_partner();
    if ((is_unclean && !reloads) || lacks_mirror)
        return probe(path, file.descriptor()).and_then([&](const Probed&) -> Result<Probed> {
            return fail(Errc::io, "cannot examine " + name + "; check its device, and try again");
        });
    auto probed = probe_and_map(*acquired, options);
    if (!probed && locked)
        probed = locked->restore_pool(probed.error()).and_then([&] {
            return probe_and_map(*acquired, options);
        });
    if (probed) mirror = std::move(locked);
    return probed;
}

// It takes the lock if it succeeds.
Result<Probed> Pool::Impl::probe_and_map(std::unique_ptr<PoolLock>& lock,
                                         const OpenOptions& options) {
    const os::File file = lock->file();
    auto probed = probe(path, file.descriptor(), Lanes::left_to_caller);
    if (!probed) return probed;
    // An interrupted growth is taken back, or completed if it has gone too far for that.
    auto done = probed->is_longer && !read_only ? file.resize(probed->file_bytes) : Result<void>();
    if (done && !read_only && has_grown(*probed) && check_tested_layout(file))
        done = extend_heap(file, whole_pages_of(probed->file_bytes));
    if (done && !probed->is_dax_device)
        done = read_only ? check_space_to_read(file, probed->file_bytes)
                         : allocate_blocks(file, probed->file_bytes, options.emulate);
    if (!done) return fail(std::move(done.error()));

    const os::ForkBarrier barrier;
    auto opened = PoolMapping::open(*lock, *probed, options);
    if (!opened) return fail(std::move(opened.error()));
    pool = std::move(*opened);
    file_lock = std::move(lock);
    return probed;
}

Result<Pool> Pool::open(const std::filesystem::path& named, const OpenOptions& options) {
    auto impl = std::make_unique<Impl>();
    const bool uses_mirror = !options.read_only && options.mirror_scope;
    const std::filesystem::path path = uses_mirror ? Pairing::pool_of(named) : named;
    impl->path = path;
    impl->name = quoted(path);
    impl->read_only = options.read_only;
    const auto deadline = deadline_after(options.lock_timeout);
    auto probed = impl->lock_and_map(named, options, deadline);
    // A program that knows only the flock can take it during the handover to libpmemobj.
    while (!probed && probed.error().code == Errc::locked &&
           std::chrono::steady_clock::now() < deadline) {
        std::this_thread::sleep_for(kLockPoll);
        probed = impl->lock_and_map(named, options, deadline);
    }
    if (!probed) return fail(probed.error());

    impl->watch.emplace(impl->file_lock->file(), probed->file_bytes);
    if (!impl->file_lock->is_mandatory())
        if (auto watched = impl->watch->check_armed(); !watched) return fail(watched.error());
    if (probed->is_longer && options.read_only)
        impl->watch->expect_size(probed->file_bytes, UINT64_MAX);
    impl->lay_out(*probed);
    if (auto done = check_catalogue_readable(impl->space, impl->name); !done)
        return fail(done.error());
    const Catalogue& catalogue = impl->catalogue();
    if (!impl->file_lock->is_at(path) ||
        (impl->superblock != catalogue.superblock_a && impl->superblock != catalogue.superblock_b))
        return fail(Errc::io, impl->name + " was replaced while it was being opened; try again");
    // A read-only open takes damage as it is: whoever reads reports it.
    if (!options.read_only) {
        if (probed->domain == Domain::page && options.emulate == Emulate::no &&
            impl->pool->is_in_place() && medium::libpmem_pretends(impl->space.base))
            return fail(Errc::invalid_argument,
                        impl->name +
                            " is not on persistent memory, but PMEM_IS_PMEM_FORCE makes libpmemobj "
                            "assume so: a new stream would not be durable; unset the variable, or "
                            "open the pool in emulated mode");
        if (auto done = impl->replace_damaged_copy(*probed); !done) return fail(done.error());
        if (impl->mirror)
            if (auto done = impl->mirror->follow(*probed, impl->space); !done)
                return fail(done.error());
        if (auto done = check_tables(impl->space, impl->name); !done) return fail(done.error());
    }
    Probed slower = *probed;
    if (impl->mirror) {
        slower.domain = std::max(slower.domain, impl->mirror->probed().domain);
        slower.may_be_volatile &= impl->mirror->probed().may_be_volatile;
    }
    impl->medium = medium_of(slower, options.emulate, options.modelled);
    Pool pool(std::move(impl));
    pool.impl_->growth.emplace(pool.file_for_io(), pool.impl_->pool->mapped_file(), probed->domain,
                               Bytes(pool.space().base, probed->file_bytes));
    return pool;
}

Result<void> Pool::keep_medium() {
    const std::lock_guard lock(impl_->tables);
    if (auto done = impl_->writable(); !done) return done;
    if (impl_->mirror)
        if (auto done = impl_->advance_epoch(true); !done) return done;
    format::MediumRow row;
    row.domain = static_cast<uint32_t>(medium().domain);
    row.emulated = medium().emulated ? 1 : 0;
    row.modelled_fence_ns = medium().modelled.fence_ns;
    row.modelled_line_ns = medium().modelled.line_ns;
    row.sum = row_sum(id(), row);
    format::MediumRow& place = impl_->catalogue().medium;
    return format::same_bytes(row, place) ? Result<void>() : impl_->change(place, row);
}

Result<uint64_t> Pool::check_growth(uint64_t pool_bytes) const {
    auto bytes = impl_->growth->check(file_bytes(), pool_bytes);
    return bytes && impl_->mirror ? impl_->mirror->check_growth(file_bytes(), pool_bytes) : bytes;
}

Result<Grown> Pool::grow(const Space& present, uint64_t bytes) {
    Mirror* const mirror = impl_->mirror.get();
    if (mirror != nullptr)
        if (auto done = mirror->resize(file_bytes(), bytes); !done)
            return fail(std::move(done.error()));
    impl_->watch->expect_size(file_bytes(), bytes);
    if (auto done = impl_->growth->lengthen(file_bytes(), bytes); !done) {
        // If this fails too, the next open for writing does it.
        if (mirror != nullptr) (void)mirror->resize(bytes, file_bytes());
        return fail(std::move(done.error()));
    }
    impl_->file_bytes = bytes;
    impl_->watch->expect_size(bytes, bytes);
    auto grown = impl_->growth->add_segments(present, bytes);
    if (!grown || mirror == nullptr) return grown;
    return mirror->add_segments(*grown).map([&] { return *grown; });
}

void Pool::settle(const std::byte* from, uint64_t length) const {
    impl_->file_lock->settle({space().offset_of(from), length});
}

void Pool::admit_readers() {
    impl_->file_lock->admit_readers();
}

void Pool::note_failed_sync() {
    impl_->has_failed_sync = true;
}

Result<void> Pool::close() {
    return impl_ ? impl_->close() : Result<void>{};
}

const Space& Pool::space() const {
    return impl_->space;
}
const MediumInfo& Pool::medium() const {
    return impl_->medium;
}
const format::Superblock& Pool::superblock() const {
    return impl_->superblock;
}
uint64_t Pool::file_bytes() const {
    return impl_->file_bytes;
}
os::File Pool::file() const {
    return impl_->file_lock->file();
}
int Pool::descriptor() const {
    return impl_->file_lock && !impl_->file_lock->is_mandatory() ? file().descriptor() : -1;
}
os::File Pool::file_for_io() const {
    return {descriptor(), impl_->path, file().syncs()};
}
const Mirror* Pool::mirror() const {
    return impl_->mirror.get();
}
const std::vector<std::string>& Pool::notes() const {
    return impl_->notes;
}

Result<void> Pool::check_content() const {
    return impl_->check_content();
}
Result<void> Pool::check_path() const {
    return impl_->check_path();
}
Result<void> Pool::check_not_lost() const {
    const auto intact = check_content();
    return !intact && intact.error().code == Errc::replaced ? intact : check_path();
}
bool Pool::had_unsafe_shutdown() const {
    return impl_->pool->had_unsafe_shutdown();
}

// --- tables -------------------------------------------------------------------------------------

Result<uint32_t> Pool::add_stream(std::string_view name, bool shared, bool reserve) {
    const std::lock_guard lock(impl_->tables);
    Catalogue& catalogue = impl_->catalogue();
    const auto free = check_no_owner(space(), "add a stream").and_then([&] {
        return impl_->free_row(catalogue.streams, "stream", name);
    });
    if (!free) return fail(free.error());
    const uint32_t key = format::register_key(RegisterRole::last_stream);
    const auto last = read_register(id(), key, catalogue.last_stream);
    CNB_CHECK(last.has_value());
    if (last->value >= UINT32_MAX)
        return fail(Errc::full, impl_->name + " has run out of stream numbers; copy the pool");
    const StreamInfo added{static_cast<uint32_t>(last->value) + 1, std::string(name), shared,
                           reserve};
    // The new number goes to the other slot, so that a torn write costs nothing.
    return impl_
        ->store(catalogue.last_stream.slot[1 - last->slot],
                format::register_slot(id(), key, added.stream))
        .and_then([&] { return impl_->change(catalogue.streams[*free], added.entry()); })
        .map([&] { return added.stream; });
}

Result<void> Pool::remove_stream(uint32_t stream) {
    const std::lock_guard lock(impl_->tables);
    const auto place = impl_->find_stream(stream);
    if (!place) return fail(place.error());
    std::string services;
    for (const ServiceRow& row : impl_->catalogue().services)
        if (row.stream == stream) services += (services.empty() ? "'" : ", '") + name_in(row) + "'";
    if (services.empty()) return impl_->change(**place, StreamRow{});
    return fail(Errc::pinned, "stream '" + name_in(**place) +
                                  "' still has services; remove them first: " + services);
}

Result<ServiceId> Pool::add_service(uint32_t stream, std::string_view name, uint64_t mark) {
    const std::lock_guard lock(impl_->tables);
    Catalogue& catalogue = impl_->catalogue();
    if (auto ok = check_no_owner(space(), "add a service"); !ok) return fail(std::move(ok.error()));
    const auto free = impl_->find_stream(stream).and_then(
        [&](auto*) { return impl_->free_row(catalogue.services, "service", name); });
    if (!free) return fail(free.error());
    ServiceRow row;
    row.stream = stream;
    row.service = static_cast<uint16_t>(*free + 1);
    put_name(row, name);
    // The row's last service may have left greater marks, so the line starts anew. It is not read
    // before the row is in use.
    return impl_->store(catalogue.marks[*free], new_register(id(), RegisterRole::mark, mark, *free))
        .and_then([&] { return impl_->change(catalogue.services[*free], row); })
        .map([&] { return ServiceId{row.service}; });
}

Result<void> Pool::remove_service(ServiceId service) {
    return impl_->change_service(service, [&](ServiceRow& row) -> Result<void> {
        if (row.lives == 0) return impl_->keep_mark_of_last(std::exchange(row, {}));
        return fail(Errc::pinned,
                    "service '" + name_in(row) + "' has used " + std::to_string(row.lives) +
                        " incarnation numbers; removing it would allow them to be reused");
    });
}

Result<uint32_t> Pool::new_life(ServiceId service, bool claims_pool) {
    uint32_t incarnation = 0;
    const auto done = impl_->change_service(service, [&](ServiceRow& row) -> Result<void> {
        if (row.lives == UINT32_MAX)
            return fail(Errc::full,
                        "service '" + name_in(row) + "' has run out of incarnation numbers");
        incarnation = ++row.lives;
        if (claims_pool) row.flags |= format::kServiceOwnsPool;
        if (superblock().copied_from != format::PoolId{})
            std::copy_n(id().begin(), row.begun_in.size(), row.begun_in.begin());
        return {};
    });
    return done.map([&] { return incarnation; });
}

Result<void> Pool::skip_lives(ServiceId service, uint32_t last) {
    return impl_->change_service(service, [&](ServiceRow& row) -> Result<void> {
        if (last <= row.lives)
            return fail(Errc::invalid_argument,
                        "service '" + name_in(row) + "' has already reached incarnation " +
                            std::to_string(row.lives) + ": skip to a number greater than " +
                            std::to_string(last));
        row.lives = row.restored = last;
        return {};
    });
}

uint32_t Pool::last_life_in_original(ServiceId service) const {
    const std::lock_guard lock(impl_->tables);
    const size_t index = service.value - size_t{1};
    if (index >= format::kServiceRows) return 0;
    const ServiceRow& row = impl_->catalogue().services[index];
    if (owns_pool(row) && row.restored == row.lives) return row.lives;
    if (superblock().copied_from == format::PoolId{}) return 0;
    return std::equal(row.begun_in.begin(), row.begun_in.end(), id().begin()) ? 0 : row.lives;
}

void Pool::hold_tables(const std::function<void()>& look) const {
    const std::lock_guard lock(impl_->tables);
    look();
}

std::vector<StreamInfo> Pool::streams() const {
    const std::lock_guard lock(impl_->tables);
    return streams_in(impl_->space);
}

std::vector<ServiceInfo> Pool::services() const {
    const std::lock_guard lock(impl_->tables);
    return services_in(impl_->space);
}

}  // namespace cinnabar::pool
