#include "crashkit/command/commands.hpp"

#include "crashkit/command/answers/answer_commands.hpp"

namespace cinnabar::crash::command {

namespace {

class CheckerCommands final : public Commands {
  public:
    explicit CheckerCommands(const RunRequest& request) : request_(request) {}

    void become_workload() const override { execute(request_.workload); }
    void become_recovery(const std::string& image, int input, int output) const override {
        command::become_recovery(request_.recover_command, image, input, output);
    }
    void become_repair(const std::string& image, int input, int output) const override {
        become_recovery(image, input, output);
    }

    bool recovery_continues_workload() const override { return false; }
    std::chrono::milliseconds time_for_workload() const override { return {}; }
    size_t said_bytes_max() const override { return RecoveryEnd::kSaidMax; }
    std::string digest_of(const RecoveryOutput& output) const override {
        return RecoveryEnd(output.is_signal, output.number, output.said).text();
    }
    Result<RecoveryEnd> judge(const RecoveryOutput& output, std::string_view) override {
        return RecoveryEnd(output.is_signal, output.number, output.said);
    }
    explain::Deadline promise_of(const std::string& line) const override {
        return explain::Deadline::of_output(line);
    }
    void add_remarks(Report&) const override {}

  private:
    const RunRequest& request_;
};

}  // namespace

Result<std::unique_ptr<Commands>> commands_of(const RunRequest& request) {
    if (!request.operations_file.empty()) return answer_commands_of(request);
    return std::make_unique<CheckerCommands>(request);
}

}  // namespace cinnabar::crash::command
