#include "services/files/staging.hpp"

#include <fcntl.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <charconv>
#include <cstdio>
#include <filesystem>
#include <map>
#include <set>

#include "os/sync_owner.hpp"
#include "services/state/state_format.hpp"

namespace cinnabar::services {

namespace {

using Kind = Step::Kind;

struct Plan {
    std::vector<Lock> locks;
    std::vector<Step> steps;
};

bool stays_in_folder(const std::filesystem::path& path) {
    return !path.empty() && path.is_relative() && path.native().find('\0') == std::string::npos &&
           std::none_of(path.begin(), path.end(), [](const auto& name) { return name == ".."; });
}

Plan read_plan(const os::OpenFile& staging) {
    const auto refuse = [&] {
        throw_error(Errc::corrupt,
                    in_quotes(os::child_path(staging.path(), "plan")) +
                        " is damaged or of a later release: restore it from a backup");
    };
    auto record = parse_record(staging.open("plan", O_RDONLY).read());
    if (!record || record->fields.size() % 3 != 1 || record->fields[0] != kPlanMagic) refuse();
    Plan plan{std::move(record->locks), {}};
    for (size_t at = 1; at < record->fields.size(); at += 3) {
        const std::string &kind = record->fields[at], &number = record->fields[at + 2];
        Step step{static_cast<Kind>(kind[0]), record->fields[at + 1]};
        if (step.kind == Kind::set_metadata) step.metadata = Metadata::decode(number);
        const auto parsed =
            std::from_chars(number.data(), number.data() + number.size(), step.number);
        const bool has_number = kind.find_first_of("rRdDacM") == 0 && parsed.ec == std::errc();
        if (kind.size() != 1 || !(has_number || step.metadata) || !stays_in_folder(step.path))
            refuse();
        const std::string_view rest(parsed.ptr, number.data() + number.size());
        if (has_number && !rest.empty()) {
            step.original = Fingerprint::decode(rest);
            if (!step.original) refuse();
        }
        if (step.kind == Kind::reset_metadata) {
            step.metadata = Metadata::decode(rest.substr(rest.find('\n') + 1));
            if (!step.original || !step.metadata) refuse();
        }
        plan.steps.push_back(std::move(step));
    }
    return plan;
}

std::string third_field_of(const Step& step) {
    if (step.kind == Kind::set_metadata) return step.metadata.value().encode();
    return std::to_string(step.number) + (step.original ? step.original->encode() : "") +
           (step.metadata ? '\n' + step.metadata->encode() : "");
}

bool is_in_second_phase(const Step& step) {
    return step.kind == Kind::attach || step.kind == Kind::chmod || step.metadata;
}

// Refuses the steps that would destroy the work of another program.
class LateChanges {
  public:
    LateChanges(const os::OpenFile& folder, const os::OpenFile& staging)
        : folder_(folder), staging_(staging) {}

    // In a moved directory, it may miss what an earlier attempt has left to check().
    void check_all(const std::vector<Step>& steps) const {
        const bool has_begun = staging_.status("begun").has_value();
        const bool is_detached =
            steps.empty() || is_in_second_phase(steps.front()) || staging_.status("detached");
        std::set<std::string> vacated;
        std::map<uint64_t, std::string> detached;
        // For each attached path, the path before the commit, unless the entry is new.
        std::map<std::string, std::optional<std::string>> sources;
        const auto source_of = [&](const std::string& path) -> std::optional<std::string> {
            for (std::string top = path; !top.empty(); top = os::parent_path(top))
                if (const auto found = sources.find(top); found != sources.end())
                    return found->second ? std::optional(*found->second + path.substr(top.size()))
                                         : std::nullopt;
            return path;
        };
        for (const Step& step : steps) {
            if (!is_in_second_phase(step)) {
                if (is_detached) continue;
                vacated.insert(step.path);
                if (step.number != 0) detached[step.number] = step.path;
                if (step.kind == Kind::remove_file) check_at(step, step.path);
            } else if (step.kind == Kind::attach) {
                const auto moved = detached.find(step.number);
                const bool is_moved = moved != detached.end();
                if (!is_moved && !staging_.status(std::to_string(step.number))) continue;
                if (const auto place = source_of(step.path); place && !vacated.contains(*place))
                    check_at(step, *place);
                sources[step.path] = is_moved ? std::optional(moved->second) : std::nullopt;
            } else if (const auto place = source_of(step.path); place && !has_begun) {
                check_at(step, *place);  // An earlier attempt may have set half of the metadata.
            }
        }
    }

