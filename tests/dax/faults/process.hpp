// A child process that works in Disk::kFolder and reports to its parent through shared memory.
#pragma once

#include <sys/types.h>

#include <atomic>
#include <cstdint>
#include <functional>
#include <optional>
#include <string>

namespace cinnabar::faults {

// Returns zeroed memory that later children share.
void* map_shared(size_t bytes);

enum class Ended : uint8_t {
    well,
    refused,  // The library returned an error.
    wrong,    // The data is not what was acknowledged.
    killed,   // The parent sent SIGKILL.
    signal,
};

class Process {
  public:
    // The child's side.
    class Report {
      public:
        // Names what the child does from now on, for the case that it dies.
        void doing(const std::string& what);
        // Only the first call counts.
        void set_end(Ended how, const std::string& why);

      private:
        friend class Process;
        Ended ended_ = Ended::well;
        char doing_[64] = {};
        char why_[1024] = {};
    };

    // The body may throw Refused and Wrong. No destructor runs after it has returned.
    explicit Process(const std::function<void(Report&)>& body);
    Process(const Process&) = delete;
    ~Process();

    void kill() const;
    // Waits until the condition holds or the child has ended. Throws if that takes a minute.
    void wait_until(const std::function<bool()>& condition);
    Ended wait();
    // True once a wait has seen the end.
    bool has_ended() const { return status_.has_value(); }
    // What the child did last, and why it ended. Call it after wait().
    std::string last_words() const;

  private:
    Report* report_;
    pid_t id_;
    std::optional<int> status_;
};

}  // namespace cinnabar::faults
