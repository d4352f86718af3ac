// Reports how far a long run is.
#pragma once

#include <cstdint>
#include <cstdio>
#include <string>
#include <string_view>

namespace cinnabar::bench {

// This base class reports nothing.
class Progress {
  public:
    virtual ~Progress() = default;
    virtual void begins(std::string_view /*plan*/) {}
    virtual void at(double /*fraction*/, std::string_view /*what*/) {}
};

// On a terminal it overwrites one line. Elsewhere it writes a line every `apart_s`.
class TerminalProgress final : public Progress {
  public:
    explicit TerminalProgress(std::FILE* out = stderr, double apart_s = 10);
    ~TerminalProgress() override;
    void begins(std::string_view plan) override;
    void at(double fraction, std::string_view what) override;
    // For a run whose length is unknown.
    void by_now(std::string_view what);

  private:
    void show(const std::string& on_terminal, const std::string& elsewhere, std::string_view what);

    std::FILE* const out_;
    const bool is_terminal_;
    const uint64_t apart_ns_;
    uint64_t shown_ns_;
};

}  // namespace cinnabar::bench
