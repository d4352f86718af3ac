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
#include <string>
#include <utility>

#include "crashkit/crash/foreign.hpp"
#include "notes.hpp"

namespace cinnabar::tool {
namespace {

using crash::Event;
using crash::KeptFile;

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
        is_recording_ = recording_.get(O_CREAT | O_EXCL) >= 0;
        if (!is_recording_) errno == EEXIST ? notes_.write(kSecondNote) : give_up(recording_);
        return is_recording_;
    }

    void record(const Event& event) {
        if (!is_recording_) return;
        if (event.kind == Event::Kind::attach) {
            notes_.write(kPathNote, foreign_.mapped_path());
            notes_.write(kBeganNote, foreign_.began_with());
            if (output_.get() >= 0)
                (void)explain::write_file(notes_.path_of(kEnvironmentNote),
                                          std::as_bytes(std::span(environment_)));
        }
        if (event.kind > Event::Kind::content && event.kind < Event::Kind::problem)
            if (std::string bytes = new_output(); !bytes.empty())
                append({.kind = Event::Kind::print, .bytes = std::move(bytes)});
        append(event);
    }

    // Opening /dev/stdout anew may truncate the file, and then all its content is new. A recovery
    // command has no such file.
    std::string new_output() {
        constexpr size_t kTailBytes = 256;
        const int file = output_.get();
        if (file < 0 && errno != ENOENT) give_up(output_);
        const auto read_from = [file](size_t offset) {
            return explain::read_file({file, {}}, offset).value_or("");
        };
        std::string bytes = read_from(printed_ - tail_.size());
        if (!bytes.starts_with(tail_)) {
            tail_.clear();
            printed_ = 0;
            bytes = read_from(0);
        }
        std::string added = bytes.substr(tail_.size());
        printed_ += added.size();
        tail_ = bytes.substr(bytes.size() - std::min(bytes.size(), kTailBytes));
        return added;
    }

    void append(const Event& event) {
        const std::string bytes = encoded(event);
        for (size_t done = 0; is_recording_ && done < bytes.size();) {
            const int file = recording_.get();
            const ssize_t part =
                file < 0 ? -1
                         : TEMP_FAILURE_RETRY(::write(file, &bytes[done], bytes.size() - done));
            if (part <= 0) return give_up(recording_);
            done += static_cast<size_t>(part);
        }
    }

    void give_up(const KeptFile& failed) {
        std::perror(("cinnabar: " + failed.path()).c_str());
        if (is_recording_.exchange(false)) (void)::ftruncate(recording_.get(), 0);
    }

    const pid_t process_ = ::getpid();
    const std::string file_ = setting(kFileVariable);
    const Notes notes_{setting(kNotesVariable)};
    const uint64_t sector_bytes_ = std::strtoull(setting(kSectorVariable).c_str(), nullptr, 10);
    const std::string environment_ = whole_environment();
    KeptFile recording_{notes_.path_of(kRecordingNote), O_WRONLY | O_APPEND};
    KeptFile output_{notes_.path_of(kOutputNote), O_RDONLY};
    std::atomic<bool> is_recording_ = false;
    size_t printed_ = 0;  // the length of that file
    std::string tail_;    // its last bytes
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