    void check(const Step& step, const os::OpenFile& parent, const std::string& name) const {
        const auto found = parent.status(name);
        if (!found) return;
        if (step.kind == Kind::chmod || step.metadata) {
            const bool changes_nothing =
                step.metadata ? step.original && step.original->had_metadata(*step.metadata)
                              : (found->stx_mode & 07777U) == step.number;
            if (step.original && !changes_nothing &&
                !step.original->has_same_metadata(parent, name))
                refuse(parent, name);
            return;
        }
        if (step.original ? !step.original->has_same_content(parent, name) ||
                                !step.original->has_same_metadata(parent, name)
                          : is_written_after(staging_.open("plan", O_RDONLY), parent, name))
            refuse(parent, name);
        if (!S_ISREG(found->stx_mode) || (step.original && step.original->had_writer())) return;
        require_no_writer(caught([&] { return parent.open(name, O_RDONLY); }));
    }

  private:
    void check_at(const Step& step, const std::string& path) const {
        if (const auto parent = folder_.find_directory(os::parent_path(path)))
            check(step, *parent, os::last_name(path));
    }

    [[noreturn]] void refuse(const os::OpenFile& parent, const std::string& name) const {
        std::string message = in_quotes(os::child_path(parent.path(), name)) +
                              " has changed since an unfinished commit was prepared, and finishing "
                              "that would destroy the change: move it out of the folder, and try "
                              "again";
        if (!staging_.status("begun"))
            message += "; or delete " + in_quotes(staging_.path()) +
                       " to keep the folder as it is, without that commit";
        throw_error(Errc::already_exists, std::move(message));
    }

    const os::OpenFile& folder_;
    const os::OpenFile& staging_;
};

// Runs the steps of a plan, and syncs the directories that they change.
class Applier {
  public:
    Applier(const os::OpenFile& folder, const os::OpenFile& staging)
        : folder_(folder), staging_(staging) {}

    // A missing entry was taken out by an earlier attempt.
    void detach(const Step& step) {
        if (step.kind == Kind::detach_directory ||
            (step.kind == Kind::remove_directory && has_moved_))
            sync();  // Rule 2.
        const os::OpenFile* const parent = parent_of(step.path);
        if (parent == nullptr) return;
        const std::string name = os::last_name(step.path), staged = std::to_string(step.number);
        if (step.kind == Kind::remove_file)
            LateChanges(folder_, staging_).check(step, *parent, name);
        int result = 0;
        if (step.kind == Kind::remove_file || step.kind == Kind::remove_directory) {
            result = ::unlinkat(parent->descriptor(), name.c_str(),
                                step.kind == Kind::remove_directory ? AT_REMOVEDIR : 0);
        } else {
            has_moved_ = true;
            if (!staging_.status(staged))
                result = ::renameat(parent->descriptor(), name.c_str(), staging_.descriptor(),
                                    staged.c_str());
        }
        // A directory stays if another program has put something into it since the vote.
        if (result < 0 && errno != ENOENT && errno != ENOTEMPTY)
            os::throw_errno("remove", os::child_path(folder_.path(), step.path));
    }

    void attach(const Step& step) {
        const os::OpenFile* const parent = parent_of(step.path);
        const std::string staged = std::to_string(step.number);
        has_moved_ = true;
        if (!staging_.status(staged)) return;
        const std::string shown = os::child_path(folder_.path(), step.path);
        if (parent == nullptr)
            throw_error(Errc::not_found,
                        "the directory of " + in_quotes(shown) + " is gone: create it again");
        LateChanges(folder_, staging_).check(step, *parent, os::last_name(step.path));
        os::checked(::renameat(staging_.descriptor(), staged.c_str(), parent->descriptor(),
                               os::last_name(step.path).c_str()),
                    "create", shown);
    }

    void change_metadata(const Step& step) const {
        const auto parent = folder_.find_directory(os::parent_path(step.path));
        const std::string name = os::last_name(step.path);
        const auto found = parent ? parent->status(name) : std::nullopt;
        if (!found || S_ISLNK(found->stx_mode)) return;
        const std::string shown = os::child_path(folder_.path(), step.path);
        if (step.metadata) {
            const os::OpenFile file = parent->open(name, O_RDONLY);
            Metadata wanted = *step.metadata;
            if (step.original && step.original->had_metadata(wanted)) {  // Only the times change.
                wanted = metadata_of(file);
                wanted.accessed = step.metadata->accessed;
                wanted.modified = step.metadata->modified;
            }
            if (step.original && S_ISREG(found->stx_mode) &&
                !step.original->has_same_size_and_time(*found))
                wanted.omit_times();  // An older time would hide a later write.
            value_of(set_metadata(file, wanted, shown));
            return file.sync();
        }
        os::checked(::fchmodat(parent->descriptor(), name.c_str(), static_cast<mode_t>(step.number),
                               AT_SYMLINK_NOFOLLOW),
                    "change the mode of", shown);
        if ((step.number & S_IRUSR) != 0)
            parent->open(name, O_RDONLY).sync();
        else
            os::checked(os::sync_file_system(folder_.descriptor()), "sync", shown);
    }

