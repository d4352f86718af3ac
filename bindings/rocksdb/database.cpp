#include "database.hpp"

#include <algorithm>
#include <set>
#include <utility>

#include "cinnabar/copy.hpp"
#include "lock_folder.hpp"
#include "manifest.hpp"

namespace cinnabar::rocks {

namespace {

namespace fs = std::filesystem;

bool has_wal_file(const Path& folder) {
    return std::any_of(fs::directory_iterator(folder), {},
                       [](const Path& entry) { return is_wal_name(wal_file_of(entry)); });
}

// With the wrong wal_dir, RocksDB would ignore the live files, and their space would be released.
void check_wal_folder(WalPool& pool, const Path& pool_path, const Owner& owner,
                      const Path& folder) {
    if (owner.accepts(kNoToken) || !pool.has_writes()) return;
    const bool is_elsewhere =
        !is_same(owner.wal_folder, folder) && pool.has_writes_of(owner.wal_folder);
    const bool is_copy = !is_same(owner.pool, pool_path) && pool.has_writes_of(folder);
    if (!has_wal_file(folder) || (is_elsewhere && !is_copy))
        throw_error(Errc::invalid_argument,
                    quoted(folder) + " lacks the database's live WAL files, which were in " +
                        quoted(owner.wal_folder) +
                        ": name their directory as wal_dir; if they were "
                        "deleted, run cinnabar export-rocksdb --salvage");
}

std::map<Path, uint64_t> replace_placeholders(WalPool& pool, const Path& folder) {
    std::map<Path, uint64_t> sizes;
    for (const auto& [file, wal] : Placeholder::all_in(folder))
        sizes[file] = copy_out(pool, wal, file);
    return sizes;
}

// A separate directory that a copy of the pool names belongs to the original.
std::optional<Path> wal_folder_of(const Owner& owner, const Path& pool, const Path& database) {
    if (owner.wal_folder == owner.database) return database;
    if (!is_same(owner.pool, pool) || !fs::exists(owner.wal_folder)) return {};
    return owner.wal_folder;
}

// The margin covers the numbers of files that have been deleted.
uint64_t unused_file_number(const Path& database) {
    uint64_t highest = 0;
    for (const Path& file : fs::directory_iterator(database))
        highest = std::max<uint64_t>(highest, std::strtoull(file.filename().c_str(), nullptr, 10));
    return highest + 1'000'000;
}

// The two need not exist.
bool is_same_path(const Path& one, const Path& other) {
    return !one.empty() && !other.empty() &&
           fs::weakly_canonical(fs::absolute(one)) == fs::weakly_canonical(fs::absolute(other));
}

void check_no_other_user(const Owner& owner, const Path& pool, const Path& folder,
                         const std::string& advice) {
    if (!is_same(owner.pool, pool) || is_same(owner.database, folder)) return;
    const uint64_t token = CurrentFile::read(owner.database / "CURRENT").token;
    if (token != kNoToken && owner.accepts(token))
        throw_error(Errc::invalid_argument, quoted(folder) + " is a copy of the database " +
                                                quoted(owner.database) +
                                                ", or has been given its pool: " + advice);
}

// A mistyped path must not cost the writes in the pool that CURRENT names.
void check_named_pool_is_useless(const CurrentFile& current, const Path& pool) {
    if (is_same_path(current.pool, pool) || !fs::exists(current.pool)) return;
    bool is_useful = true;
    (void)caught_any([&] {
        is_useful =
            WalPool({current.pool}, WalPool::Access::read).last_owner().accepts(current.token);
    });
    if (is_useful)
        throw_error(Errc::invalid_argument,
                    "the pool " + quoted(pool) +
                        " does not exist or does not fit: use the database's "
                        "pool " +
                        quoted(current.pool));
}

void set_aside(const Path& pool, const std::string& suffix) {
    Path name = pool.native() + suffix;
    for (int number = 2; fs::exists(name); ++number)
        name = pool.native() + suffix + std::to_string(number);
    fs::rename(pool, name);
    sync_folder(folder_of(pool));
}

// The copy is a precaution. If its failure left the placeholder, a repair would replay the file.
void move_to_lost(WalPool& pool, const Placeholder& wal, const Path& file) {
    (void)caught_any([&] {
        fs::create_directory(folder_of(file) / "lost");
        copy_out(pool, wal, folder_of(file) / "lost" / file.filename());
    });
    if (Placeholder::read(file)) fs::remove(entry_of(file));
}

// Without CURRENT no token proves whose pool it is, so only the operator can ask for this.
Exported export_without_current(const Path& pool, const Path& folder, Path wal_folder) {
    WalPool source({pool}, WalPool::Access::salvage);
    Owner owner = source.last_owner();
    if (!is_same(owner.database, folder) && !fs::exists(folder / "IDENTITY"))
        throw_error(
            Errc::not_found,
            quoted(folder) + " is not a RocksDB database: it has no file CURRENT or IDENTITY");
    check_no_other_user(owner, pool, folder, "use a copy of the pool");
    const os::Descriptor lock = lock_database(folder);
    if (owner.accepts(kNoToken)) {
        // An earlier export from this pool may have ended just before this step.
        if (is_same(owner.database, folder)) remove_unneeded_lock_folder(folder);
        return {};
    }
    if (is_same(wal_folder, folder))
        wal_folder = wal_folder_of(owner, pool, folder).value_or(folder);
    Exported exported{{}, source.corruption()};
    std::map<uint64_t, Path> placeholders;
    for (const auto& [file, wal] : Placeholder::all_in(wal_folder)) placeholders[wal.id] = file;
    uint64_t number = unused_file_number(folder);
    const bool is_older = source.is_older_than(wal_folder, owner.pool_id);
    const FlushedWals flushed(folder);
    for (const auto& [name, wal] : source.written_files(owner.pool_id)) {
        if (is_older && !placeholders.contains(wal.id)) continue;  // It was flushed since.
        Path file = wal_folder / name;
        if (flushed.contains(name)) {
            move_to_lost(source, wal, file);
            continue;
        }
        if (placeholders.contains(wal.id))
            file = placeholders[wal.id];
        else if (name.empty() || fs::exists(entry_of(file)))  // A repair can replay a write twice.
            file = wal_folder / (std::to_string(number++) + ".log");
        exported.sizes[file] = copy_out(source, wal, file);
    }
    owner.tokens = {kNoToken, kNoToken};
    if (!exported.corruption) WalPool({pool}, WalPool::Access::write).set_owner(owner);
    remove_unneeded_lock_folder(folder);
    return exported;
}

}  // namespace

void check_pool_exists(const Path& pool, const Path& folder) {
    const CurrentFile current = CurrentFile::read(folder / "CURRENT");
    const bool exists = fs::exists(pool);
    if (current.token == kNoToken || (exists && !fs::is_empty(pool))) return;
    throw_error(Errc::not_found,
                "the pool " + quoted(pool) + (exists ? " is empty: " : " does not exist: ") +
                    "this database's WAL was in " + quoted(current.pool) +
                    "; if that is lost, repair the database with the plugin, which "
                    "loses the writes since the last flush");
}

Database::Database(const PoolOptions& options, const Path& folder, bool invents_names)
    : pool_path_(fs::absolute(options.path)),
      folder_(fs::absolute(folder)),
      current_(folder_ / "CURRENT"),
      token_(CurrentFile::read(current_).token) {
    check_pool_exists(pool_path_, folder_);
    if (!fs::exists(pool_path_)) value_of(Log::create(pool_path_, options.create));
    pool_ = std::make_shared<WalPool>(options, WalPool::Access::write);
    owner_ = pool_->last_owner();
    // If CURRENT was lost, the placeholders prove whose pool it is. RepairDB then gets its writes.
    if (token_ == kNoToken && is_same(owner_.pool, pool_path_) &&
        is_same(owner_.database, folder_) && pool_->has_writes_of(owner_.wal_folder)) {
        // Otherwise RocksDB has run without the plugin, and has not seen these writes.
        if (!CurrentFile::read(current_).names_manifest_in(folder_)) set_flushed_wals_aside();
        disown();
    }
    pool_->checked_owner(folder_, token_);
    if (token_ == kNoToken) return;
    check_no_other_user(owner_, pool_path_, folder_, "open it with a copy of the pool");
    restore_placeholders(invents_names);
}

// A crash between a deletion and its release brings back an obsolete file, which RocksDB ignores.
void Database::restore_placeholders(bool invents_names) {
    const std::optional<Path> folder = wal_folder_of(owner_, pool_path_, folder_);
    // An older copy of the pool has files that were flushed since, and a repair would replay them.
    if (!folder || pool_->is_older_than(*folder, owner_.pool_id)) return;
    uint64_t number = invents_names && !has_wal_file(*folder) ? unused_file_number(folder_) : 0;
    for (const auto& [name, wal] : pool_->written_files(owner_.pool_id)) {
        if (name.empty() && number == 0) continue;
        const Path file = *folder / (name.empty() ? std::to_string(number++) + ".log" : name);
        if (const auto found = Placeholder::read(file)) {
            // The file of another pool differs in both numbers.
            if ((found->pool_id == wal.pool_id) == (found->id == wal.id)) continue;
        } else if (!fs::exists(file)) {
            restored_.push_back(file);  // A corrupt placeholder counts as missing.
        } else if (fs::file_size(file) > wal.text().size()) {
            continue;  // An export was interrupted.
        }
        wal.write(file, current_);
    }
}

void Database::remove_restored() {
    for (const Path& file : std::exchange(restored_, {})) fs::remove(entry_of(file));
}

// A killed process may have left changes of the directories that are not durable yet.
void Database::claim(const Path& wal_folder) {
    // The files were not deleted if they have moved to a new wal_dir.
    if (!restored_.empty() && !is_same(folder_of(restored_[0]), wal_folder)) remove_restored();
    restored_.clear();
    check_wal_folder(*pool_, pool_path_, owner_, wal_folder);
    std::set<uint64_t> live;
    for (const auto& [file, wal] : Placeholder::all_in(wal_folder)) {
        // The pool may have lost the first record of an empty file.
        if (pool_->size_of(wal) == 0) {
            copy_out(*pool_, wal, file);
        } else {
            hide_placeholder(file);
            live.insert(wal.id);
        }
    }
    for (const Path& folder : {folder_, wal_folder}) {
        sync_folder(folder);
        // RocksDB does not sync the name of a new directory.
        if (token_ == kNoToken) sync_name_of_folder(folder);
    }
    // The writes of a destroyed database go first: with a token, they would count as missing.
    pool_->release([&](uint64_t id) { return !live.contains(id); });
    owner_ = {owner_.pool_id != 0 ? owner_.pool_id : draw_number(), owner_.tokens, pool_path_,
              folder_, is_same(wal_folder, folder_) ? folder_ : fs::absolute(wal_folder)};
    set_token(draw_number());
    is_claimed_ = true;
}

// Rule 1.
void Database::set_token(uint64_t token) {
    owner_.tokens = {token_, token};
    pool_->set_owner(owner_);
    replace_file(current_, current_,
                 CurrentFile{CurrentFile::read(current_).original, token}.text(pool_path_));
    owner_.tokens[0] = token_ = token;
    pool_->set_owner(owner_);
}

std::optional<Placeholder> Database::create_wal(const Path& file) {
    std::unique_lock lock(mutex_);
    if (!is_claimed_) claim(folder_of(file));  // Rule 2.
    const std::optional<Placeholder> wal = pool_->create(owner_.pool_id, file);
    lock.unlock();
    if (!wal) return {};
    Result<void> written = caught_any([&] { wal->write(file, current_); });  // Rule 3.
    if (!written && !fs::exists(entry_of(file))) release_wal(file, *wal);
    value_of(std::move(written));
    return wal;
}

void Database::release_wal(const Path& file, const Placeholder& wal) {
    if (std::lock_guard lock(mutex_); is_claimed_ && !is_same(folder_of(file), owner_.wal_folder))
        return;
    sync_folder(folder_of(file));  // Rule 3.
    pool_->release([&](uint64_t id) { return id == wal.id; });
}

void Database::set_flushed_wals_aside() {
    std::unique_lock lock(mutex_);
    const std::optional<Path> folder = wal_folder_of(owner_, pool_path_, folder_);
    lock.unlock();
    if (!folder) return;
    const FlushedWals flushed(folder_);
    for (const auto& [file, wal] : Placeholder::all_in(*folder)) {
        if (!flushed.contains(file) || !caught_any([&, old = wal] { pool_->size_of(old); }))
            continue;
        move_to_lost(*pool_, wal, file);
        release_wal(file, wal);
    }
}

void Database::set_unlisted_wals_aside(const Path& wal_folder) {
    std::unique_lock lock(mutex_);
    const uint64_t pool_id = owner_.pool_id;
    lock.unlock();
    if (!pool_->is_older_than(wal_folder, pool_id)) return;
    for (const auto& [name, wal] : pool_->written_files(pool_id)) {
        const Path file = wal_folder / name;
        if (name.empty() || fs::exists(entry_of(file))) continue;
        move_to_lost(*pool_, wal, file);
        release_wal(file, wal);
    }
}

void Database::close() {
    std::lock_guard lock(mutex_);
    if (is_claimed_ && CurrentFile::read(current_).token == token_) set_token(draw_number());
}

void Database::disown() {
    std::lock_guard lock(mutex_);
    remove_restored();  // DestroyDB has listed the directory without them.
    if (const auto folder = wal_folder_of(owner_, pool_path_, folder_))
        replace_placeholders(*pool_, *folder);  // Rule 2.
    owner_.tokens = {token_, kNoToken};
    pool_->set_owner(owner_);
}

std::map<Path, uint64_t> Database::export_wals(const Path& wal_folder) {
    std::lock_guard lock(mutex_);
    claim(wal_folder);
    auto sizes = replace_placeholders(*pool_, wal_folder);  // Rule 2.
    set_token(kNoToken);
    pool_->release([](uint64_t) { return true; });
    return sizes;
}

uint64_t copy_out(WalPool& pool, const Placeholder& wal, const Path& to) {
    WalCursor cursor{wal};
    unhide_placeholder(to);
    replace_file(to, pool.ownership(), [&] { return pool.read(cursor); });
    return cursor.offset;
}

void remove_unneeded_lock_folder(const Path& folder) {
    if (CurrentFile::read(folder / "CURRENT").token == kNoToken &&
        Placeholder::all_in(folder).empty())
        remove_lock_folder(folder);
}

std::map<Path, Placeholder> deleted_placeholders(WalPool& pool, const Path& pool_path,
                                                 const Path& folder) {
    std::map<Path, Placeholder> deleted;
    if (pool.had_writer_at_open()) return deleted;
    const Owner owner = pool.last_owner();
    if (const auto wal_folder = wal_folder_of(owner, pool_path, folder))
        for (const auto& [name, wal] : pool.written_files(owner.pool_id))
            if (const Path file = *wal_folder / name;
                !name.empty() && !Placeholder::read(file) && read_head(file).value_or("").empty() &&
                caught_any([&, listed = wal] { pool.size_of(listed); }))
                deleted[file] = wal;
    return deleted;
}

Exported export_database(const Path& pool, const Path& folder, const Path& wal_folder,
                         bool salvage) {
    const Path path = folder / "CURRENT";
    const CurrentFile current = CurrentFile::read(path);
    if (salvage && current.token == kNoToken && !current.names_manifest_in(folder))
        return export_without_current(pool, folder, wal_folder);
    if (current.original.empty())
        throw_error(Errc::not_found,
                    quoted(folder) +
                        " is not a RocksDB database: it has no file CURRENT; if that "
                        "was lost, use --salvage, and then repair the database");
    check_pool_exists(pool, folder);
    const os::Descriptor lock = lock_database(folder);
    if (current.token == kNoToken && Placeholder::all_in(wal_folder).empty()) {
        sync_folder(folder);  // An earlier export may have failed in its last sync.
        remove_lock_folder(folder);
        return {};
    }
    if (!has_wal_file(wal_folder)) (void)caught_any([&] { Database({pool}, folder, salvage); });
    if (!has_wal_file(wal_folder) && !salvage)
        throw_error(Errc::not_found,
                    quoted(wal_folder) +
                        " has no WAL file: name the database's wal_dir with --wal-dir, "
                        "or use --salvage if the files were deleted");
    if (salvage) {
        if (WalPool damaged({pool}, WalPool::Access::salvage); damaged.corruption()) {
            // The record of the owner may be the corrupt one.
            if (!damaged.has_writes_of(wal_folder))
                check_wal_folder(damaged, pool, damaged.checked_owner(folder, current.token),
                                 wal_folder);
            Exported exported{replace_placeholders(damaged, wal_folder), damaged.corruption()};
            sync_folder(wal_folder);
            replace_file(path, path, current.original);
            remove_lock_folder(folder);
            return exported;
        }
    }
    Exported exported{Database({pool}, folder).export_wals(wal_folder), {}};
    remove_lock_folder(folder);
    return exported;
}

void abandon_pool(const Path& pool, const Path& folder, const Error& refusal, bool is_repair) {
    const Path path = folder / "CURRENT";
    const CurrentFile current = CurrentFile::read(path);
    const std::set causes = {Errc::not_found, Errc::corrupt, Errc::gap, Errc::truncated,
                             Errc::not_a_pool};
    const bool is_named = is_same_path(current.pool, pool);
    const bool is_unmatched = refusal.code == Errc::invalid_argument && current.token != kNoToken;
    const bool is_damaged = causes.contains(refusal.code);
    if (is_repair ? !is_damaged && !is_unmatched : !is_damaged || !is_named) throw Error(refusal);
    check_named_pool_is_useless(current, pool);
    if (fs::exists(pool)) {
        const Path copy = pool.native() + ".cinnabar-new";
        fs::remove(copy);
        std::optional<WalPool> damaged;
        const auto open = [&](const Path& file) {
            return caught_any(
                [&] { damaged.emplace(PoolOptions{file}, WalPool::Access::salvage); });
        };
        auto opened = open(pool);
        if (!opened) opened = salvage_pool(pool, copy).and_then([&](auto&&) { return open(copy); });
        fs::remove(copy);
        if (!opened && !causes.contains(opened.error().code)) throw Error(opened.error());
        Owner owner;
        if (damaged) (void)caught_any([&] { owner = damaged->last_owner(); });
        if (is_unmatched && owner.accepts(current.token)) throw Error(refusal);
        if (is_unmatched)
            check_no_other_user(owner, pool, folder, "repair it with a copy of the pool");
        const auto wals = Placeholder::all_in(wal_folder_of(owner, pool, folder).value_or(folder));
        const auto is_in_pool = [&](const auto& wal) {
            return wal.second.pool_id == owner.pool_id;
        };
        if (!is_named && !is_same(owner.database, folder) &&
            !is_same_path(current.pool, owner.pool) && std::ranges::none_of(wals, is_in_pool))
            throw_error(
                Errc::invalid_argument,
                "nothing shows that " + quoted(pool) + " is the pool of " + quoted(folder) +
                    ": correct the path; if the pool is lost, repair the database with the path "
                    "of a new pool, which loses the writes since the last flush");
        for (const auto& [file, wal] : wals)
            if (damaged && caught_any([&, lost = wal] { damaged->size_of(lost); }))
                copy_out(*damaged, wal, file);
        set_aside(pool, is_unmatched ? ".unmatched" : ".corrupt");
    }
    if (current.token != kNoToken) replace_file(path, path, current.original);
}

}  // namespace cinnabar::rocks
