#include "services/files/file_view.hpp"

#include <fcntl.h>
#include <unistd.h>

#include <algorithm>
#include <climits>
#include <cstdio>
#include <set>

namespace cinnabar::services {

namespace {

using Type = std::filesystem::file_type;

[[noreturn]] void throw_invalid(std::string_view path, const char* problem) {
    throw_error(Errc::invalid_argument, in_quotes(path.substr(0, PATH_MAX)) + " " + problem);
}

std::deque<std::string> names_of(std::string_view path) {
    if (path.size() >= PATH_MAX) throw_invalid(path, "is longer than 4095 bytes");
    if (path.find('\0') != std::string_view::npos) throw_invalid(path, "contains a zero byte");
    if (path.starts_with('/'))
        throw_invalid(path, "is absolute, but must be relative to the folder");
    std::deque<std::string> names;
    for (const std::filesystem::path& name : std::filesystem::path(path)) {
        if (name.native().size() > NAME_MAX) throw_invalid(path, "has a name of over 255 bytes");
        if (!name.empty() && name != ".") names.push_back(name);
    }
    return names;
}

FileStatus status_of(const struct statx& file) {
    const Type type = S_ISREG(file.stx_mode)   ? Type::regular
                      : S_ISDIR(file.stx_mode) ? Type::directory
                      : S_ISLNK(file.stx_mode) ? Type::symlink
                                               : Type::unknown;
    return {
        type, file.stx_mode & 07777U, file.stx_uid, type == Type::regular ? file.stx_size : 0, {}};
}

KeyRange key_of(const std::string& path) {
    return os::parent_path(path) + '\0' + os::last_name(path);
}

}  // namespace

FileView::FileView(const os::OpenFile& folder, Staging& staging, TakeLock take_lock)
    : originals_(folder), staging_(staging), take_lock_(std::move(take_lock)) {
    entries_.push_back({status_of(folder.status().value())});
}

// --- Paths --------------------------------------------------------------------------------------

FileView::Place FileView::child(const Place& directory, const std::string& name, LockMode mode) {
    Entry& parent = *directory.entry;
    std::string path = os::child_path(directory.path, name);
    if (path == TransactionalFiles::kStagingName) throw_invalid(path, "is reserved");
    take_lock_({key_of(path), mode});
    auto known = parent.children.find(name);
    if (known == parent.children.end()) {
        const std::string origin = os::child_path(parent.origin, name);
        const auto found = parent.number == 0 ? originals_.look_up(origin) : std::nullopt;
        Entry* entry = nullptr;
        if (found) {
            FileStatus status = status_of(*found);
            if (status.type == Type::symlink) status.target = originals_.link_target(origin);
            entry = &entries_.emplace_back(Entry{status, 0, origin, &parent});
        }
        known = parent.children.emplace(name, entry).first;
    }
    return {&parent, std::move(path), known->second};
}

FileView::Place FileView::resolve(std::string_view path, bool follow, LockMode mode) {
    constexpr int kLinksMax = 40;
    std::deque<std::string> names = names_of(path);
    if (std::ranges::find(names, "..") != names.end()) throw_invalid(path, "contains '..'");
    std::vector<Place> places{{nullptr, "", &entries_.front()}};
    for (int links = 0; !names.empty();) {
        const std::string name = std::move(names.front());
        names.pop_front();
        if (places.back().entry == nullptr || !places.back().entry->is_directory())
            throw_error(Errc::not_found, "there is no directory " + in_quotes(places.back().path));
        if (name == "..") {
            places.pop_back();
            if (places.empty()) throw_invalid(path, "leads out of the folder by a symbolic link");
            continue;
        }
        Place place = child(places.back(), name, names.empty() ? mode : LockMode::shared);
        if (place.entry == nullptr || place.entry->status.type != Type::symlink ||
            (names.empty() && !follow)) {
            places.push_back(std::move(place));
            continue;
        }
        const std::string& target = place.entry->status.target;
        if (target.starts_with('/')) throw_invalid(path, "leads through an absolute symbolic link");
        if (++links > kLinksMax) throw_invalid(path, "leads through over 40 symbolic links");
        const std::deque<std::string> more = names_of(target);
        names.insert(names.begin(), more.begin(), more.end());
    }
    if (mode == LockMode::exclusive) {
        if (places.back().parent == nullptr) throw_invalid(path, "is the folder itself");
        take_lock_({key_of(places.back().path), mode});  // A link may have ended in "." or "..".
    }
    return places.back();
}

FileView::Place FileView::resolve_existing(std::string_view path, bool follow, LockMode mode) {
    Place place = resolve(path, follow, mode);
    if (place.entry == nullptr) throw_error(Errc::not_found, in_quotes(path) + " does not exist");
    return place;
}

FileView::Place FileView::resolve_file(std::string_view path, LockMode mode) {
    Place place = resolve_existing(path, true, mode);
    if (place.entry->status.type != Type::regular) throw_invalid(path, "is not a regular file");
    return place;
}

FileView::Place FileView::resolve_new(std::string_view path) {
    Place place = resolve(path, false, LockMode::exclusive);
    if (place.entry != nullptr) throw_error(Errc::already_exists, in_quotes(path) + " exists");
    require_changeable(place);
    return place;
}

// --- Reading ------------------------------------------------------------------------------------

FileStatus FileView::status(std::string_view path, bool follow) {
    return resolve_existing(path, follow, LockMode::shared).entry->status;
}

std::vector<std::string> FileView::names_in(const Place& directory) {
    take_lock_({KeyRange::with_prefix(directory.path + '\0'), LockMode::shared});
    std::set<std::string> names;
    if (directory.entry->number == 0)
        for (const std::string& name : originals_.names(directory.entry->origin))
            names.insert(name);
    for (const auto& [name, entry] : directory.entry->children) {
        if (entry == nullptr)
            names.erase(name);
        else
            names.insert(name);
    }
    if (directory.parent == nullptr) names.erase(std::string(TransactionalFiles::kStagingName));
    return {names.begin(), names.end()};
}

std::vector<std::string> FileView::list(std::string_view path) {
    const Place place = resolve_existing(path, true, LockMode::shared);
    if (!place.entry->is_directory()) throw_invalid(path, "is not a directory");
    return names_in(place);
}

std::string FileView::read(std::string_view path, uint64_t offset, uint64_t length, LockMode mode) {
    const Entry& entry = *resolve_file(path, mode).entry;
    if (entry.number != 0) return open_staged(entry, O_RDONLY).read(offset, length);
    const os::OpenFile file = originals_.open(entry.origin);
    std::string bytes = file.read(offset, length);
    originals_.verify(entry.origin, file);
    return bytes;
}

// --- Changing -----------------------------------------------------------------------------------

// Checks that the name can be added, or that its entry can be taken away.
void FileView::require_changeable(const Place& place) {
    if (place.parent->number == 0)
        originals_.require_access(place.parent->origin, R_OK | W_OK | X_OK);
    if (place.entry == nullptr) return;
    if (place.entry->status.type == Type::unknown) throw_invalid(place.path, "is a special file");
    if (place.entry->number == 0) originals_.require_removable(place.entry->origin);
}

void FileView::put(const Place& place, Entry* entry) {
    place.parent->children[os::last_name(place.path)] = entry;
}

os::OpenFile FileView::open_staged(const Entry& entry, int flags) {
    return staging_.directory().open(std::to_string(entry.number), flags);
}

void FileView::write_staged(const Entry& entry, int flags, uint64_t offset,
                            std::string_view bytes) {
    const os::OpenFile staging = staging_.directory();
    const os::OpenFile file = staging.open(std::to_string(entry.number), O_WRONLY | flags);
    file.write(offset, bytes);
    unsynced_.add(staging, entry.number);
}

FileView::Entry& FileView::adopt_staged(const os::OpenFile& staging, uint64_t number) {
    const struct statx staged = staging.status(std::to_string(number)).value();
    return entries_.emplace_back(Entry{status_of(staged), number});
}

Metadata FileView::metadata_in_view(const Entry& entry) {
    Metadata found = entry.metadata      ? *entry.metadata
                     : entry.number == 0 ? metadata_of(originals_.open(entry.origin))
                                         : metadata_of(open_staged(entry, O_RDONLY));
    found.mode = entry.status.mode;
    return found;
}

// Makes the staging directory pass on the group, the ACL and the flags that `parent` would.
os::OpenFile FileView::staging_like(const Entry& parent) {
    os::OpenFile staging = staging_.directory();
    Metadata model = metadata_in_view(parent), wanted = metadata_of(staging);
    wanted.omit_times();
    wanted.flags = model.flags;
    wanted.mode = (wanted.mode & ~uint32_t{S_ISGID}) | (model.mode & S_ISGID);
    if ((model.mode & S_ISGID) != 0) wanted.group = model.group;
    wanted.attributes.erase(kDefaultAcl);
    wanted.attributes.insert(model.attributes.extract(kDefaultAcl));
    value_of(set_metadata(staging, wanted, parent.origin + '/'));
    return staging;
}

os::OpenFile FileView::stage_file(const os::OpenFile& staging) {
    return staging.open(std::to_string(++last_number_), O_WRONLY | O_CREAT | O_EXCL);
}

// The new file gets its mode only at the vote, because the transaction must be able to read and
// write it. Like a write, this drops capabilities.
FileView::Entry& FileView::stage_replacement(const Place& place, bool keeps_content) {
    require_changeable(place);
    const Entry& old = *place.entry;
    if (!old.is_mode_changed) originals_.require_access(old.origin, W_OK);
    const os::OpenFile original = originals_.open(old.origin);
    if (original.status().value().stx_nlink > 1)
        throw_invalid(place.path,
                      "has other hard links, which would keep the old content: if that is meant, "
                      "remove it and create it again");
    Metadata kept = old.metadata ? *old.metadata : metadata_of(original);
    kept.omit_times();
    kept.mode = (old.status.mode & 0777) | 0600;
    kept.attributes.erase(kCapabilities);
    const os::OpenFile staging = staging_.directory(), file = stage_file(staging);
    value_of(set_metadata(file, kept, place.path));
    if (keeps_content) {
        copy_with_holes(original, file);
        originals_.verify(old.origin, original);
        unsynced_.add(staging, last_number_);
    }
    Entry& entry = adopt_staged(staging, last_number_);
    entry.is_mode_changed = std::exchange(entry.status.mode, old.status.mode) != old.status.mode;
    overwritten_.push_back(old.origin);
    put(place, &entry);
    return entry;
}

void FileView::write(std::string_view path, std::string_view content, bool must_be_new) {
    const Place place = must_be_new ? resolve_new(path) : resolve(path, true, LockMode::exclusive);
    if (place.entry != nullptr && place.entry->status.type != Type::regular)
        throw_invalid(path, "is not a regular file");
    if (place.entry == nullptr) {
        require_changeable(place);
        const os::OpenFile staging = staging_like(*place.parent), file = stage_file(staging);
        file.write(0, content);
        unsynced_.add(staging, last_number_);
        return put(place, &adopt_staged(staging, last_number_));
    }
    // ext4 writes a file back when it is closed after O_TRUNC.
    const bool is_staged = place.entry->number != 0;
    Entry& entry = is_staged ? *place.entry : stage_replacement(place, false);
    write_staged(entry, is_staged ? O_TRUNC : 0, 0, content);
    entry.status.bytes = content.size();
}

void FileView::write_at(std::string_view path, uint64_t offset, std::string_view bytes) {
    if (offset > INT64_MAX - bytes.size()) throw_invalid(path, "cannot have that offset");
    const Place place = resolve_file(path, LockMode::exclusive);
    Entry* const entry = place.entry->number != 0 ? place.entry : &stage_replacement(place, true);
    write_staged(*entry, 0, offset, bytes);
    if (!bytes.empty()) entry->status.bytes = std::max(entry->status.bytes, offset + bytes.size());
}

FileView::Place FileView::resolve_replaced(std::string_view path) {
    Place place = resolve(path, false, LockMode::exclusive);
    if (place.entry != nullptr && place.entry->is_directory())
        throw_invalid(path, "is a directory");
    require_changeable(place);
    return place;
}

// Without its ACL, the source's mode would give the rights of the ACL's mask to the group.
void FileView::copy_in(const os::OpenFile& source, std::string_view path) {
    if (!S_ISREG(source.status().value().stx_mode))
        throw_invalid(source.path(), "is not a regular file");
    const Place place = resolve_replaced(path);
    Metadata wanted = metadata_of(source);
    const uint32_t added = ~wanted.mode & 0600;
    wanted.mode |= added;
    wanted.attributes.erase("security.selinux");
    const os::OpenFile staging = staging_.directory(), file = stage_file(staging);
    copy_with_holes(source, file);
    if (auto set = set_metadata(file, wanted, path);
        !set &&
        metadata_of(file).attributes.contains(kAccessAcl) != wanted.attributes.contains(kAccessAcl))
        value_of(std::move(set));
    unsynced_.add(staging, last_number_);
    Entry& entry = adopt_staged(staging, last_number_);
    entry.status.mode &= ~added;
    entry.is_mode_changed = true;
    if (place.entry != nullptr && place.entry->number == 0 &&
        place.entry->status.type == Type::regular)
        overwritten_.push_back(place.entry->origin);
    put(place, &entry);
}

void FileView::move_in(const std::string& source, std::string_view path) {
    const Place place = resolve_replaced(path);
    struct stat status = {};
    os::checked(::lstat(source.c_str(), &status), "look up", source);
    if (!S_ISREG(status.st_mode) && !S_ISLNK(status.st_mode))
        throw_invalid(source, "is neither a regular file nor a symbolic link");
    std::error_code no_link;
    const std::string target = std::filesystem::read_symlink(source, no_link);
    const os::OpenFile staging = staging_.directory();
    os::checked(::renameat(AT_FDCWD, source.c_str(), staging.descriptor(),
                           std::to_string(++last_number_).c_str()),
                "move", source);
    Entry& entry = adopt_staged(staging, last_number_);
    entry.is_moved_in = true;
    entry.status.target = target;
    put(place, &entry);
}

// A commit cannot be refused, so the change is tried on an empty entry of the staging directory.
void FileView::copy_metadata(const os::OpenFile& source, std::string_view path) {
    Entry& entry =
        path.empty() ? entries_.front() : *resolve_existing(path, false, LockMode::exclusive).entry;
    if (entry.status.type != status_of(source.status().value()).type ||
        entry.status.type == Type::unknown)
        throw_invalid(path, "and its source must both be regular files, or both directories");
    Metadata wanted = metadata_of(source);
    if (const uint32_t needed = entry.is_directory() ? 0500 : 0400;
        (wanted.mode & needed) != needed && ::geteuid() != 0)
        throw_invalid(path, "must stay readable and searchable for its owner");
    if (entry.number == 0) originals_.require_owner(entry.origin);
    if (const Metadata now = metadata_in_view(entry); !now.equals_but_for_times(wanted)) {
        if (path.empty())
            throw_invalid(".", "is the folder itself, of which only times can change");
        const os::OpenFile staging = staging_.directory();
        const std::string name = std::to_string(++last_number_);
        if (entry.is_directory())
            os::checked(::mkdirat(staging.descriptor(), name.c_str(), 0700), "create", path);
        const os::OpenFile trial =
            staging.open(name, O_RDONLY | (entry.is_directory() ? 0 : O_CREAT));
        (void)set_metadata(trial, now, path);
        value_of(set_metadata(trial, wanted, path));
    }
    entry.status.mode = wanted.mode;
    entry.status.owner = wanted.owner;
    entry.metadata = std::move(wanted);
}

void FileView::make_directory(std::string_view path) {
    const Place place = resolve_new(path);
    const os::OpenFile staging = staging_like(*place.parent);
    os::checked(::mkdirat(staging.descriptor(), std::to_string(++last_number_).c_str(), 0777),
                "create", path);
    put(place, &adopt_staged(staging, last_number_));
}

void FileView::make_symlink(std::string_view target, std::string_view path) {
    if (target.empty() || target.size() >= PATH_MAX || target.find('\0') != std::string_view::npos)
        throw_invalid(target, "cannot be the target of a symbolic link");
    const Place place = resolve_new(path);
    const os::OpenFile staging = staging_like(*place.parent);
    os::checked(::symlinkat(std::string(target).c_str(), staging.descriptor(),
                            std::to_string(++last_number_).c_str()),
                "create", path);
    Entry& entry = adopt_staged(staging, last_number_);
    entry.status.target = target;
    put(place, &entry);
}

void FileView::rename(std::string_view from, std::string_view to) {
    const Place source = resolve_existing(from, false, LockMode::exclusive);
    const Place target = resolve(to, false, LockMode::exclusive);
    if (source.entry == target.entry) return;
    if (target.path.starts_with(source.path + '/')) throw_invalid(from, "cannot move into itself");
    if (target.entry != nullptr && target.entry->is_directory() != source.entry->is_directory())
        throw_invalid(to, "exists, and only a directory can replace a directory");
    if (target.entry != nullptr && target.entry->is_directory() && !names_in(target).empty())
        throw_error(Errc::already_exists, "the directory " + in_quotes(to) + " is not empty");
    require_changeable(source);
    require_changeable(target);
    if (source.entry->is_directory() && source.entry->number == 0)
        originals_.require_movable_directory(source.entry->origin);
    put(source, nullptr);
    put(target, source.entry);
}

void FileView::remove(std::string_view path) {
    const Place place = resolve_existing(path, false, LockMode::exclusive);
    if (place.entry->is_directory() && !names_in(place).empty())
        throw_error(Errc::already_exists, "the directory " + in_quotes(path) + " is not empty");
    require_changeable(place);
    put(place, nullptr);
}

void FileView::chmod(std::string_view path, uint32_t mode) {
    Entry& entry = *resolve_existing(path, true, LockMode::exclusive).entry;
    if (entry.status.type == Type::unknown) throw_invalid(path, "is a special file");
    if (mode > 07777) throw_invalid(path, "cannot have a mode above 07777");
    if (entry.is_directory() ? (mode & 0500) != 0500 : entry.metadata && (mode & 0400) == 0)
        throw_invalid(path, "must stay readable and searchable for its owner");
    if (entry.number == 0) originals_.require_owner(entry.origin);
    entry.status.mode = mode;
    entry.is_mode_changed = true;
}

// --- The plan -----------------------------------------------------------------------------------

struct FileView::Planning {
    std::map<const Entry*, uint64_t> kept;  // Originals, and for renamed ones their numbers.
    std::vector<const Entry*> staged_files;
    std::vector<Step> attaches, chmods;
    std::map<std::string, size_t> attach_at;  // By the path of its place before the commit.
};

Fingerprint FileView::fingerprint_for_metadata(const Entry& entry) const {
    uint64_t budget_bytes = 0;
    return originals_.fingerprint(entry.origin, budget_bytes);
}

void FileView::plan_metadata(const Entry& entry, const std::string& path, Planning& planning) {
    if (!entry.metadata) return;
    Metadata last = *entry.metadata;
    last.mode = entry.status.mode;
    if (entry.number != 0)
        planning.chmods.push_back({Step::Kind::set_metadata, path, 0, std::move(last)});
    else
        planning.chmods.push_back({Step::Kind::reset_metadata, path, 0, std::move(last),
                                   fingerprint_for_metadata(entry)});
}

void FileView::plan_entries(const Entry& directory, const std::string& path, Planning& planning) {
    for (const auto& [name, entry] : directory.children) {
        if (entry == nullptr) continue;
        const std::string place = os::child_path(path, name);
        uint64_t number = entry->number;
        if (number == 0) {
            if (entry->origin_parent != &directory || os::last_name(entry->origin) != name)
                number = ++last_number_;
            planning.kept[entry] = number;
        }
        if (number != 0) {
            planning.attaches.push_back({Step::Kind::attach, place, number, {}, Fingerprint()});
            if (directory.number == 0)
                planning.attach_at[os::child_path(directory.origin, name)] =
                    planning.attaches.size() - 1;
        }
        plan_entries(*entry, place, planning);
        if (entry->number != 0 && entry->status.type == Type::regular)
            planning.staged_files.push_back(entry);
        else if (entry->is_mode_changed && !entry->metadata)
            planning.chmods.push_back({Step::Kind::chmod,
                                       place,
                                       entry->status.mode,
                                       {},
                                       entry->number == 0
                                           ? std::optional(fingerprint_for_metadata(*entry))
                                           : std::nullopt});
        plan_metadata(*entry, place, planning);
    }
}

// Every other file is in `unsynced_` already, or has been synced since its last change.
void FileView::sync_staged(const std::vector<const Entry*>& files) {
    std::vector<uint64_t> numbers;
    numbers.reserve(files.size());
    for (const Entry* entry : files) numbers.push_back(entry->number);
    std::ranges::sort(numbers);
    unsynced_.keep_only(numbers);
    std::optional<os::OpenFile> staging;
    for (const Entry* entry : files) {
        if (!entry->is_mode_changed && !entry->is_moved_in) continue;
        if (!staging) staging = staging_.directory();
        unsynced_.add(*staging, entry->number,
                      entry->is_mode_changed ? std::optional(entry->status.mode) : std::nullopt);
    }
    unsynced_.sync();
}

std::vector<Step> FileView::prepare() {
    using Kind = Step::Kind;
    Planning planning;
    plan_entries(entries_.front(), "", planning);
    plan_metadata(entries_.front(), ".", planning);

    uint64_t budget_bytes = 32 << 20;  // A vote reads no more than this of the files that go.
    // An entry is looked up after its parent, so the reverse order is deepest first.
    std::vector<Step> steps;
    for (size_t index = entries_.size(); index-- > 0;) {
        const Entry* const entry = &entries_[index];
        if (entry->origin_parent == nullptr) continue;
        const bool is_directory = entry->is_directory();
        if (const auto kept = planning.kept.find(entry); kept != planning.kept.end()) {
            if (kept->second != 0)
                steps.push_back({is_directory ? Kind::detach_directory : Kind::detach_file,
                                 entry->origin, kept->second});
            continue;
        }
        // A file that another replaces is not removed first, so its name is never missing.
        const Entry* const successor =
            entry->origin_parent->children.at(os::last_name(entry->origin));
        if (is_directory)
            steps.push_back({Kind::remove_directory, entry->origin});
        else if (successor == nullptr || successor->is_directory())
            steps.push_back({Kind::remove_file,
                             entry->origin,
                             0,
                             {},
                             originals_.fingerprint(entry->origin, budget_bytes)});
        else
            planning.attaches[planning.attach_at.at(entry->origin)].original =
                originals_.fingerprint(entry->origin, budget_bytes);
    }
    steps.insert(steps.end(), planning.attaches.begin(), planning.attaches.end());
    steps.insert(steps.end(), planning.chmods.begin(), planning.chmods.end());

    sync_staged(planning.staged_files);  // Rule 1.
    for (const std::string& origin : overwritten_)
        require_no_writer(caught([&] { return originals_.open(origin); }));
    originals_.verify_all();
    return steps;
}

}  // namespace cinnabar::services
