// grpc_support.hpp for the program with gRPC.
#include <grpcpp/version_info.h>

// From version 1.65 on, gRPC logs through Abseil.
#if GRPC_CPP_VERSION_MAJOR > 1 || GRPC_CPP_VERSION_MINOR >= 65
#define CINNABAR_GRPC_LOGS_TO_ABSEIL
#include <absl/log/globals.h>
#include <absl/log/initialize.h>
#include <absl/log/log_sink.h>
#include <absl/log/log_sink_registry.h>
#else
#include <grpc/support/log.h>
#endif

#include <atomic>
#include <ctime>

#include "base/escape.hpp"
#include "grpc_support.hpp"
#include "journal.hpp"

namespace cinnabar::tool {

namespace {

std::atomic<uint64_t> failed_handshakes = 0;

// Failed handshakes are logged once a second. Newer versions of gRPC give them the lowest severity.
void log_grpc_line(std::string_view line, bool is_problem) {
    static std::atomic<std::time_t> last_logged = 0;
    // The node makes its own check, and an expected identity replaces the host.
    if (line.starts_with("No match found for server name")) return;
    const bool is_handshake = line.starts_with("Handshake failed");
    failed_handshakes += is_handshake ? 1 : 0;
    const std::time_t now = std::time(nullptr);
    if (is_handshake && last_logged.exchange(now) == now) return;
    journal().log(is_handshake || is_problem ? spdlog::level::warn : spdlog::level::info,
                  "gRPC: {}", inert(line));
}

}  // namespace

bool has_grpc() {
    return true;
}

#ifdef CINNABAR_GRPC_LOGS_TO_ABSEIL
void capture_grpc_log() {
    class Sink final : public absl::LogSink {
        void Send(const absl::LogEntry& entry) override {
            log_grpc_line({entry.text_message().data(), entry.text_message().size()},
                          entry.log_severity() != absl::LogSeverity::kInfo);
        }
    };
    // Abseil ignores the threshold until it is initialised. Threads of gRPC outlive main().
    absl::InitializeLog();
    absl::SetStderrThreshold(absl::LogSeverityAtLeast::kFatal);
    absl::AddLogSink(new Sink);
}
#else
void capture_grpc_log() {
    gpr_set_log_function([](gpr_log_func_args* line) {
        log_grpc_line(line->message, line->severity == GPR_LOG_SEVERITY_ERROR);
    });
}
#endif

uint64_t failed_grpc_handshakes() {
    return failed_handshakes;
}

}  // namespace cinnabar::tool
