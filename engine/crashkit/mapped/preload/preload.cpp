// The library that `cinnabar crash run --file` preloads into a workload or a recovery command. It
// replaces libpmem's functions there, and writes what the program does to the file into a
// recording (notes.hpp).
#include <fcntl.h>
#include <sys/file.h>
#include <unistd.h>

#include <algorithm>
#include <atomic>
#include <cerrno>
#include <cstdio>
#include <cstdlib>
#include <filesystem>
#include <string>
#include <utility>

#include "crashkit/mapped/record/foreign.hpp"
#include "crashkit/mapped/record/notes.hpp"
#include "crashkit/mapped/record/recording_file.hpp"
#include "crashkit/mapped/record/recording_lock.hpp"

#ifdef CINNABAR_WITH_INSTRUCTIONS
#include "crashkit/mapped/preload/instructions/instruction_tracer.hpp"
#endif

namespace cinnabar::crash::preload {
namespace {

std::string setting(const char* name) {
    const char* value = std::getenv(name);
    return value == nullptr ? "" : value;
}

std::string whole_environment() {
    std::string all;
    for (char** variable = environ; variable != nullptr && *variable != nullptr; ++variable)
        all.append(*variable).push_back('\0');
    return all;
}

StoreTracer* new_tracer([[maybe_unused]] const Notes& notes) {
#ifdef CINNABAR_WITH_INSTRUCTIONS
    if (setting(kCallsOnlyVariable).empty())
        return new InstructionTracer(
            notes, setting(kFirstRulesVariable).empty() ? Rules::current : Rules::first);
#endif
    return new StoreTracer;
}

// It is never destroyed, because a thread that outlives main() may still use it.
class Preloaded {
  public:
    // The constructors of the program's libraries have run, and may have mapped the file.
    Preloaded() : tracer_(new_tracer(notes_)) {
        watch();
        for (const ProcessMapping& mapping : foreign_.candidates().first_mappings())
            tracer_->after_mapping(reinterpret_cast<void*>(mapping.begin),
                                   mapping.end - mapping.begin, true);
    }
    // In the child of a process that has not used the file yet.
    explicit Preloaded(Preloaded* parent)
        : file_(parent->file_),
          notes_(parent->notes_),
          sector_bytes_(parent->sector_bytes_),
          tracer_(parent->tracer_) {
        foreign_.candidates().inherit(parent->foreign_.candidates());
        watch();
    }

    bool is_of(pid_t process) const { return process == process_; }
    bool has_found() const { return foreign_.found(); }

    void finish() {
        std::fflush(stdout);
        const RecordingLock lock;
        foreign_.adopt();
        tracer_->before_end();
        recorder_.end();
        foreign_.end();
        Foreign::watch(nullptr);
    }

  private:
    void watch() {
        foreign_.set_sector_bytes(sector_bytes_);
        foreign_.listen({.claim = [this] { return claim(); },
                         .on_child = [this] { notes_.add({Note::Kind::child}); },
                         .on_mapping = [this](int file) { note_mapped_file(file); }});
        Foreign::watch(&foreign_);
    }

    bool claim() {
        const int lock =
            ::open(notes_.path_of(kLockNote).c_str(), O_RDWR | O_CREAT | O_CLOEXEC, 0600);
        if (lock >= 0 && ::flock(lock, LOCK_EX | LOCK_NB) != 0) {
            ::close(lock);
            notes_.add({Note::Kind::together});
            return false;
        }
        is_recording_ = recording_.create();
        if (!is_recording_)
            errno == EEXIST ? notes_.add({Note::Kind::second}) : give_up(recording_.path());
        return is_recording_;
    }

    void record(const Event& event) {
        if (!is_recording_) return;
        if (event.kind == Event::Kind::attach) {
            notes_.add({Note::Kind::path, foreign_.mapped_path()});
            notes_.add({Note::Kind::began_with, foreign_.began_with()});
            has_output_ = output_.get() >= 0 || errno != ENOENT;
            if (has_output_) notes_.add({Note::Kind::environment, environment_});
        }
        if (has_output_ && event.kind > Event::Kind::content && event.kind < Event::Kind::problem)
            if (std::string bytes = new_output(); !bytes.empty())
                append({.kind = Event::Kind::print, .bytes = std::move(bytes)});
        append(event);
    }

    // Opening /dev/stdout anew may truncate the file, and then all its content is new.
    std::string new_output() {
        constexpr size_t kTailBytes = 256;
        if (output_.get() < 0) {
            if (errno != ENOENT) give_up(output_.path());
            return "";
        }
        std::string bytes = output_.read_from(printed_ - tail_.size());
        if (!bytes.starts_with(tail_)) {
            tail_.clear();
            printed_ = 0;
            bytes = output_.read_from(0);
        }
        std::string added = bytes.substr(tail_.size());
        printed_ += added.size();
        tail_ = bytes.substr(bytes.size() - std::min(bytes.size(), kTailBytes));
        return added;
    }

    void note_mapped_file(int file) const {
        std::error_code error;
        const auto path =
            std::filesystem::read_symlink("/proc/thread-self/fd/" + std::to_string(file), error);
        if (!error) notes_.add({Note::Kind::mapped_file, path});
    }

    void append(const Event& event) {
        if (is_recording_ && !recording_.append(event)) give_up(recording_.path());
    }

    void give_up(const std::string& path) {
        std::perror(("cinnabar: " + path).c_str());
        if (is_recording_.exchange(false)) recording_.discard();
    }

    const pid_t process_ = ::getpid();
    const std::string file_ = setting(kFileVariable);
    const Notes notes_{setting(kNotesVariable)};
    const uint64_t sector_bytes_ = std::strtoull(setting(kSectorVariable).c_str(), nullptr, 10);
    const std::string environment_ = whole_environment();
    RecordingWriter recording_{notes_.path_of(kRecordingNote)};
    KeptFile output_{notes_.path_of(kOutputNote), O_RDONLY};
    bool has_output_ = false;  // A recovery command has no such file.
    std::atomic<bool> is_recording_ = false;
    size_t printed_ = 0;  // the length of that file
    std::string tail_;    // its last bytes
    Recorder recorder_{[this](const Event& event) { record(event); }};
    StoreTracer* const tracer_;
    Foreign foreign_{file_, recorder_, tracer_};
};

Preloaded* the_preloaded = nullptr;
pid_t forked_from = 0;

// A program that becomes a daemon maps the file in a child of itself.
void begin_in_child() {
    if (the_preloaded->is_of(forked_from) && !the_preloaded->has_found())
        the_preloaded = new Preloaded(the_preloaded);
}

void end(int /*status*/, void* /*argument*/) {
    if (the_preloaded->is_of(::getpid())) the_preloaded->finish();
}

[[gnu::constructor]] void begin() {
    if (setting(kFileVariable).empty()) return;
    // What a C program prints counts as soon as a line ends. Others have to flush their output.
    std::setvbuf(stdout, nullptr, _IOLBF, 0);
    the_preloaded = new Preloaded;
    ::pthread_atfork([] { forked_from = ::getpid(); }, nullptr, begin_in_child);
    // A destructor, or a function of atexit, would run before those of the program's libraries.
    ::on_exit(end, nullptr);
}

}  // namespace
}  // namespace cinnabar::crash::preload
