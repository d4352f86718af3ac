#include "crashkit/command/answers/answer_commands.hpp"

#include <sys/prctl.h>
#include <sys/wait.h>

#include <csignal>
#include <cstdio>
#include <filesystem>

#include "base/crc32c.hpp"
#include "base/throwing.hpp"
#include "crashkit/command/answers/equivalence.hpp"
#include "crashkit/command/answers/feeder.hpp"
#include "crashkit/explain/image_file.hpp"
#include "crashkit/mapped/record/file_before.hpp"
#include "crashkit/search/fields.hpp"

namespace cinnabar::crash::command {

namespace {

constexpr int kCannotRun = 126;
// A traced program takes up to so many times as long as a clean run.
constexpr int kSlowdownMax = 20;

[[noreturn]] void exit_for(const Error& error, int output) {
    ::dprintf(output, "cinnabar: %s\n", error.message.c_str());
    ::_exit(kCannotRun);
}

// A recovery is a process of the tester. It runs the program, and prints the packed Answers.
class AnswerCommands final : public Commands {
  public:
    // Throws Error.
    explicit AnswerCommands(const RunRequest& request)
        : request_(request),
          script_(value_of(Script::read(request.operations_file, request.queries_file))),
          program_(value_of(Program::of(request.workload, request.tested_path()))),
          runs_(program_, script_, request.tested_path(), request.notes_folder() + "/copies",
                request.options.workload_time_max) {
        const auto began = std::chrono::steady_clock::now();
        runs_.whole();
        time_for_workload_ = kSlowdownMax * std::chrono::ceil<std::chrono::milliseconds>(
                                                std::chrono::steady_clock::now() - began);
        runs_.limit_time(request.options.search.recovery_time_max + time_for_workload_);
        equivalence_.emplace(script_, runs_);
        clean_exit_code_ = runs_.whole().number;
    }

    // The exit code of a clean run is no failure. A signal is passed on as a shell does it.
    void become_workload() const override {
        const auto answers = file_for_answers();
        if (!answers) exit_for(answers.error(), STDERR_FILENO);
        const auto status = feed_one_by_one(request_.workload, script_, answers->descriptor());
        if (!status) exit_for(status.error(), STDERR_FILENO);
        if (WIFSIGNALED(*status)) ::_exit(128 + WTERMSIG(*status));
        ::_exit(WEXITSTATUS(*status) == clean_exit_code_ ? 0 : WEXITSTATUS(*status));
    }

    void become_recovery(const std::string& image, int input, int output) const override {
        const auto printed = explain::read_file(os::File(input, "the acknowledged operations"));
        if (!printed) exit_for(os::system_error(errno, "read the acknowledgements"), output);
        become_program(image, equivalence_->input_after(operations_over(*printed)), output);
    }

    void become_repair(const std::string& image, int, int output) const override {
        become_program(image, "", output);
    }

    bool recovery_continues_workload() const override { return true; }
    std::chrono::milliseconds time_for_workload() const override { return time_for_workload_; }
    size_t said_bytes_max() const override { return kAnswersBytesMax + (size_t{64} << 10); }

    std::string digest_of(const RecoveryOutput& output) const override {
        if (!has_answers(output)) return failure_of(output).text();
        const auto answers = FieldReader{output.said}.next<Answers>();
        return "the program " + answers.end_text() + " after answers with the checksum " +
               std::to_string(crc32c(0, answers.output.data(), answers.output.size()));
    }

    Result<RecoveryEnd> judge(const RecoveryOutput& output, std::string_view printed) override {
        if (!has_answers(output)) return failure_of(output);
        const auto answers = FieldReader{output.said}.next<Answers>();
        const Equivalence::Over over = operations_over(printed);
        return caught_any([&] {
            std::string wrong = equivalence_->verdict_on(answers, over);
            if (!wrong.empty() && !over && is_refusal(answers)) {
                has_refused_ = true;
                wrong.clear();
            }
            return RecoveryEnd(false, wrong.empty() ? 0 : 1, wrong);
        });
    }

    explain::Deadline promise_of(const std::string& line) const override {
        return {explain::Deadline::Kind::end_of_operation,
                line == kStartLine ? explain::Phrase("the program reads its first operation")
                                   : "operation " + explain::Phrase::data(line) + " is over"};
    }

