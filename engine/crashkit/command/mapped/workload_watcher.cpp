#include "crashkit/command/mapped/workload_watcher.hpp"

#include <unistd.h>

#include "crashkit/command/mapped/observation.hpp"

#ifdef CINNABAR_WITH_CRASH_DIRECTORY

#include <sys/prctl.h>
#include <sys/wait.h>

#include <cstdio>
#include <cstring>
#include <filesystem>
#include <set>

#include "crashkit/command/mapped/recording_end.hpp"
#include "crashkit/mapped/record/file_before.hpp"
#include "crashkit/mapped/record/recording_file.hpp"
#include "crashkit/trace/boot_id.hpp"
#include "crashkit/trace/failures.hpp"
#include "crashkit/trace/paths.hpp"
#include "crashkit/trace/replies.hpp"
#include "crashkit/trace/tracer.hpp"

namespace cinnabar::crash::command {

namespace {

bool changes_regular_file(const FileCall& call) {
    if (call.path.empty() || (call.status && !call.is_on_regular_file())) return false;
    if (call.verb == Verb::open) return (call.flags & (call.status ? O_TRUNC : O_CREAT)) != 0;
    return call.verb <= Verb::clone || call.maps_writable ||
           (call.verb >= Verb::link && call.verb <= Verb::remove);
}

bool changes_special_file(const FileCall& call) {
    if (call.verb == Verb::create) return !call.status && !call.is("bind");
    return (call.verb == Verb::rename || call.verb == Verb::remove) && call.status &&
           (S_ISDIR(call.status->st_mode) || S_ISLNK(call.status->st_mode));
}

std::optional<std::string> bytes_at(const std::string& path, uint64_t offset, uint64_t length) {
    std::string bytes(length, '\0');
    if (os::File::open_quietly(path).read(offset, std::as_writable_bytes(std::span(bytes))) !=
        length)
        return std::nullopt;
    return bytes;
}

// A traced program cannot trace its children, and does not become the owner of its file.
std::optional<std::string> untraceable_program_of(pid_t thread) {
    static const std::set<std::string> tracers = {"gdb", "lldb-server", "ltrace", "rr", "strace"};
    std::error_code ignored;
    const auto program =
        std::filesystem::read_symlink("/proc/" + std::to_string(thread) + "/exe", ignored);
    const auto status = os::status_of(program);
    const bool changes_user =
        status && (status->st_mode & S_ISUID) != 0 && status->st_uid != ::geteuid();
    if (changes_user || tracers.contains(program.filename())) return program.string();
    return std::nullopt;
}

// Writes the observations as they are made, so that they outlast a kill.
class ObservationWriter {
  public:
    explicit ObservationWriter(const Notes& notes)
        : file_(value_of(os::File::open(notes.path_of(kObservationsNote), O_WRONLY | O_CREAT))) {}

    void add(const Observation& observation) {
        const std::string bytes = encoded(observation);
        value_of(file_.write(size_, std::as_bytes(std::span(bytes))));
        size_ += bytes.size();
    }

    // A file's history begins with what it held before its first change.
    void before_change(const FileCall& call) {
        for (const std::string& path : {call.path, call.source})
            if (!path.empty() && copied_bytes_.emplace(path, 0).second) add_state(path, 0);
    }

    void after_change(const FileCall& call, uint64_t date, uint64_t result) {
        if (call.verb == Verb::write) return add_range(call.path, date, call.offset, result);
        if (call.verb == Verb::map) return lose(call.path, UINT64_MAX);
        for (const std::string& path : {call.path, call.source})
            if (!path.empty()) add_state(path, date);
    }

  private:
    void add_state(const std::string& path, uint64_t date) {
        const auto status = os::status_of(path);
        if (!status) return add({Observation::Kind::remove, date, path});
        add({.kind = Observation::Kind::resize,
             .date = date,
             .path = path,
             .number = static_cast<uint64_t>(status->st_size),
             .mode = status->st_mode & ACCESSPERMS,
             .owner = status->st_uid,
             .group = status->st_gid});
        add_range(path, date, 0, static_cast<uint64_t>(status->st_size));
    }

