#include "harness/progress.hpp"

#include <unistd.h>

#include "harness/clock.hpp"
#include "harness/table.hpp"

namespace cinnabar::bench {

TerminalProgress::TerminalProgress(std::FILE* out, double apart_s)
    : out_(out),
      is_terminal_(::isatty(::fileno(out)) == 1),
      apart_ns_(static_cast<uint64_t>(apart_s * 1e9)),
      shown_ns_(Clock::monotonic_ns()) {}

TerminalProgress::~TerminalProgress() {
    if (is_terminal_) std::fputs("\r\033[K", out_);
}

void TerminalProgress::begins(std::string_view plan) {
    std::fputs(wrapped("cinnabar: " + std::string(plan), columns_of(::fileno(out_))).c_str(), out_);
    std::fflush(out_);
}

void TerminalProgress::at(double fraction, std::string_view what) {
    show(formatted("[%3.0f%%] ", 100 * fraction), formatted("%.0f %% done, now ", 100 * fraction),
         what);
}

void TerminalProgress::by_now(std::string_view what) {
    if (is_terminal_ || !what.empty()) show("", "so far ", what);
}

void TerminalProgress::show(const std::string& on_terminal, const std::string& elsewhere,
                            std::string_view what) {
    if (is_terminal_) {
        // A line that the terminal breaks could not be overwritten.
        const std::string line = on_terminal + std::string(what);
        std::fputs(("\r\033[K" + line.substr(0, columns_of(::fileno(out_)) - 1)).c_str(), out_);
        std::fflush(out_);
    } else if (Clock::monotonic_ns() - shown_ns_ >= apart_ns_) {
        shown_ns_ = Clock::monotonic_ns();
        begins(elsewhere + std::string(what));
    }
}

}  // namespace cinnabar::bench