    void add_remarks(Report& report) const override {
        if (has_refused_)
            report.remarks.push_back(
                {"the program refuses some images of a crash during its first start, which is "
                 "accepted because they have no data yet",
                 "", 1});
        if (report.clean() && script_.size() == script_.operations())
            report.remarks.push_back(
                {"without --queries, a loss shows only if a later operation reads that data", "",
                 1});
    }

  private:
    static bool has_answers(const RecoveryOutput& output) {
        return !output.is_signal && output.number == 0;
    }
    static RecoveryEnd failure_of(const RecoveryOutput& output) {
        return {output.is_signal, output.number, output.said};
    }

    // Each mode's tracer must not take it for data of the workload. That of a file ignores the
    // notes, and that of a directory ignores a file without a name.
    Result<os::File> file_for_answers() const {
        const std::string path = request_.notes().path_of("answers");
        if (request_.directory.empty()) return os::File::open(path, O_WRONLY | O_CREAT | O_TRUNC);
        if (const auto file = os::File::in_memory(0)) return *file;
        return fail(os::system_error(errno, "create a file in memory"));
    }

    bool is_refusal(const Answers& answers) const {
        return !runs_.has_initial_data() && answers.end == Answers::End::exit &&
               answers.number != 0 && answers.number <= 128;
    }

    [[noreturn]] void become_program(const std::string& image, std::string_view input,
                                     int output) const {
        const auto answers = program_.run(image, input);
        if (!answers) exit_for(answers.error(), output);
        const std::string bytes = packed(*answers);
        std::FILE* const file = ::fdopen(output, "w");
        const bool is_written = file != nullptr &&
                                std::fwrite(bytes.data(), 1, bytes.size(), file) == bytes.size() &&
                                std::fflush(file) == 0;
        ::_exit(is_written ? 0 : kCannotRun);
    }

    const RunRequest& request_;
    const Script script_;
    const Program program_;
    CleanRuns runs_;
    std::optional<Equivalence> equivalence_;
    std::chrono::milliseconds time_for_workload_{0};
    int clean_exit_code_ = 0;
    bool has_refused_ = false;
};

// The copies must neither contain nor replace the user's data.
Result<void> check_places(const RunRequest& request) {
    const std::string tested = without_links(request.tested_path()) + "/",
                      notes = without_links(request.notes_folder()) + "/";
    std::error_code ignored;
    const bool is_directory = std::filesystem::is_directory(tested, ignored);
    if (is_directory && request.directory.empty())
        return fail(Errc::invalid_argument,
                    "--file: with --operations, name the file itself, and not its directory");
    if (!is_directory && request.file.empty())
        return fail(Errc::not_found,
                    "'" + request.directory + "' is not a directory; create it first");
    if (is_directory && (without_links(".") + "/")
                            .starts_with(std::filesystem::path(tested).lexically_normal().native()))
        return fail(Errc::invalid_argument,
                    "--operations: every word would name a file of the tested directory; run this "
                    "command from outside of it");
    if (std::filesystem::is_symlink(request.notes_folder(), ignored) || tested.starts_with(notes) ||
        notes.starts_with(std::filesystem::path(tested).lexically_normal().native()))
        return fail(Errc::invalid_argument,
                    "--image-dir: each run replaces '" + request.notes_folder() +
                        "', so that must be no link, and be apart from the tested path");
    if (!std::filesystem::is_directory(request.image_folder(), ignored))
        return fail(Errc::not_found,
                    "'" + request.image_folder() + "' is not a directory; create it first");
    return {};
}

}  // namespace

Result<std::unique_ptr<Commands>> answer_commands_of(const RunRequest& request) {
    if (const auto apart = check_places(request); !apart) return fail(apart.error());
    std::signal(SIGCHLD, SIG_DFL);       // Children are reaped unseen if it is ignored.
    ::prctl(PR_SET_CHILD_SUBREAPER, 1);  // What a clean run leaves behind is then reaped at once.
    return caught_any(
        [&]() -> std::unique_ptr<Commands> { return std::make_unique<AnswerCommands>(request); });
}

}  // namespace cinnabar::crash::command