    void add_range(const std::string& path, uint64_t date, uint64_t offset, uint64_t length) {
        constexpr uint64_t kFileBytesMax = uint64_t{4} << 20, kAllBytesMax = uint64_t{32} << 20;
        uint64_t& copied = copied_bytes_[path];
        if (copied > kFileBytesMax) return lose(path, date);
        copied += length;
        const bool fits = std::max(copied, offset) <= kFileBytesMax && size_ < kAllBytesMax;
        if (const auto bytes = fits ? bytes_at(path, offset, length) : std::nullopt)
            return add({Observation::Kind::write, date, path, offset, *bytes});
        copied = UINT64_MAX;
        lose(path, date);
    }

    // All that matters of such a file is whether it changes after the first event.
    void lose(const std::string& path, uint64_t date) {
        if (lost_.emplace(path, date != 0).second) add({Observation::Kind::lose, date, path});
    }

    const os::File file_;
    uint64_t size_ = 0;
    std::map<std::string, uint64_t> copied_bytes_;  // By path.
    std::set<std::pair<std::string, bool>> lost_;
};

// The events that the preloaded library writes between two system calls are a step of the logical
// clocks.
class WorkloadWatcher final : public Observer, private RecordedCalls {
  public:
    WorkloadWatcher(const std::string& file, const Notes& notes)
        : notes_{std::filesystem::canonical(notes.prefix).native() + "/"},
          observations_(notes),
          file_(without_links(file)) {}

    bool should_run_untraced() const { return first_process_ == 0 || is_untraceable_; }

    void note_faults(const Ending& ending) {
        for (const Death& death : ending.deaths) {
            if (death.is_fault())
                observations_.add({.kind = Observation::Kind::fault, .bytes = death.text()});
            if (death.signal == SIGSEGV) notes_.add({Note::Kind::segmentation_fault});
        }
    }

  private:
    enum class Target : uint8_t { other, output, side_file };
    enum class WriterEnd : uint8_t { none, exit, exec };

    uint64_t count() const override { return events_at_step_.size() - 1; }
    bool has_sync(uint64_t first, uint64_t end) const override {
        const auto sync = syncs_.lower_bound(first);
        return sync != syncs_.end() && *sync < end;
    }

    Next begin(const FileCall& call) override {
        if (first_process_ == 0) first_process_ = call.thread;
        if (call.verb == Verb::open) give_up_if_untraceable(call.thread);
        if (writer_ == 0 && call.verb == Verb::map && call.path == notes_.path_of(kRecordingNote)) {
            writer_ = ancestry_of(call.thread).process;
            recording_ = os::File::open_quietly(call.path);
        }
        catch_up();
        if (opens_boot_id(call)) observations_.add({Observation::Kind::boot_id});
        if (replies_.should_postpone(call)) return Next::postpone;
        note_end_of_writer(call);
        if (changes_special_file(call))
            observations_.add({Observation::Kind::special, events_at_step_.back(), call.path});
        const Target target = target_of(call);
        if (target == Target::other || target == Target::side_file)
            if (replies_.begin(as_replies_see(call))) return Next::follow;
        if (target == Target::other) return Next::ignore;
        if (target == Target::side_file) observations_.before_change(call);
        return call.forwards() ? Next::follow : Next::follow_alone;  // That may wait for its input.
    }

