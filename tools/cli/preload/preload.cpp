// The library that `cinnabar crash run --file` preloads into a workload or a recovery command. It
// replaces libpmem's functions there, and writes what the program does to the file into a
// recording (notes.hpp).
#include <fcntl.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <unistd.h>

#include <atomic>
#include <cerrno>
#include <cstdio>
#include <cstdlib>
#include <string>

#include "crashkit/crash/foreign.hpp"
#include "notes.hpp"

namespace cinnabar::tool {
namespace {

using crash::Event;

std::string setting(const char* name) {
    const char* value = std::getenv(name);
    return value == nullptr ? "" : value;
}

// It is never destroyed, because a thread that outlives main() may still use it.
class Preloaded {
  public:
    Preloaded() : foreign_(file_, recorder_) { watch(); }
    // In the child of a process that has not used the file yet.
    explicit Preloaded(const Preloaded* parent)
        : file_(parent->file_),
          notes_(parent->notes_),
          sector_bytes_(parent->sector_bytes_),
          foreign_(file_, recorder_, parent->foreign_) {
        watch();
    }

    bool is_of(pid_t process) const { return process == process_; }
    bool has_found() const { return foreign_.found(); }

    void finish() {
        std::fflush(stdout);
        foreign_.adopt();
        recorder_.end();
        foreign_.end();
        crash::Foreign::watch(nullptr);
    }

  private:
    void watch() {
        foreign_.set_sector_bytes(sector_bytes_);
        foreign_.claim_by([this] { return claim(); });
        foreign_.on_child([this] { notes_.write(kChildNote); });
        crash::Foreign::watch(&foreign_);
    }

    bool claim() {
        const int lock =
            ::open(notes_.path_of(kLockNote).c_str(), O_RDWR | O_CREAT | O_CLOEXEC, 0600);
        if (lock >= 0 && ::flock(lock, LOCK_EX | LOCK_NB) != 0) {
            ::close(lock);
            notes_.write(kTogetherNote);
            return false;
        }
        const int file = ::open(recording_.c_str(), O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600);
        if (file < 0 && errno == EEXIST) notes_.write(kSecondNote);
        if (file < 0 && errno != EEXIST) std::perror(("cinnabar: " + recording_).c_str());
        if (file >= 0) ::close(file);
        return is_recording_ = file >= 0;
    }

    void record(const Event& event) {
        if (!is_recording_) return;
        struct stat output = {};
        if (event.kind == Event::Kind::attach) {
            notes_.write(kPathNote, foreign_.mapped_path());
            notes_.write(kBeganNote, foreign_.began_with());
        } else if (event.kind < Event::Kind::problem && ::stat(output_.c_str(), &output) == 0 &&
                   output.st_size > printed_) {
            printed_ = output.st_size;
            append({Event::Kind::print, "", static_cast<uint64_t>(printed_)});
        }
        append(event);
    }

    // The program may close any descriptor that stays open, and reuse its number.
    void append(const Event& event) {
        const std::string bytes = encoded(event);
        const int file = ::open(recording_.c_str(), O_WRONLY | O_APPEND | O_CLOEXEC);
        size_t done = 0;
        for (ssize_t part = 1; is_recording_ && part > 0 && done < bytes.size();) {
            part = TEMP_FAILURE_RETRY(::write(file, &bytes[done], bytes.size() - done));
            done += part > 0 ? static_cast<size_t>(part) : 0;
        }
        if (done < bytes.size() && is_recording_.exchange(false)) {
            std::perror(("cinnabar: " + recording_).c_str());
            (void)::truncate(recording_.c_str(), 0);
        }
        if (file >= 0) ::close(file);
    }

    const pid_t process_ = ::getpid();
    const std::string file_ = setting(kFileVariable);
    const Notes notes_{setting(kNotesVariable)};
    const uint64_t sector_bytes_ = std::strtoull(setting(kSectorVariable).c_str(), nullptr, 10);
    const std::string recording_ = notes_.path_of(kRecordingNote);
    const std::string output_ = notes_.path_of(kOutputNote);
    std::atomic<bool> is_recording_ = false;
    off_t printed_ = 0;
    crash::Recorder recorder_{[this](const Event& event) { record(event); }};
    crash::Foreign foreign_;
};

Preloaded* the_preloaded = nullptr;
pid_t forked_from = 0;

// A program that becomes a daemon maps the file in a child of itself.
void begin_in_child() {
    if (the_preloaded->is_of(forked_from) && !the_preloaded->has_found())
        the_preloaded = new Preloaded(the_preloaded);
}

[[gnu::constructor]] void begin() {
    if (setting(kFileVariable).empty()) return;
    // What a C program prints counts as soon as a line ends. Others have to flush their output.
    std::setvbuf(stdout, nullptr, _IOLBF, 0);
    the_preloaded = new Preloaded;
    ::pthread_atfork([] { forked_from = ::getpid(); }, nullptr, begin_in_child);
}

[[gnu::destructor]] void end() {
    if (the_preloaded != nullptr && the_preloaded->is_of(::getpid())) the_preloaded->finish();
}

}  // namespace
}  // namespace cinnabar::tool
