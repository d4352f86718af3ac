// Carries the bytes of a Connection, in order. No method blocks. One thread may send while another
// receives, and any thread may call the other methods.
#pragma once

#include <unistd.h>

#include <optional>
#include <span>
#include <string>
#include <string_view>

#include "cinnabar/result.hpp"
#include "os/file.hpp"
#include "os/fork_cleanup.hpp"

namespace cinnabar::ipc {

class Carrier {
  public:
    Carrier() = default;
    Carrier(const Carrier&) = delete;
    virtual ~Carrier() = default;

    // After prepare_to_wait(), this descriptor becomes readable when receive() has something to do.
    virtual int descriptor() const = 0;
    virtual void prepare_to_wait() {}
    // Returns how many bytes it has taken. After 0, room is shown by a writable descriptor, or by
    // has_room() after a receive(). A failure also gives 0, and receive() reports it.
    virtual size_t send(std::string_view bytes) = 0;
    virtual bool has_room() const { return false; }
    // Whether send() usually makes no system call.
    virtual bool has_cheap_writes() const { return false; }
    // Returns less than the buffer's size only if no more has arrived. An error is the end.
    virtual Result<size_t> receive(std::span<char> buffer) = 0;
    // Ends it for both sides, and wakes a thread that waits for the descriptor.
    virtual void shut_down(const std::string& why) = 0;
    // As Session::other_user.
    virtual std::optional<uid_t> other_user() const { return {}; }
};

class SocketCarrier final : public Carrier {
  public:
    explicit SocketCarrier(os::Descriptor socket) : socket_(std::move(socket)) {}

    int descriptor() const override { return socket_.get(); }
    size_t send(std::string_view bytes) override;
    Result<size_t> receive(std::span<char> buffer) override;
    void shut_down(const std::string& why) override;
    std::optional<uid_t> other_user() const override;

  private:
    const os::Descriptor socket_;
    // A child that kept the socket would hide the death of this process.
    const os::ForkCleanup in_child_{[this] { ::close(socket_.get()); }};
    bool has_received_ = false;
};

}  // namespace cinnabar::ipc
