// A forked process that runs code which may crash, hang or exhaust memory, and exchanges messages
// with its parent.
#pragma once

#include <chrono>
#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <string_view>

#include "os/child_process.hpp"
#include "os/file.hpp"

namespace cinnabar::os {

// One end of the connection between a worker and its parent. Both calls block.
class Channel {
  public:
    explicit Channel(Descriptor socket) : socket_(std::move(socket)) {}

    // A failure shows in the next receive().
    void send(std::string_view message) const;
    // Returns nothing after the last whole message of a process that has ended.
    std::optional<std::string> receive() const;
    int descriptor() const { return socket_.get(); }

  private:
    Descriptor socket_;
};

// The destructor kills and reaps the process. It also ends with the thread that started it.
class WorkerProcess {
  public:
    // The process exits with 0 when `body` returns, and aborts if that throws. No other thread may
    // fork meanwhile, because its child would hold the channel open.
    static Result<WorkerProcess> start(const std::function<void(const Channel&)>& body);

    const Channel& channel() const { return channel_; }
    ChildProcess& process() const { return *process_; }

  private:
    WorkerProcess(std::unique_ptr<ChildProcess> process, Channel channel)
        : process_(std::move(process)), channel_(std::move(channel)) {}

    std::unique_ptr<ChildProcess> process_;
    Channel channel_;
};

// Returns the index of a worker that has sent a message or has ended. It returns nothing after
// `time_max` or a signal. Null pointers are skipped.
std::optional<size_t> wait_for_any(std::span<const WorkerProcess* const> workers,
                                   std::chrono::milliseconds time_max);

// Makes this process end with its parent, and write no core file.
void confine_worker();

// Limits the growth of this process from now on. Data excludes address space that is only reserved.
enum class Memory : uint8_t { address_space, data };
void limit_memory(Memory kind, uint64_t bytes_max);

}  // namespace cinnabar::os
