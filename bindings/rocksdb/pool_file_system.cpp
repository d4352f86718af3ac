#include "pool_file_system.hpp"

#include <algorithm>
#include <utility>

#include "database.hpp"
#include "lock_folder.hpp"
#include "refused_folders.hpp"
#include "wal_files.hpp"
#include "wal_source.hpp"

namespace cinnabar::rocks {

namespace {

using rocksdb::FileOptions;
using File = const std::string&;
using Io = const IOOptions&;
using Debug = IODebugContext*;
using Writable = std::unique_ptr<rocksdb::FSWritableFile>;

std::optional<CurrentFile> marked_current(const Path& file) {
    if (file.filename() != "CURRENT") return {};
    const CurrentFile current = CurrentFile::read(file);
    return current.token == kNoToken ? std::nullopt : std::optional(current);
}

// A writable database is known by the lock that RocksDB takes on it. Without one, the pool is
// opened read-only when it is needed.
class PoolFileSystem final : public rocksdb::FileSystemWrapper {
  public:
    explicit PoolFileSystem(PoolOptions options)
        : FileSystemWrapper(Default()), settings_(std::move(options)) {}

    const char* Name() const override { return "CinnabarFileSystem"; }

    // --- The database ---

    IOStatus LockFile(File name, Io io, rocksdb::FileLock** lock, Debug debug) override {
        if (Path(name).filename() != "LOCK") return target()->LockFile(name, io, lock, debug);
        const Path folder = folder_of(name);
        IOStatus status =
            guarded([&] { return target()->LockFile(lock_file_of(folder), io, lock, debug); });
        if (!status.ok()) return status;
        if (const auto opened = caught_any([&] { open_database(folder, *lock); }); !opened)
            refused_.add({*lock, folder, opened.error()});
        return status;
    }

    IOStatus UnlockFile(rocksdb::FileLock* lock, Io io, Debug debug) override {
        (void)caught_any([&] { close_database(lock); });
        refused_.remove(lock);
        return target()->UnlockFile(lock, io, debug);
    }

    // RocksDB calls this before it creates a WAL. Checkpoints and backups use such names elsewhere.
    FileOptions OptimizeForLogWrite(const FileOptions& file,
                                    const rocksdb::DBOptions& options) const override {
        if (std::lock_guard guard(mutex_); database_ && wal_folder_.empty())
            wal_folder_ = options.wal_dir.empty() ? database_->folder() : Path(options.wal_dir);
        return target()->OptimizeForLogWrite(file, options);
    }

    // --- Writing and deleting ---

    IOStatus NewWritableFile(File name, const FileOptions& options, Writable* file,
                             Debug debug) override {
        return guarded([&] {
            // A repair that finds no MANIFEST begins here. An open reads CURRENT first.
            if (const auto refusal = refused_.find(name); refusal && !refusal->is_reported)
                if (const auto current = marked_current(refusal->folder / "CURRENT");
                    current && !current->names_manifest_in(refusal->folder))
                    begin_repair(*refusal);
            refused_.check(name);
            const auto open = database();
            if (!open || !is_live_wal(name))
                return target()->NewWritableFile(name, options, file, debug);
            if (IOStatus kept_out = keep_others_out(); !kept_out.ok()) return kept_out;
            const auto wal = open->create_wal(name);
            if (!wal) return target()->NewWritableFile(name, options, file, debug);
            *file = std::make_unique<WalWriter>(open->pool(), *wal, options);
            return IOStatus::OK();
        });
    }

    // The pool reuses its own space.
    IOStatus ReuseWritableFile(File name, File old, const FileOptions& options, Writable* file,
                               Debug debug) override {
        return guarded([&] {
            if (!is_live_wal(name))
                return target()->ReuseWritableFile(name, old, options, file, debug);
            const IOStatus deleted = DeleteFile(old, options.io_options, debug);
            return deleted.ok() ? NewWritableFile(name, options, file, debug) : deleted;
        });
    }

