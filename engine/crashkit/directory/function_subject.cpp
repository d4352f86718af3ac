// run_directory: the workload, the recovery and the oracle are functions. The workload's history
// reaches the tracer as lines of output, each of which starts with a letter for its meaning.
#include <unistd.h>

#include <algorithm>
#include <cstring>
#include <new>

#include "cinnabar/crash_directory.hpp"
#include "crashkit/directory/subject.hpp"
#include "crashkit/explain/text.hpp"
#include "crashkit/search/thrown_by.hpp"
#include "crashkit/trace/failures.hpp"

namespace cinnabar::crash {

namespace {

// The first letter of a line of the workload.
constexpr char kBegun = 'b', kAcknowledged = 'a', kMisused = 'm', kWorkloadThrew = 't';
// The first letter of a recovery's output.
constexpr char kDigest = 'd', kRecoveryThrew = 't', kOutOfMemory = 'o';

std::string unescaped(std::string_view line) {
    std::string text;
    for (size_t at = 0; at < line.size(); ++at) {
        const bool is_escape = line[at] == '\\' && at + 3 < line.size();
        text += is_escape
                    ? static_cast<char>(std::stoi(std::string(line.substr(at + 2, 2)), nullptr, 16))
                    : line[at];
        at += is_escape ? 3 : 0;
    }
    return text;
}

// A line that is incomplete does not count yet.
template <class Take>
void each_event(std::string_view printed, const Take& take) {
    for (size_t end = 0; (end = printed.find('\n')) != printed.npos; printed.remove_prefix(end + 1))
        if (end > 0) take(printed[0], unescaped(printed.substr(1, end - 1)));
}

}  // namespace

class FunctionSubject final : public directory::Subject {
  public:
    FunctionSubject(const Test& test, const Options& options) : test_(test), options_(options) {}

    int work(std::string_view printed, int output) override {
        const auto send = [output](char meaning, const std::string& text) {
            write_all(output, meaning + printable(text, "\\") + "\n");
        };
        History history = history_of(printed);
        history.begun_ = [&](size_t operation, const std::string& what) {
            send(kBegun, std::to_string(operation) + " " + what);
        };
        history.tell_ = [&](const std::string&, std::optional<size_t> operation) {
            if (operation) send(kAcknowledged, std::to_string(*operation));
        };
        history.misuse_ = [&](const std::string& what) { send(kMisused, what); };
        if (const auto thrown = thrown_by([&] { test_.workload(history); }))
            send(kWorkloadThrew, *thrown);
        return 0;
    }

    int recover(const std::string& image, std::string_view, int output) override {
        std::string said;
        const auto thrown = thrown_by([&] {
            try {
                said = kDigest + test_.recover_file(image);
            } catch (const std::bad_alloc&) {
                said = kOutOfMemory;
            }
        });
        write_all(output, thrown ? kRecoveryThrew + *thrown : said);
        return 0;
    }

    bool recovery_reads_output() const override { return false; }

    Verdict judge(Ending ending, const std::string& said, std::string_view printed) override {
        if (ending.kind == Ending::Kind::signalled)
            return {ViolationKind::crashed, std::string("recovery died: ") +
                                                ::strsignal(ending.number) + " (signal " +
                                                std::to_string(ending.number) + ")"};
        if (ending.number != 0 || said.empty())
            return {ViolationKind::crashed,
                    "recovery exited with code " + std::to_string(ending.number)};
        if (said[0] == kRecoveryThrew)
            return {ViolationKind::threw, "recovery threw: " + said.substr(1)};
        if (said[0] == kOutOfMemory)
            return {ViolationKind::out_of_memory,
                    "recovery exceeded its memory limit of " +
                        size_text(options_.recovery_memory_bytes_max)};
        return ask_oracle(test_.check, std::string_view(said).substr(1), history_of(printed));
    }

    directory::OutputLine meaning_of(std::string_view line) const override {
        using Kind = sim::Trace::Kind;
        if (line.empty()) return {};
        const std::string number(line.substr(1, line.find(' ') - 1));
        if (line[0] == kBegun) return {Kind::begin, "begin of operation " + number};
        if (line[0] != kAcknowledged) return {};
        return {Kind::acknowledge, "acknowledged operation " + number,
                explain::Deadline::of_operation(number)};
    }

    void complete(std::string_view printed, Report& report) const override {
        each_event(printed, [&](char meaning, const std::string& text) {
            if (meaning != kMisused && meaning != kWorkloadThrew) return;
            Violation& violation = report.violations.emplace_back();
            violation.kind =
                meaning == kMisused ? ViolationKind::misuse : ViolationKind::workload_threw;
            violation.what = meaning == kMisused ? text : "the workload threw: " + text;
        });
    }

    std::string replay_text(const std::string& token, size_t) const override { return token; }

  private:
    const History& history_of(std::string_view printed) {
        if (printed == parsed_) return history_;
        parsed_ = printed;
        history_ = History();
        each_event(printed, [&](char meaning, const std::string& text) {
            if (meaning == kBegun) history_.begin(text.substr(text.find(' ') + 1));
            if (meaning == kAcknowledged) history_.acknowledge(std::stoul(text));
        });
        return history_;
    }

    const Test& test_;
    const Options& options_;
    std::string parsed_;
    History history_;
};

Result<Report> run_directory(const std::string& directory, const Test& test,
                             const DirectoryOptions& options) {
    const bool runs_workload = !options.uses_recording || options.failing_calls.restarts;
    if ((!test.workload && runs_workload) || !test.recover_file || !test.check || test.recover)
        return fail(
            Errc::invalid_argument,
            "a directory test needs workload, recover_file and check, and takes no recover");
    FunctionSubject subject(test, options.search);
    return directory::run_subject(directory, subject, options);
}

}  // namespace cinnabar::crash