    void end(const FileCall& call, std::optional<int64_t> result) override {
        const Target target = target_of(call);
        if (target == Target::other) catch_up();
        if (target == Target::other) return replies_.end(call, result);
        if (target == Target::output &&
            (result == -ENOSPC || result == -EDQUOT || result == -EFBIG || result == -EIO))
            throw_error(Errc::io, "cannot record the workload's output in '" + call.path +
                                      "': " + std::strerror(static_cast<int>(-*result)));
        if (!result || *result < 0) return;
        const auto length = static_cast<uint64_t>(*result);
        const Replies::Date date = replies_.date_output(call);
        if (target == Target::side_file)
            return observations_.after_change(call, events_at_step_.at(date.calls), length);
        observations_.add({.date = events_at_step_.at(date.calls),
                           .bytes = bytes_at(call.path, call.offset, length).value_or(""),
                           .is_dated_back = date.calls < count()});
        if (date.may_hide_early_reply) observations_.add({Observation::Kind::hidden_reply});
    }

    void output(std::string_view /*bytes*/) override {}
    void note_stray_signal() override {
        if (!std::exchange(has_stray_signal_, true)) notes_.add({Note::Kind::interrupted_wait});
    }

    void before_signal(int signal) override {
        // The preloaded library traces instructions with SIGSEGV.
        if (signal == SIGCHLD || signal == SIGURG || signal == SIGSEGV) return;
        catch_up();
        replies_.note_signal();
    }
    void thread_ended(pid_t thread) override {
        catch_up();
        replies_.thread_ended(thread);
        if (thread == first_process_) notes_.write(kStatusNote);
        processes_.erase(thread);
        if (thread == writer_ && writer_end_ == WriterEnd::exit &&
            RecordingHeader::of(recording_).has_ended == 0 && !is_still_mapped())
            notes_.write(kEndNote, missing_end_of(recording_.path(), tested_));
    }
    void process_started(pid_t process) override { processes_.insert(process); }

    // A process that becomes a daemon also calls _exit, but its child goes on with the file.
    bool is_still_mapped() const {
        const auto maps_file = [this](const MappedRange& range) {
            return range.is_shared && range.path == tested_.path().native();
        };
        return std::ranges::any_of(processes_, [&](pid_t process) {
            return std::ranges::any_of(mapped_ranges(process), maps_file);
        });
    }

    // What another program does to the file after an exec is not recorded.
    void note_end_of_writer(const FileCall& call) {
        const bool is_exec = call.is("execve") || call.is("execveat");
        if ((call.verb != Verb::exit && !is_exec) || writer_end_ != WriterEnd::none ||
            ancestry_of(call.thread).process != writer_)
            return;
        writer_end_ = is_exec ? WriterEnd::exec : WriterEnd::exit;
        // Whatever happens from now on is dated after the end, which is added only later.
        constexpr uint64_t kAfterAllEvents = INT64_MAX;
        if (!is_exec && RecordingHeader::of(recording_).has_ended == 0)
            step_to(kAfterAllEvents, false);
    }

    void give_up_if_untraceable(pid_t thread) {
        const auto program = untraceable_program_of(thread);
        if (!program) return;
        is_untraceable_ = true;
        throw_error(Errc::io, *program + " cannot be traced, so the workload was started again");
    }

    Target target_of(const FileCall& call) const {
        if (call.verb == Verb::write && call.path == notes_.path_of(kOutputNote))
            return Target::output;
        const bool is_side_file = changes_regular_file(call) && call.path != file_ &&
                                  !call.path.starts_with(notes_.prefix) &&
                                  !call.path.starts_with("/proc/") &&
                                  !call.path.starts_with("/sys/");
        return is_side_file ? Target::side_file : Target::other;
    }

    // A process that opens the file may learn of any store, like one that looks into a tested
    // directory. The preloaded library opens it in every process, with these flags.
    FileCall as_replies_see(FileCall call) const {
        constexpr uint64_t kOwnFlags = O_NONBLOCK | O_CLOEXEC | O_NOCTTY;
        if (call.verb == Verb::open && call.path == file_ && (call.flags & kOwnFlags) != kOwnFlags)
            call.path += "/content";
        return call;
    }