    IOStatus DeleteFile(File name, Io io, Debug debug) override {
        return guarded([&] {
            const auto refusal = refused_.find(name);
            if (refusal && refusal->is_reported) refused_.check(name);
            // DestroyDB ends with this, and a restore deletes all entries of the directory.
            if (Path(name).filename() == "LOCK" && has_lock_folder(folder_of(name))) {
                remove_lock_folder(folder_of(name));
                return IOStatus::OK();
            }
            const auto open = refusal ? nullptr : database();
            if (marked_current(name)) {
                if (!database()) free_pool_of(folder_of(name));
                if (open && is_same(open->folder(), folder_of(name))) open->disown();
            }
            const auto wal = Placeholder::read(name);
            IOStatus status = target()->DeleteFile(wal ? entry_of(name).native() : name, io, debug);
            if (status.ok() && wal && open) open->release_wal(name, *wal);
            return status;
        });
    }

    IOStatus RenameFile(File from, File to, Io io, Debug debug) override {
        return guarded([&] {
            // A repair begins by moving files there.
            const bool is_repair = folder_of(to).filename() == "lost";
            if (const auto refusal = refused_.find(from)) {
                if (to.ends_with(".trash")) return target()->RenameFile(from, to, io, debug);
                if (is_repair) begin_repair(*refusal);
                refused_.check(from);
            }
            if (is_repair && Path(from).filename().native().starts_with("MANIFEST-"))
                set_flushed_wals_aside(folder_of(from));
            // Some tools of RocksDB replace CURRENT without the database's lock.
            if (auto current = marked_current(to)) {
                current->original = CurrentFile::read(from).original;
                replace_file(from, from, current->text(std::filesystem::absolute(settings_.path)));
            } else if (to.ends_with("/CURRENT")) {
                sync_folder(folder_of(to));  // RocksDB has not synced the new manifest's name.
            }
            const auto wal = Placeholder::read(from);
            if (!wal) return target()->RenameFile(from, to, io, debug);
            const Path entry = entry_of(from);
            if (is_same(entry, entry_of(to))) return IOStatus::OK();
            if (is_repair && !caught_any([&] { pool()->size_of(*wal); })) {
                if (const auto open = database()) open->set_unlisted_wals_aside(folder_of(from));
                return target()->RenameFile(entry, to, io, debug);
            }
            if (to.ends_with(".trash"))  // SstFileManager deletes it later.
                replace_file(to, entry, "");
            else
                copy_out(*pool(), *wal, to);
            return DeleteFile(from, io, debug);
        });
    }

    // --- Reading ---

    IOStatus NewSequentialFile(File name, const FileOptions& options,
                               std::unique_ptr<rocksdb::FSSequentialFile>* file,
                               Debug debug) override {
        return guarded([&] {
            refused_.check(name);
            if (const auto current = marked_current(name)) {
                check_owner(name);
                if (!database()) {
                    auto deleted = deleted_placeholders(*pool(), settings_.path, folder_of(name));
                    std::lock_guard guard(mutex_);
                    deleted_ = std::move(deleted);
                }
                *file = std::make_unique<PieceReader>(
                    [text = current->original]() mutable { return std::exchange(text, {}); });
            } else if (const auto wal = placeholder_at(name)) {
                pool()->size_of(*wal);  // RocksDB would take a later error for the end of the log.
                WalSource source([this] { return pool(); }, *wal, name);
                if (!is_recovering()) source.read_ahead();
                *file = std::make_unique<PieceReader>(std::move(source));
            } else {
                return target()->NewSequentialFile(name, options, file, debug);
            }
            return IOStatus::OK();
        });
    }

    IOStatus GetFileSize(File name, Io io, uint64_t* size, Debug debug) override {
        return guarded([&] {
            if (const auto current = marked_current(name))
                *size = current->original.size();
            else if (const auto wal = placeholder_at(name))
                *size = pool()->size_of(*wal);
            else
                return target()->GetFileSize(name, io, size, debug);
            return IOStatus::OK();
        });
    }

    IOStatus FileExists(File name, Io io, Debug debug) override {
        return guarded([&] {
            return placeholder_at(name) ? IOStatus::OK() : target()->FileExists(name, io, debug);
        });
    }

