#include "crashkit/command/run_directory.hpp"

#ifdef CINNABAR_WITH_CRASH_DIRECTORY

#include <poll.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <unistd.h>

#include <chrono>
#include <utility>

#include "crashkit/command/accepted_file.hpp"
#include "crashkit/command/commands.hpp"
#include "crashkit/directory/context.hpp"
#include "crashkit/directory/subject.hpp"
#include "crashkit/explain/text.hpp"
#include "crashkit/trace/failures.hpp"
#include "os/file.hpp"
#include "os/interruption.hpp"

namespace cinnabar::crash::command {

namespace {

int file_with(std::string_view printed) {
    const int file = ::memfd_create("cinnabar-acknowledged", MFD_CLOEXEC);
    write_all(file, printed);
    return file;
}

class CommandSubject final : public directory::Subject {
  public:
    CommandSubject(const RunRequest& request, Commands& commands)
        : request_(request), commands_(commands) {}

    int work(std::string_view, int output) override {
        ::dup2(output, STDOUT_FILENO);
        commands_.become_workload();
        return 127;
    }

    int recover(const std::string& image, std::string_view printed, int output) override {
        commands_.become_recovery(image, file_with(printed), output);
        return 127;
    }

    int repair(const std::string& image, std::string_view printed, int output) override {
        commands_.become_repair(image, file_with(printed), output);
        return 127;
    }

    bool recovery_reads_output() const override { return true; }

    Verdict judge(Ending ending, const std::string& said, std::string_view printed) override {
        const RecoveryEnd end = value_of(commands_.judge(
            {ending.kind == Ending::Kind::signalled, ending.number, said}, printed));
        if (end.refuses() && printed.empty())
            return {ViolationKind::wrong,
                    "the recovery command rejected the image, although it accepts the data that "
                    "the directory started with" +
                        end.output_text(),
                    true};
        const std::string what =
            end.verdict(!printed.empty(), request_.options.search.recovery_memory_bytes_max);
        if (end.could_not_run())
            throw_error(Errc::invalid_argument,
                        "--recover-cmd '" + request_.recover_command + "': " + what);
        return {ViolationKind::wrong, what};
    }

    directory::OutputLine meaning_of(std::string_view line) const override {
        constexpr size_t bytes_max = 400;
        const std::string text = printable(line.substr(0, bytes_max));
        return {sim::Trace::Kind::print, text, commands_.promise_of(text)};
    }

    void complete(std::string_view, Report& report) const override {
        commands_.add_remarks(report);
    }

    std::string replay_text(const std::string& token, size_t index) const override {
        return request_.command_of(token, index);
    }

  private:
    const RunRequest& request_;
    Commands& commands_;
};

// Each run of the workload needs the same input, so a pipe is replaced by a copy of its
// content. A pipe that stays silent is taken to be unused.
Result<void> keep_input(const RunRequest& request) {
    constexpr int kSilenceMilliseconds = 1000;
    constexpr size_t kBytesMax = size_t{256} << 20;
    struct stat status = {};
    pollfd input{STDIN_FILENO, POLLIN, 0};
    if (::fstat(STDIN_FILENO, &status) != 0 || !S_ISFIFO(status.st_mode) ||
        ::poll(&input, 1, kSilenceMilliseconds) <= 0)
        return {};
    const os::Descriptor copy(::memfd_create("cinnabar-input", MFD_CLOEXEC));
    std::string buffer(size_t{64} << 10, '\0');
    size_t bytes = 0;
    bool has_waited = false;
    while (!os::Interruption::has_come() && bytes <= kBytesMax) {
        if (::poll(&input, 1, kSilenceMilliseconds) <= 0) {
            if (!std::exchange(has_waited, true) && !os::Interruption::has_come())
                request.say("the test waits for the end of standard input, which each run gets");
            continue;
        }
        const ssize_t length = ::read(STDIN_FILENO, buffer.data(), buffer.size());
        if (length <= 0) break;
        write_all(copy.get(), {buffer.data(), static_cast<size_t>(length)});
        bytes += static_cast<size_t>(length);
    }
    if (bytes > kBytesMax || ::lseek(copy.get(), 0, SEEK_CUR) != static_cast<off_t>(bytes) ||
        ::lseek(copy.get(), 0, SEEK_SET) != 0 || ::dup2(copy.get(), STDIN_FILENO) < 0)
        return fail(Errc::invalid_argument,
                    "cannot keep the standard input for each run, as only " + size_text(kBytesMax) +
                        " fit; redirect it from a file");
    return {};
}

}  // namespace

Result<Report> test_directory(const RunRequest& request) {
    auto accepted = read_accepted(request.accepted_file);
    if (!accepted) return fail(accepted.error());
    if (directory::reruns_workload(request.options))
        if (const auto kept = keep_input(request); !kept) return fail(kept.error());
    const auto commands = commands_of(request);
    if (!commands) return fail(commands.error());
    const Progress progress = request.new_progress();
    DirectoryOptions options = request.options;
    options.search.recovery_time_max += (*commands)->time_for_workload();
    options.accepted = std::move(*accepted);
    options.on_progress = [&](const std::string& text) {
        progress(text);
        return !os::Interruption::has_come();
    };
    CommandSubject subject(request, **commands);
    return directory::run_subject(request.directory, subject, options);
}

Result<void> replay_directory(const RunRequest& request) {
    return restore_directory(request.image_folder(), request.replay, request.replayed_file);
}

}  // namespace cinnabar::crash::command

#else

namespace cinnabar::crash::command {

Result<Report> test_directory(const RunRequest&) {
    return fail(Errc::not_found,
                "--dir: this program was built without libseccomp; install libseccomp-dev and "
                "build it again");
}

Result<void> replay_directory(const RunRequest& request) {
    return fail(test_directory(request).error());
}

}  // namespace cinnabar::crash::command

#endif