    // A rename is certain to be durable when both of its directories have been synced.
    void sync() {
        for (const auto& [path, directory] : changed_) directory.sync();
        if (has_moved_) staging_.sync();
        changed_.clear();
        has_moved_ = false;
    }

  private:
    // An earlier attempt may have made a change without syncing it, so the directory is synced even
    // if the step has nothing left to do.
    const os::OpenFile* parent_of(const std::string& path) {
        constexpr size_t kOpenDirectoriesMax = 64;
        const std::string parent = os::parent_path(path);
        if (const auto known = changed_.find(parent); known != changed_.end())
            return &known->second;
        if (changed_.size() == kOpenDirectoriesMax) sync();
        const auto directory = folder_.find_directory(parent);
        if (!directory) return nullptr;
        return &changed_.emplace(parent, directory->open("", O_RDONLY)).first->second;
    }

    const os::OpenFile& folder_;
    const os::OpenFile& staging_;
    std::map<std::string, os::OpenFile> changed_;
    bool has_moved_ = false;
};

void apply_plan(const os::OpenFile& folder, const os::OpenFile& staging) {
    const std::vector<Step> steps = read_plan(staging).steps;
    const auto second_phase = std::ranges::find_if(steps, is_in_second_phase);
    LateChanges(folder, staging).check_all(steps);
    Applier applier(folder, staging);
    staging.open("begun", O_WRONLY | O_CREAT);
    if (second_phase != steps.begin()) {
        if (!staging.status("detached")) {
            for (auto step = steps.begin(); step != second_phase; ++step) applier.detach(*step);
            applier.sync();
            staging.open("detached", O_WRONLY | O_CREAT);
        }
        staging.sync();  // Rule 3.
    }
    for (auto step = second_phase; step != steps.end(); ++step) {
        if (step->kind == Kind::attach)
            applier.attach(*step);
        else
            applier.change_metadata(*step);
    }
    applier.sync();  // Rule 4.
    os::checked(::unlinkat(staging.descriptor(), "plan", 0), "remove the plan in", staging.path());
}

}  // namespace

std::optional<os::OpenFile> Staging::find() const {
    if (!area_.status(name_)) return {};
    return area_.open(name_, O_RDONLY | O_DIRECTORY);
}

os::OpenFile Staging::directory() {
    if (!is_created_)
        os::checked(::mkdirat(area_.descriptor(), name_.c_str(), 0700), "create a directory in",
                    area_.path());
    is_created_ = true;
    return area_.open(name_, O_RDONLY | O_DIRECTORY);
}

void Staging::prepare(const std::vector<Step>& steps, const std::vector<Lock>& locks) {
    Fields fields{std::string(kPlanMagic)};
    for (const Step& step : steps)
        fields.insert(fields.end(), {std::string(1, static_cast<char>(step.kind)), step.path,
                                     third_field_of(step)});
    const os::OpenFile staging = directory();
    const os::OpenFile plan = staging.open("plan", O_WRONLY | O_CREAT | O_EXCL);
    plan.write(0, encode_record(locks, fields));
    plan.sync();  // Rule 1.
    staging.sync();
    area_.sync();
}

bool Staging::has_plan() const {
    const auto staging = find();
    return staging && staging->status("plan");
}

bool Staging::has_begun() const {
    const auto staging = find();
    return staging && staging->status("begun");
}

std::vector<Lock> Staging::locks() const {
    if (!has_plan())
        throw_error(Errc::corrupt, in_quotes(os::child_path(area_.path(), name_)) +
                                       " lacks the plan of a transaction that is in doubt: open "
                                       "the folder that the pool was used with");
    return read_plan(find().value()).locks;
}

void Staging::commit() {
    const auto staging = find();
    if (!staging) return;
    if (staging->status("plan")) apply_plan(folder_, *staging);
    staging->sync();  // Rule 5.
    discard();
}

// It never descends, so it cannot delete a directory that has content. What it cannot remove is
// harmless, and is tried again at the next start.
void Staging::discard() {
    const auto staging = find();
    if (!staging) return;
    for (const std::string& name : staging->names())
        if (::unlinkat(staging->descriptor(), name.c_str(), 0) != 0)
            ::unlinkat(staging->descriptor(), name.c_str(), AT_REMOVEDIR);
    ::unlinkat(area_.descriptor(), name_.c_str(), AT_REMOVEDIR);
}

}  // namespace cinnabar::services
