#include "crashkit/trace/fault_messages.hpp"

#include <sys/uio.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <csignal>
#include <string>
#include <string_view>
#include <vector>

#include "crashkit/trace/tracee.hpp"

namespace cinnabar::crash {

namespace {

std::string start_of_buffer(pid_t thread, uint64_t address, uint64_t length) {
    constexpr uint64_t kBytesMax = 32;
    std::string text(std::min(length, kBytesMax), '\0');
    return read_memory(thread, address, text.data(), text.size()) ? text : "";
}

std::string start_of_buffers(pid_t thread, uint64_t address, uint64_t count) {
    constexpr uint64_t kBuffersMax = 2;
    std::vector<iovec> buffers(std::min(count, kBuffersMax));
    if (!read_memory(thread, address, buffers.data(), buffers.size() * sizeof(iovec))) return "";
    std::string text;
    for (const iovec& one : buffers)
        text += start_of_buffer(thread, reinterpret_cast<uint64_t>(one.iov_base), one.iov_len);
    return text;
}

bool reports_corruption(std::string_view text) {
    constexpr std::array kMessages = {"free(): ",
                                      "malloc(): ",
                                      "realloc(): ",
                                      "malloc_consolidate(): ",
                                      "munmap_chunk(): ",
                                      "mremap_chunk(): ",
                                      "double free or corruption",
                                      "corrupted size vs. prev_size",
                                      "corrupted double-linked list",
                                      "Fatal glibc error: malloc",
                                      "*** stack smashing detected",
                                      "*** buffer overflow detected"};
    return std::ranges::any_of(kMessages, [&](const char* one) { return text.starts_with(one); });
}

}  // namespace

// glibc prints with one writev, and Go with one write for each piece of "[signal SIGSEGV: ...".
// That tells them from perror("malloc()"), and from a program that passes on the output of another.
std::optional<int> FaultMessages::signal_announced_by(const FileCall& call,
                                                      std::span<const uint64_t, 6> arguments) {
    if (call.descriptor != STDERR_FILENO) return std::nullopt;
    const uint64_t address = arguments[1], length = arguments[2];
    if (call.is("writev") && reports_corruption(start_of_buffers(call.thread, address, length)))
        return SIGABRT;
    if (!call.is("write")) return std::nullopt;
    const std::string text = start_of_buffer(call.thread, address, length);
    if (before_signal_name_.erase(call.thread) != 0) {
        if (text.starts_with("SIGSEGV: ")) return SIGSEGV;
        if (text.starts_with("SIGBUS: ")) return SIGBUS;
        if (text.starts_with("SIGFPE: ")) return SIGFPE;
    }
    if (text == "[signal ") before_signal_name_.insert(call.thread);
    return std::nullopt;
}

}  // namespace cinnabar::crash
