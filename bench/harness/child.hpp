// A process that works for a benchmark, and the socket between the two.
#pragma once

#include <chrono>
#include <functional>
#include <memory>
#include <span>
#include <string>
#include <type_traits>
#include <vector>

#include "os/child_process.hpp"
#include "os/file.hpp"

namespace cinnabar::bench {

// The calls throw Error: io (the other side has ended), timed_out, and failed after a signal.
class Channel {
  public:
    // In a child that runs this program again, this leads to the parent.
    explicit Channel(int socket = STDIN_FILENO) : socket_(socket) {}
    virtual ~Channel() = default;

    template <class T>
    void send(const T& value) const {
        static_assert(std::is_trivially_copyable_v<T>);
        write(std::as_bytes(std::span(&value, 1)));
    }
    template <class T>
    T receive(std::chrono::seconds patience = std::chrono::minutes(1)) const {
        T value = {};
        read(std::as_writable_bytes(std::span(&value, 1)), patience);
        return value;
    }
    void send_text(const std::string& text) const;
    std::string receive_text(std::chrono::seconds patience = std::chrono::minutes(1)) const;

    static constexpr std::chrono::seconds kForEver = std::chrono::years(100);

  protected:
    virtual std::string how_it_ended() const { return "the benchmark has ended"; }

    os::Descriptor socket_;

  private:
    void write(Bytes bytes) const;
    void read(std::span<std::byte> to, std::chrono::seconds patience) const;
};

// The destructor kills the process.
class Child final : public Channel {
  public:
    // Forks. If `body` throws an Error, the child prints it and ends. It also ends with its parent.
    explicit Child(const std::function<void(const Channel&)>& body);
    // Runs this program again, with these words and further variables.
    explicit Child(std::vector<std::string> words, std::vector<std::string> variables = {});

    void kill(int signal = SIGKILL) const { process_->kill(signal); }
    // Waits until the child has ended. Throws Error unless SIGKILL has ended it.
    void expect_death() const;

  private:
    os::Descriptor connect();  // Returns the child's end.
    std::string how_it_ended() const override;

    std::unique_ptr<os::ChildProcess> process_;
};

// Runs the work of a child, prints an Error that it throws, and returns the exit code.
int run_as_child(const std::function<void()>& body);

}  // namespace cinnabar::bench
