// A child process whose standard input is a pipe that this process fills. The pipe holds only one
// write at first, so the kernel reports when the child has read it.
#pragma once

#include <sys/wait.h>

#include <array>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "cinnabar/result.hpp"
#include "os/file.hpp"

namespace cinnabar::crash::command {

struct Pipe {
    static Result<Pipe> open();  // Errors: io.

    os::Descriptor reading{-1};
    os::Descriptor writing{-1};
};

class FedProcess {
  public:
    // The descriptors become its standard output and error. Errors: io.
    static Result<std::unique_ptr<FedProcess>> start(const std::vector<std::string>& command,
                                                     int output, int errors, bool has_own_group);
    FedProcess(const FedProcess&) = delete;
    FedProcess& operator=(const FedProcess&) = delete;
    // It kills the process, and its own group.
    ~FedProcess();

    pid_t id() const { return id_; }
    ino_t input_inode() const;
    // It does not wait, and returns how many bytes were taken.
    size_t write(std::string_view bytes);
    bool has_read_all() const;
    void widen_input();
    void close_input() { input_.writing = os::Descriptor(-1); }
    // Returns when the input has room, the process has ended or one of these is readable, and after
    // a short time in any case. Negative descriptors are ignored.
    void wait(std::array<int, 2> readable = {-1, -1}) const;
    // As waitpid gives it, or nothing while the process runs.
    std::optional<int> status() const;

  private:
    FedProcess(Pipe input, pid_t id, bool has_own_group);

    Pipe input_;  // The reading end stays open too, so no write raises SIGPIPE.
    const pid_t id_;
    const bool has_own_group_;
    const os::Descriptor
        end_;  // It becomes readable when the process ends, if the kernel has that.
};

}  // namespace cinnabar::crash::command
