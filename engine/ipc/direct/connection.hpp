// A session on a TCP or Unix socket.
//
// Each side first sends a preamble of ten bytes: "cinnabar", the digit 1, and P for plain text or T
// for TLS. A PacketStream follows. Empty packets show that the other side is alive.
//
// A sender writes to the socket itself. Packets that arrive during its system call leave together
// in its next one, and what the socket does not take waits for a thread of the Dispatcher. One
// thread at a time is the *reader*, and only the reader calls the hearer. It is a thread of the
// Dispatcher, or a caller that waits for its reply.
//
// Any thread may call any method. Once it has ended, the session uses nothing that it was given.
#pragma once

#include <array>
#include <functional>
#include <memory>
#include <mutex>
#include <string>

#include "ipc/direct/dispatcher.hpp"
#include "ipc/session/packet_stream.hpp"
#include "ipc/session/session.hpp"

namespace cinnabar::ipc {

class Connection final : public Session,
                         public SessionThreads,
                         public Dispatcher::Source,
                         public std::enable_shared_from_this<Connection> {
  public:
    // It is told when the other side sends something that cannot be accepted.
    using OnRefusal = std::function<void(const Error&)>;

    Connection(Dispatcher& dispatcher, Hearer& hearer, PacketStream::Options options,
               OnRefusal on_refusal);

    // Gives it its socket. Packets wait until then.
    void attach(pool::Descriptor socket);
    // Call it every second. It returns false once the session has ended.
    bool check_alive();

    void send(v1::Packet packet) override;
    void send_soon(v1::Packet packet) override;
    size_t waiting_bytes() const override;
    SessionThreads* threads() override { return this; }
    Identity other() const override;
    void end(const std::string& why) override;
    void close() override;
    bool is_congested() const override;

    void post(std::function<void()> task) override { dispatcher_.post(std::move(task)); }
    void read_until(const std::atomic<bool>& is_done,
                    std::chrono::steady_clock::time_point deadline) override;

  private:
    using Lock = std::unique_lock<std::mutex>;

    void on_ready(uint32_t events) override;
    void flush() override;

    // The caller of these holds the mutex. Those that take the lock may release it meanwhile.
    bool enqueue(const v1::Packet& packet);
    void write(Lock& lock);
    void read_once(Lock& lock);
    Result<std::vector<v1::Packet>> unpack(std::string_view bytes);
    void deliver(const std::vector<v1::Packet>& packets, Lock& lock);
    void refuse(const Error& error, Lock& lock);
    void stop_reading(Lock& lock);
    void stop(const std::string& why);
    void update_interest() const;
    size_t backlog() const { return queued_.size() + writing_.size() - written_; }

    Dispatcher& dispatcher_;
    Hearer& hearer_;
    const OnRefusal on_refusal_;
    const bool is_plain_;

    mutable std::mutex mutex_;
    pool::Descriptor socket_{-1};  // Once it is valid, it does not change.
    PacketStream stream_;
    bool is_over_ = false;
    std::string why_;  // The reason for its end.

    std::string queued_;   // These bytes follow `writing_`.
    std::string writing_;  // While a thread is writing, only that one changes it.
    size_t written_ = 0;   // So much of `writing_` has left.
    bool is_writing_ = false, is_socket_full_ = false, is_flush_due_ = false, is_closing_ = false;

    bool has_reader_ = false;          // It stays set after the end.
    bool is_reader_a_caller_ = false;  // The Dispatcher is then not woken for data.
    bool must_look_again_ = false;     // The socket may have more than the reader has taken.
    bool is_delivering_ = false;
    std::string preamble_;               // That of the other side, as far as it has arrived.
    std::array<char, 64 << 10> buffer_;  // Only the reader uses it.

    // The calls of check_alive() since the socket last gave bytes, and since it last took some.
    uint32_t silent_seconds_ = 0, stuck_seconds_ = 0;
};

}  // namespace cinnabar::ipc
