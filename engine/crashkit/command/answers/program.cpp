#include "crashkit/command/answers/program.hpp"

#include <algorithm>
#include <cstring>
#include <filesystem>

#include "cinnabar/types.hpp"
#include "crashkit/command/answers/fed_process.hpp"
#include "crashkit/command/answers/script.hpp"
#include "crashkit/command/replaced.hpp"
#include "crashkit/mapped/record/file_before.hpp"
#include "crashkit/search/suspensions.hpp"
#include "os/interruption.hpp"

namespace cinnabar::crash::command {

namespace {

constexpr size_t kErrorsBytesMax = 2048;

// Returns what follows `tested` in the path, if that is the same or below it.
std::optional<std::string> rest_of_path(const std::string& path, const std::string& tested) {
    if (path.empty() || path.starts_with('-')) return std::nullopt;
    const std::string resolved = without_links(path);
    if (resolved != tested && !resolved.starts_with(tested + "/")) return std::nullopt;
    const bool lacks_slash = path.ends_with('/') && !resolved.ends_with('/');
    return resolved.substr(tested.size()) + (lacks_slash ? "/" : "");
}

// Appends what the pipe has now, and closes it at its end.
void drain(os::Descriptor& pipe, std::string& text) {
    std::array<char, 16384> bytes;  // NOLINT(cppcoreguidelines-pro-type-member-init)
    while (pipe.valid() && text.size() <= kAnswersBytesMax) {
        const ssize_t length = TEMP_FAILURE_RETRY(::read(pipe.get(), bytes.data(), bytes.size()));
        if (length < 0) return;
        if (length == 0) pipe = os::Descriptor(-1);
        text.append(bytes.data(), static_cast<size_t>(length));
    }
}

// One run of a program, whose input is written while its output is read.
class Exchange {
  public:
    Exchange(FedProcess& process, std::string_view input, Pipe& output, Pipe& errors)
        : process_(process), input_(input), output_(output.reading), errors_(errors.reading) {
        output.writing = os::Descriptor(-1);
        errors.writing = os::Descriptor(-1);
        ::fcntl(output_.get(), F_SETFL, O_NONBLOCK);
        ::fcntl(errors_.get(), F_SETFL, O_NONBLOCK);
        input_.remove_prefix(process_.write(input_.substr(0, 1)));
        has_read_ = input.empty();
        if (input.empty()) process_.close_input();
    }

    // Returns false if there is nothing more to do.
    bool advance() {
        process_.wait({output_.get(), errors_.get()});
        const std::optional<int> status = process_.status();
        const bool begins_to_read = !has_read_ && process_.has_read_all();
        drain(output_, answers.output);
        drain(errors_, answers.errors);
        answers.errors.erase(0, std::max(answers.errors.size(), kErrorsBytesMax) - kErrorsBytesMax);
        if (begins_to_read) {
            has_read_ = true;
            answers.bytes_before_input = answers.output.size();
            process_.widen_input();
        }
        if (has_read_) input_.remove_prefix(process_.write(input_));
        if (has_read_ && input_.empty()) process_.close_input();
        if (answers.output.size() > kAnswersBytesMax) {
            answers.end = Answers::End::too_much_output;
            answers.output.resize(kAnswersBytesMax);
            return false;
        }
        if (!status) return true;
        answers.end = WIFSIGNALED(*status) ? Answers::End::signal : Answers::End::exit;
        answers.number = WIFSIGNALED(*status) ? WTERMSIG(*status) : WEXITSTATUS(*status);
        return false;
    }

    Answers answers;

  private:
    FedProcess& process_;
    std::string_view input_;  // This is still to be written.
    os::Descriptor& output_;
    os::Descriptor& errors_;
    bool has_read_ = false;
};

}  // namespace

std::string Answers::end_text() const {
    switch (end) {
        case End::exit: return "exits with code " + std::to_string(number);
        case End::signal: return std::string("dies (") + ::strsignal(number) + ")";
        case End::timeout: return "does not end in time";
        case End::too_much_output: break;
    }
    return "prints more than " + size_text(kAnswersBytesMax);
}

std::string Answers::end_and_reason() const {
    const std::string_view lines(errors.data(), errors.find_last_not_of('\n') + 1);
    if (lines.empty()) return end_text();
    return end_text() + ", saying " + quoted_line(lines.substr(lines.rfind('\n') + 1));
}

Result<Program> Program::of(const std::vector<std::string>& command, const std::string& tested) {
    Program program;
    program.tested_ = without_links(tested);
    if (program.tested_.size() > 1 && program.tested_.ends_with('/')) program.tested_.pop_back();
    program.arguments_.push_back({command.at(0)});
    for (const std::string& word : std::span(command).subspan(1)) {
        const size_t value = word.find('=') + 1;
        if (const auto rest = rest_of_path(word, program.tested_))
            program.arguments_.push_back({"", true, *rest});
        else if (const auto of_value = rest_of_path(word.substr(value), program.tested_))
            program.arguments_.push_back({word.substr(0, value), true, *of_value});
        else
            program.arguments_.push_back({word});
    }
    if (std::ranges::any_of(program.arguments_, &Argument::names_data)) return program;
    return fail(Errc::invalid_argument,
                "--operations: no argument of the program names '" + tested +
                    "', so it cannot be started on a copy; pass that path as an argument of its "
                    "own, or after '='");
}

std::vector<std::string> Program::command_for(const std::string& copy) const {
    std::vector<std::string> command;
    command.reserve(arguments_.size());
    for (const Argument& one : arguments_)
        command.push_back(one.names_data ? one.before + copy + one.after : one.before);
    return command;
}

Result<Answers> Program::run(const std::string& copy, std::string_view input,
                             std::chrono::milliseconds time_max) const {
    const bool is_limited = time_max.count() > 0;
    auto output = Pipe::open(), errors = Pipe::open();
    if (!output || !errors) return fail((output ? errors : output).error());
    auto process = FedProcess::start(command_for(copy), output->writing.get(),
                                     errors->writing.get(), is_limited);
    if (!process) return fail(process.error());
    Exchange exchange(**process, input, *output, *errors);
    Answers& answers = exchange.answers;
    Suspensions suspensions;
    const auto end = suspensions.now() + time_max;
    const int earlier_signals = os::Interruption::signals_so_far();
    while (exchange.advance()) {
        if (!is_limited) continue;
        if (os::Interruption::signals_so_far() > earlier_signals)
            return fail(Errc::io, os::Interruption::text());
        if (suspensions.now() < end) continue;
        answers.end = Answers::End::timeout;
        break;
    }
    std::string head = answers.output.substr(0, answers.bytes_before_input);
    for (std::string* text : {&head, &answers.output, &answers.errors})
        *text = replaced(*text, copy, tested_);
    answers.bytes_before_input = head.size();
    return std::move(answers);
}

}  // namespace cinnabar::crash::command