    IOStatus GetFileModificationTime(File name, Io io, uint64_t* time, Debug debug) override {
        return guarded([&] {
            const Path entry = Placeholder::read(name) ? entry_of(name) : Path(name);
            return target()->GetFileModificationTime(entry, io, time, debug);
        });
    }

    IOStatus GetChildren(File folder, Io io, std::vector<std::string>* names,
                         Debug debug) override {
        return guarded([&] {
            IOStatus status = target()->GetChildren(folder, io, names, debug);
            for (std::string& name : *names)
                if (const Path file = wal_file_of(name);
                    file != name && Placeholder::read(folder / file))
                    name = file;
            std::lock_guard guard(mutex_);
            for (const auto& [file, wal] : deleted_)
                if (is_same(folder_of(file), folder) &&
                    std::ranges::count(*names, file.filename().native()) == 0)
                    names->push_back(file.filename());
            return status;
        });
    }

    IOStatus GetChildrenFileAttributes(File folder, Io io,
                                       std::vector<rocksdb::FileAttributes>* files,
                                       Debug debug) override {
        // NOLINTNEXTLINE(bugprone-parent-virtual-call): this version calls our GetFileSize.
        return FileSystem::GetChildrenFileAttributes(folder, io, files, debug);
    }

    // --- Calls that would act on the placeholder itself ---

    // A checkpoint then copies the file.
    IOStatus LinkFile(File from, File to, Io io, Debug debug) override {
        return unless_in_pool(from, "LinkFile",
                              [&] { return target()->LinkFile(from, to, io, debug); });
    }
    // Recovery tries this only to trim preallocated space.
    IOStatus ReopenWritableFile(File name, const FileOptions& options, Writable* file,
                                Debug debug) override {
        return unless_in_pool(name, "ReopenWritableFile", [&] {
            return target()->ReopenWritableFile(name, options, file, debug);
        });
    }
    IOStatus NewRandomAccessFile(File name, const FileOptions& options,
                                 std::unique_ptr<rocksdb::FSRandomAccessFile>* file,
                                 Debug debug) override {
        return unless_in_pool(name, "NewRandomAccessFile", [&] {
            return target()->NewRandomAccessFile(name, options, file, debug);
        });
    }
    IOStatus Truncate(File name, size_t size, Io io, Debug debug) override {
        return unless_in_pool(name, "Truncate",
                              [&] { return target()->Truncate(name, size, io, debug); });
    }

  private:
    void open_database(const Path& folder, const void* lock) {
        std::lock_guard guard(mutex_);
        if (database_)
            throw_error(Errc::locked,
                        "the pool " + quoted(settings_.path) + " is in use by the database " +
                            quoted(database_->folder()) + ": give each database its own");
        read_only_.reset();
        deleted_.clear();
        database_ = std::make_shared<Database>(settings_, folder);
        lock_ = lock;
        wal_folder_.clear();
        has_lock_folder_ = has_lock_folder(folder);
    }

    // Rule 4 of database.hpp. RocksDB must know the lock by its new path too, or it would grant
    // that lock again within this process.
    IOStatus keep_others_out() {
        std::lock_guard guard(mutex_);
        if (has_lock_folder_) return IOStatus::OK();
        create_lock_folder(database_->folder());
        has_lock_folder_ = true;
        return target()->LockFile(lock_file_of(database_->folder()), {}, &moved_lock_, nullptr);
    }

    // A repair or a failed first open may leave the database without a pool. If CURRENT is lost,
    // the pool may still have its writes.
    void close_database(const void* lock) {
        std::lock_guard guard(mutex_);
        if (!database_ || lock != lock_) return;
        (void)caught_any([&] {
            const auto closed = std::exchange(database_, nullptr);
            closed->close();
            if (CurrentFile::read(closed->folder() / "CURRENT").names_manifest_in(closed->folder()))
                remove_unneeded_lock_folder(closed->folder());
        });
        if (moved_lock_ != nullptr)
            target()
                ->UnlockFile(std::exchange(moved_lock_, nullptr), {}, nullptr)
                .PermitUncheckedError();
    }

