#include "wal_pool.hpp"

#include <algorithm>
#include <cstring>

namespace cinnabar::rocks {

namespace {

constexpr std::string_view kOwnerStream = "rocksdb-owner", kWalStream = "rocksdb-wal";

constexpr uint64_t kNameId = 0;

struct OwnerHead {
    uint64_t pool_id;
    std::array<uint64_t, 2> tokens;
};

// Copies the start of a record to `head`, and returns the rest.
template <class Head>
std::string_view split(const Record& record, Head& head) {
    if (record.payload.size() < sizeof head || record.kind != 0)
        throw_error(Errc::corrupt, "the pool's record at LSN " + std::to_string(record.lsn.value) +
                                       " was not written by this release of the RocksDB plugin");
    std::memcpy(&head, record.payload.data(), sizeof head);
    return {reinterpret_cast<const char*>(record.payload.data()) + sizeof head,
            record.payload.size() - sizeof head};
}

template <class Head>
Result<Lsn> append_joined(Stream& stream, const Head& head, std::string_view rest,
                          const AppendOptions& options = {.durability = Durability::lazy}) {
    const Bytes pieces[] = {std::as_bytes(std::span(&head, 1)), std::as_bytes(std::span(rest))};
    return stream.append(pieces, options);
}

Log open_log(const PoolOptions& options, WalPool::Access access) {
    OpenOptions open;
    open.read_only = access != WalPool::Access::write;
    open.emulate = options.emulate;
    Log log = value_of(Log::open(options.path, open));
    for (const StreamInfo& stream : log.streams())
        if (stream.name != kOwnerStream && stream.name != kWalStream)
            throw_error(Errc::invalid_argument, "the pool " + quoted(options.path) +
                                                    " belongs to another program: name a new file");
    if (access == WalPool::Access::salvage && log.report().has_writer)
        throw_error(Errc::locked,
                    "the pool " + quoted(options.path) + " is in use: close its database");
    return log;
}

}  // namespace

WalPool::WalPool(const PoolOptions& options, Access access)
    : path_(options.path),
      access_(access),
      log_(open_log(options, access)),
      owners_(open_stream(kOwnerStream, Reserve::yes)),
      wals_(open_stream(kWalStream, Reserve::no)) {
    const Result<void> scanned = caught_any([&] {
        scan();
        if (!log_.report().clean())
            throw_error(Errc::corrupt, "the pool " + quoted(path_) + " is corrupt");
    });
    if (scanned) return;
    corruption_ = scanned.error();
    if (access != Access::salvage ||
        (corruption_->code != Errc::corrupt && corruption_->code != Errc::gap))
        throw Error(*corruption_);
}

Stream WalPool::open_stream(std::string_view name, Reserve reserve) {
    auto stream = log_.stream(name);
    if (access_ != Access::write) return value_of(std::move(stream));
    Stream opened = stream ? *stream : value_of(log_.add_stream(name, Writers::many, reserve));
    if (service_of(opened).value == 0) value_of(log_.add_service(name, name));
    return opened;
}

ServiceId WalPool::service_of(const Stream& stream) const {
    for (const ServiceInfo& service : log_.services())
        if (service.name == stream.name()) return service.service;
    return {};
}

// --- The owner ----------------------------------------------------------------------------------

Owner WalPool::last_owner() const {
    Owner owner;
    Reader reader = value_of(owners_.read());
    while (const auto record = value_of(reader.next())) {
        OwnerHead head = {};
        std::string_view paths = split(*record, head);
        owner = {head.pool_id, head.tokens};
        for (Path* path : {&owner.pool, &owner.database, &owner.wal_folder}) {
            *path = paths.substr(0, paths.find('\0'));
            paths.remove_prefix(std::min(paths.size(), path->native().size() + 1));
        }
    }
    return owner;
}

Owner WalPool::checked_owner(const Path& database, uint64_t token) const {
    Owner owner = last_owner();
    if (owner.accepts(token)) return owner;
    const std::string pool = "the pool " + quoted(path_);
    const std::string salvage = "has lost its file CURRENT, run cinnabar export-rocksdb " +
                                quoted(path_) + " " + quoted(database) +
                                " --salvage, and then repair it";
    if (token == kNoToken && is_same(owner.database, database))
        throw_error(
            Errc::invalid_argument,
            pool + " belongs to another database, which was in this same directory: if that " +
                salvage +
                "; if it was repaired without the plugin, copy lost/*.log back, and repair it "
                "with the plugin; if it was deleted or replaced, delete the pool, and with it "
                "the unflushed writes");
    if (token == kNoToken)
        throw_error(Errc::invalid_argument, pool + " belongs to another database, which was at " +
                                                quoted(owner.database) +
                                                ": name a new pool; but if that database has moved "
                                                "here and " +
                                                salvage);
    throw_error(
        Errc::invalid_argument,
        pool + " belongs to another database than " + quoted(database) +
            ", or to an older or newer copy of it: use the pool that its file CURRENT names, "
            "from the same moment; if there is none, repair the database with the plugin, which "
            "loses the unflushed writes that this pool lacks");
}

void WalPool::set_owner(const Owner& owner) {
    const ServiceId service = service_of(owners_);
    const std::string paths = owner.pool.native() + '\0' + owner.database.native() + '\0' +
                              owner.wal_folder.native() + '\0';
    const Lsn lsn = value_of(append_joined(owners_, OwnerHead{owner.pool_id, owner.tokens}, paths,
                                           {.service = service, .checkpoint = true}));
    value_of(log_.release(service, lsn));
}

// --- Reading ------------------------------------------------------------------------------------

// A read-only pool repeats this to follow the writer, which may release the log meanwhile.
void WalPool::scan() {
    for (;;) {
        Result<void> done = caught_any([&] {
            const Lsn oldest = wals_.low_water();
            std::erase_if(files_, [&](const auto& file) { return file.second.created < oldest; });
            Reader reader = value_of(wals_.read(std::max(scanned_, oldest), Frontier::published));
            while (const auto record = value_of(reader.next())) {
                uint64_t id = 0;
                const size_t bytes = split(*record, id).size();
                if (id == kNameId) read_name(split(*record, id));
                if (bytes == 0) files_[id] = {record->lsn};
                if (const auto file = files_.find(id); file != files_.end())
                    file->second.bytes += bytes;
                scanned_ = reader.position();
            }
        });
        if (done || done.error().code != Errc::below_low_water) return value_of(std::move(done));
    }
}

void WalPool::read_name(std::string_view record) {
    const auto file = files_.find(std::strtoull(std::string(record).c_str(), nullptr, 10));
    const Path name = Path(record.substr(record.find(' ') + 1)).filename();
    if (file != files_.end() && is_wal_name(name)) file->second.name = name;
}

std::vector<std::pair<std::string, Placeholder>> WalPool::written_files(uint64_t pool_id) {
    std::vector<std::pair<std::string, Placeholder>> written;
    std::lock_guard lock(mutex_);
    for (const auto& [id, file] : files_)
        if (file.bytes > 0)
            written.emplace_back(file.name, Placeholder{pool_id, id, file.created, file.created});
    std::ranges::sort(written, {}, [](const auto& file) { return file.second.created; });
    return written;
}

bool WalPool::has_file_after(const Placeholder& wal) {
    std::lock_guard lock(mutex_);
    return std::ranges::any_of(files_,
                               [&](const auto& file) { return file.second.created > wal.created; });
}

bool WalPool::has_writes() {
    std::lock_guard lock(mutex_);
    return std::ranges::any_of(files_, [](const auto& file) { return file.second.bytes > 0; });
}

bool WalPool::has_writes_of(const Path& folder) {
    if (!std::filesystem::exists(folder)) return false;
    std::lock_guard lock(mutex_);
    for (const auto& [path, wal] : Placeholder::all_in(folder))
        if (files_.contains(wal.id) && files_[wal.id].bytes > 0) return true;
    return false;
}

bool WalPool::is_older_than(const Path& folder, uint64_t pool_id) {
    if (corruption_) return false;  // Its true end is unknown.
    std::lock_guard lock(mutex_);
    return std::ranges::any_of(Placeholder::all_in(folder), [&](const auto& file) {
        const Placeholder& wal = file.second;
        return wal.pool_id == pool_id && !files_.contains(wal.id) &&
               wal.durable > wals_.published();
    });
}

uint64_t WalPool::size_of(const Placeholder& wal) {
    std::lock_guard lock(mutex_);
    if (access_ == Access::read) scan();
    if (const auto file = files_.find(wal.id); file != files_.end()) return file->second.bytes;
    // A reader may find no owner record: it can be corrupt, or the writer may be replacing it.
    uint64_t pool_id = 0;
    (void)caught_any([&] { pool_id = last_owner().pool_id; });
    if (wal.pool_id != pool_id && (pool_id != 0 || access_ == Access::write))
        throw_error(Errc::invalid_argument, "a WAL file belongs to another pool than " +
                                                quoted(path_) +
                                                ": check the paths of the pool and of wal_dir, or "
                                                "repair the database to go on without that file");
    if (wal.created < wals_.low_water())
        throw_error(Errc::below_low_water,
                    "the WAL file has been deleted from the pool " + quoted(path_) +
                        "; if the database is a copy, it is older than the pool: "
                        "repair it to go on without that file");
    if (wal.durable > wals_.published() && !corruption_)
        throw_error(
            Errc::invalid_argument,
            "the pool " + quoted(path_) +
                " is older than its database: restore both from one backup, or repair the "
                "database with the plugin, which loses the unflushed writes that this pool lacks");
    return 0;  // None of it was durable.
}

std::string WalPool::read(WalCursor& cursor) {
    constexpr uint64_t kPieceBytes = 64 << 10;
    const uint64_t size = size_of(cursor.wal);
    if (size < cursor.offset) throw_error(Errc::below_low_water, "the WAL file has been deleted");
    const uint64_t wanted = std::min(size - cursor.offset, kPieceBytes);
    std::string piece;
    if (wanted == 0) return piece;
    piece.reserve(wanted + wanted / 4);
    Reader reader = value_of(wals_.read(cursor.next, Frontier::published));
    while (piece.size() < wanted) {
        uint64_t id = 0;
        const std::string_view bytes = split(value_of(reader.next()).value(), id);
        if (id == cursor.wal.id) piece += bytes;
    }
    cursor.offset += piece.size();
    cursor.next = reader.position();
    return piece;
}

// --- Writing ------------------------------------------------------------------------------------

std::optional<Placeholder> WalPool::create(uint64_t pool_id, const Path& file) {
    if (log_.segments_free() <= log_.segments_kept_back()) return {};
    const uint64_t id = draw_number();
    std::lock_guard lock(mutex_);
    Result<Lsn> lsn = append_joined(wals_, id, {}).and_then([&](Lsn first) {
        return append_joined(wals_, kNameId, std::to_string(id) + ' ' + file.filename().native())
            .map([&](Lsn) { return first; });
    });
    if (!lsn && lsn.error().code == Errc::full) return {};
    const Lsn created = files_.emplace(id, Wal{value_of(std::move(lsn))}).first->second.created;
    return Placeholder{pool_id, id, created, wals_.durable()};
}

Lsn WalPool::append(uint64_t id, std::string_view bytes) {
    std::lock_guard lock(mutex_);
    Result<Lsn> lsn = append_joined(wals_, id, bytes);
    if (!lsn && lsn.error().code == Errc::full)
        throw_error(Errc::full,
                    "the pool " + quoted(path_) + " is full at " + size_text(log_.pool_bytes()) +
                        (log_.pool_bytes() < log_.max_pool_bytes() ? ", and cannot grow enough"
                                                                   : ", its maximum size") +
                        ": reopen the database, and lower max_total_wal_size or run cinnabar grow");
    if (const auto file = files_.find(id); lsn && file != files_.end())
        file->second.bytes += bytes.size();
    return value_of(std::move(lsn));
}

void WalPool::release(const std::function<bool(uint64_t id)>& is_deleted) {
    std::lock_guard one_at_a_time(release_mutex_);
    std::unique_lock lock(mutex_);
    Lsn to = wals_.published();
    for (const auto& [id, file] : files_)
        if (!is_deleted(id)) to = std::min(to, file.created);
    lock.unlock();
    if (to > wals_.durable()) force(Lsn{to.value - 1});
    if (to > wals_.low_water()) value_of(log_.release(service_of(wals_), to));
    lock.lock();
    std::erase_if(files_, [&](const auto& file) { return is_deleted(file.first); });
}

}  // namespace cinnabar::rocks
