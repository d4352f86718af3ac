#include "journal.hpp"

#include <spdlog/sinks/base_sink.h>
#include <spdlog/sinks/stdout_color_sinks.h>
#include <sys/stat.h>
#include <unistd.h>

#include <cstdio>
#include <cstdlib>
#include <mutex>
#include <string>

namespace cinnabar::tool {

namespace {

// A process inherits the variable even if its standard error has been redirected.
bool is_stderr_the_journal() {
    const char* const stream = std::getenv("JOURNAL_STREAM");
    struct stat status = {};
    return stream != nullptr && ::fstat(STDERR_FILENO, &status) == 0 &&
           stream == std::to_string(status.st_dev) + ":" + std::to_string(status.st_ino);
}

// The node must go on if the journal has gone away, so errors are ignored.
void write_to_journal(std::string_view text) {
    while (!text.empty()) {
        const ssize_t count = TEMP_FAILURE_RETRY(::write(STDERR_FILENO, text.data(), text.size()));
        if (count <= 0) return;
        text.remove_prefix(static_cast<size_t>(count));
    }
}

// The numbers are those of syslog.
std::string priority_prefix(spdlog::level::level_enum level) {
    return level >= spdlog::level::err ? "<3>" : level == spdlog::level::warn ? "<4>" : "<6>";
}

class PrioritySink final : public spdlog::sinks::base_sink<std::mutex> {
    void sink_it_(const spdlog::details::log_msg& line) override {
        write_to_journal(
            priority_prefix(line.level).append(line.payload.data(), line.payload.size()) + "\n");
    }
    void flush_() override {}
};

spdlog::sink_ptr make_sink() {
    if (is_stderr_the_journal()) return std::make_shared<PrioritySink>();
    return std::make_shared<spdlog::sinks::stderr_color_sink_mt>();
}

// The journal takes each line for a message of its own. This function allocates nothing, because
// the error may be a lack of memory. The lock of the stream guards its variable.
ssize_t write_as_errors(void* /*cookie*/, const char* bytes, size_t count) {
    static bool is_within_line = false;
    for (std::string_view rest(bytes, count); !rest.empty();) {
        const std::string_view line = rest.substr(0, std::min(rest.find('\n'), rest.size()) + 1);
        if (!is_within_line) write_to_journal(priority_prefix(spdlog::level::err));
        write_to_journal(line);
        is_within_line = !line.ends_with('\n');
        rest.remove_prefix(line.size());
    }
    return static_cast<ssize_t>(count);
}

}  // namespace

// It is never destroyed, because threads of gRPC outlive main().
spdlog::logger& journal() {
    static auto* const logger = new spdlog::logger("", make_sink());
    return *logger;
}

void mark_other_lines_as_errors() {
    if (!is_stderr_the_journal()) return;
    FILE* const errors = ::fopencookie(nullptr, "w", {nullptr, write_as_errors, nullptr, nullptr});
    if (errors != nullptr && std::setvbuf(errors, nullptr, _IONBF, 0) == 0) stderr = errors;
}

}  // namespace cinnabar::tool
