#include "crashkit/command/answers/feeder.hpp"

#include <algorithm>
#include <thread>

#include "crashkit/command/answers/activity.hpp"
#include "crashkit/command/answers/fed_process.hpp"

namespace cinnabar::crash::command {

namespace {

class Feeder {
  public:
    Feeder(FedProcess& process, int answers)
        : process_(process), watch_(process.id(), process.input_inode()), answers_(answers, "") {}

    // Returns false if the program has ended before it has read that.
    bool give(std::string_view bytes) {
        for (; !bytes.empty() || !process_.has_read_all(); process_.wait()) {
            if (process_.status()) return false;
            bytes.remove_prefix(process_.write(bytes));
        }
        return true;
    }

    void begin_operation() { answered_bytes_ = answers_.size(); }

    // A program with other threads or timers may never show that it is idle. The wait for its
    // answer gets shorter each time that none comes. After the last operation there is no byte to
    // read, so an answer counts only once the program sleeps.
    void await_end_of_operation(bool is_last) {
        constexpr int kWorkingWeight = 50;  // So much longer is the wait while it works.
        if (is_last) patience_ = kPatienceMax;
        for (Duration waited{0}; waited < patience_; std::this_thread::sleep_for(kPause)) {
            const bool has_answered = answers_.size() != answered_bytes_;
            if (has_answered && waited > Duration(0)) patience_ = kPatienceMax;
            if (process_.status()) return;
            if (has_answered && !is_last && !watch_.is_away_from_input()) return;
            const Activity activity = watch_.now();
            if (activity <= (has_answered ? Activity::sleeps : Activity::awaits_input)) return;
            waited += activity == Activity::works ? kPause / kWorkingWeight : kPause;
        }
        patience_ = std::max(patience_ * 3 / 4, kPatienceMin);
    }

  private:
    using Duration = std::chrono::microseconds;
    static constexpr Duration kPause{500}, kPatienceMin{2'000}, kPatienceMax{250'000};

    FedProcess& process_;
    ActivityWatch watch_;
    const os::File answers_;
    uint64_t answered_bytes_ = 0;  // So many were there when the operation began.
    Duration patience_ = kPatienceMax;
};

Result<void> print(std::string line) {
    line += '\n';
    if (::write(STDOUT_FILENO, line.data(), line.size()) == std::ssize(line)) return {};
    return fail(os::system_error(errno, "record the end of an operation"));
}

}  // namespace

Result<int> feed_one_by_one(const std::vector<std::string>& command, const Script& script,
                            int answers) {
    const auto started = FedProcess::start(command, answers, STDERR_FILENO, false);
    if (!started) return fail(started.error());
    FedProcess& process = **started;
    Feeder feeder(process, answers);
    for (size_t index = 0; index <= script.operations(); ++index) {
        const bool is_end = index == script.operations();
        const std::string_view line = is_end ? std::string_view() : script.text_of(index);
        if (!feeder.give(line.substr(0, 1))) break;
        if (index == 0) feeder.begin_operation();  // A greeting is not an answer.
        feeder.await_end_of_operation(is_end);
        const auto printed = print(index == 0 ? std::string(kStartLine)
                                              : std::to_string(script.number_of(index - 1)));
        if (!printed) return fail(printed.error());
        feeder.begin_operation();
        if (is_end || !feeder.give(line.substr(1))) break;
    }
    process.close_input();
    while (!process.status()) process.wait();
    return *process.status();
}

std::optional<size_t> operations_over(std::string_view printed) {
    const auto lines = static_cast<size_t>(std::ranges::count(printed, '\n'));
    return lines == 0 ? std::nullopt : std::optional(lines - 1);
}

}  // namespace cinnabar::crash::command