    // Makes up to two steps of the events that were recorded since the last look.
    void catch_up() {
        if (writer_ == 0) return;
        const auto header = RecordingHeader::of(recording_);
        if (header.events > 0 && events_at_step_.size() == 1)
            tested_ = os::File::open_quietly(NoteList(notes_).last(Note::Kind::path));
        step_to(header.until_durable, true);
        step_to(header.events, false);
    }

    void step_to(uint64_t events, bool is_sync) {
        if (events <= events_at_step_.back()) return;
        if (is_sync) syncs_.insert(count());
        events_at_step_.push_back(events);
        replies_.note_recorded(writer_);
    }

    const Notes notes_;
    ObservationWriter observations_;
    const std::string file_;
    Replies replies_{file_, *this};
    std::set<pid_t> processes_;  // The living ones, but for the first.
    std::set<uint64_t> syncs_;   // These steps make something durable.
    std::vector<uint64_t> events_at_step_{0};
    os::File recording_, tested_;
    pid_t writer_ = 0;  // The process that writes the recording.
    WriterEnd writer_end_ = WriterEnd::none;
    pid_t first_process_ = 0;
    bool is_untraceable_ = false;
    bool has_stray_signal_ = false;
};

class LookWatcher final : public Observer {
  public:
    const UsedPaths& paths() const { return paths_; }

  private:
    Next begin(const FileCall& call) override {
        // A command may create an empty file only so that it can read it.
        const bool keeps_content =
            call.verb == Verb::open && (call.flags & (O_TRUNC | O_EXCL)) == 0;
        if (changes_regular_file(call) && !keeps_content) paths_.changed.insert(call.path);
        if (call.verb == Verb::open || call.verb == Verb::look)
            paths_.looked_at.insert(call.is("getdents64") ? call.path + "/" : call.path);
        return Next::ignore;
    }
    void end(const FileCall& /*call*/, std::optional<int64_t> /*result*/) override {}
    void output(std::string_view /*bytes*/) override {}

    UsedPaths paths_;
};

// The parent limits the time.
Ending trace(const std::function<void()>& become, Observer& observer, bool waits_for_descendants) {
    ::prctl(PR_SET_PDEATHSIG, SIGKILL);
    const auto body = [&](int) {
        become();
        return 127;
    };
    return Tracer().run({.body = body,
                         .watched = "",
                         .filter = Filter(Traced::workload),
                         .time_max = std::chrono::milliseconds::max(),
                         .waits_for_descendants = waits_for_descendants,
                         .goes_on = [] { return true; }},
                        observer);
}

}  // namespace

void watch_workload(const std::function<void()>& become, const std::string& file,
                    const Notes& notes) {
    std::optional<WorkloadWatcher> watcher;
    try {
        const Ending ending = trace(become, watcher.emplace(file, notes), true);
        watcher->note_faults(ending);
        if (ending.kind == Ending::Kind::exited) ::_exit(ending.number);
        notes.write(kStatusNote, std::to_string(ending.number));
    } catch (const Error& error) {
        if (watcher && !watcher->should_run_untraced())
            std::fprintf(stderr, "cinnabar: %s\n", error.message.c_str());
        else
            notes.write(kUntracedNote, error.message);
    }
    ::_exit(125);
}

void watch_looks(const std::function<void()>& become, const Notes& notes) {
    LookWatcher watcher;
    try {
        trace(become, watcher, false);
        notes.write(kLookedAtNote, packed(watcher.paths()));
    } catch (const Error& error) {
        std::fprintf(stderr, "cinnabar: %s\n", error.message.c_str());
    }
    ::_exit(0);
}

}  // namespace cinnabar::crash::command

#else

namespace cinnabar::crash::command {

void watch_workload(const std::function<void()>&, const std::string&, const Notes& notes) {
    notes.write(kUntracedNote, "this program was built without libseccomp");
    ::_exit(125);
}

void watch_looks(const std::function<void()>&, const Notes&) {
    ::_exit(125);
}

}  // namespace cinnabar::crash::command

#endif