    void begin_repair(RefusedFolders::Refusal refusal) {
        const auto begun = caught_any([&] {
            abandon_pool(settings_.path, refusal.folder, refusal.error, true);
            open_database(refusal.folder, refusal.lock);
        });
        if (begun) return refused_.remove(refusal.lock);
        refusal.error = begun.error();
        refused_.add(refusal);
    }

    // A repair ignores a failure to move the MANIFEST, so its later calls must be refused too.
    void set_flushed_wals_aside(const Path& folder) {
        const auto open = database();
        const auto done = caught_any([&] {
            if (open && is_same(open->folder(), folder)) open->set_flushed_wals_aside();
        });
        if (done) return;
        Error error = done.error();
        error.code = Errc::io;  // Another code could make the repair abandon the pool.
        std::lock_guard guard(mutex_);
        refused_.add({lock_, folder, error, true});
        throw Error(error);
    }

    // A restore takes no lock. Like DestroyDB, it must also work if the pool is lost or corrupt.
    void free_pool_of(const Path& folder) const {
        if (const auto freed = caught_any([&] { Database(settings_, folder).disown(); }); !freed)
            (void)caught_any([&] { abandon_pool(settings_.path, folder, freed.error(), false); });
    }

    std::optional<Placeholder> placeholder_at(const Path& name) const {
        if (auto wal = Placeholder::read(name)) return wal;
        std::lock_guard guard(mutex_);
        for (const auto& [file, wal] : deleted_)
            if (file.filename() == name.filename() && is_same(folder_of(file), folder_of(name)))
                return wal;
        return {};
    }

    bool is_recovering() const {
        std::lock_guard guard(mutex_);
        return database_ && wal_folder_.empty();
    }

    static IOStatus unless_in_pool(File name, const std::string& call,
                                   const std::function<IOStatus()>& pass) {
        bool is_in_pool = false;
        const auto read = caught_any([&] { is_in_pool = Placeholder::read(name).has_value(); });
        if (!read) return io_status_of(read.error());
        if (!is_in_pool) return pass();
        return IOStatus::NotSupported(call + " of a WAL file in a cinnabar pool", name);
    }

    // A writer in another process may change the token meanwhile.
    void check_owner(const Path& current) {
        if (!database()) check_pool_exists(settings_.path, folder_of(current));
        for (;;) {
            const uint64_t token = CurrentFile::read(current).token;
            const auto checked =
                caught_any([&] { pool()->checked_owner(folder_of(current), token); });
            if (checked) return;
            if (std::lock_guard guard(mutex_);
                checked.error().code == Errc::replaced && std::exchange(read_only_, nullptr))
                continue;
            if (checked.error().code != Errc::below_low_water &&
                CurrentFile::read(current).token == token)
                throw Error(checked.error());
        }
    }
    std::shared_ptr<Database> database() const {
        std::lock_guard guard(mutex_);
        return database_;
    }
    bool is_live_wal(const Path& file) const {
        std::lock_guard guard(mutex_);
        return is_wal_name(file) && is_same(folder_of(file), wal_folder_);
    }
    std::shared_ptr<WalPool> pool() {
        std::lock_guard guard(mutex_);
        if (database_) return database_->pool();
        if (!read_only_) read_only_ = std::make_shared<WalPool>(settings_, WalPool::Access::read);
        return read_only_;
    }

    const PoolOptions settings_;
    RefusedFolders refused_;
    mutable std::mutex mutex_;  // It guards the members below.
    std::shared_ptr<Database> database_;
    const void* lock_ = nullptr;
    bool has_lock_folder_ = false;
    rocksdb::FileLock* moved_lock_ = nullptr;  // The same lock, if this run has moved its file.
    mutable Path wal_folder_;
    std::shared_ptr<WalPool> read_only_;
    std::map<Path, Placeholder> deleted_;  // A read-only open cannot write them again.
};

}  // namespace

std::unique_ptr<rocksdb::FileSystem> new_pool_file_system(PoolOptions options) {
    return std::make_unique<PoolFileSystem>(std::move(options));
}

}  // namespace cinnabar::rocks
