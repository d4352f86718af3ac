// A stream of packets between two nodes, as either side has it. Sending never blocks: packets wait
// until the other side takes them, and a session for which too many wait ends.
#pragma once

#include <atomic>
#include <chrono>
#include <functional>
#include <memory>
#include <string>

#include "ipc/peer.pb.h"
#include "ipc/tls/pem_files.hpp"

namespace cinnabar::ipc {

// A link whose reading threads can do the work that a packet causes, so that no thread is woken.
class SessionThreads {
  public:
    using Clock = std::chrono::steady_clock;

    // Runs a task that may block. The thread that is reading runs it when it has finished.
    virtual void post(std::function<void()> task) = 0;
    // Reads the session in the calling thread until the flag is set, which only the hearer may do.
    // Returns at once if another thread is reading, and may return early.
    virtual void read_until(const std::atomic<bool>& is_done, Clock::time_point deadline) = 0;
    // Callers that were woken together will send again together. So from the first of these calls
    // until the second, which the woken thread makes as soon as it runs, writes may be held back.
    virtual void on_caller_woken() = 0;
    virtual void on_caller_resumed() = 0;

  protected:
    ~SessionThreads() = default;
};

class Session {
  public:
    // In threads of the link: it must not block.
    class Hearer {
      public:
        // Another node has opened it.
        virtual void hear_begin(const std::shared_ptr<Session>& session) = 0;
        // One packet after another.
        virtual void hear(const std::shared_ptr<Session>& session, const v1::Packet& packet) = 0;
        // The last that is heard of it; once, of each session. `why` is for people.
        virtual void hear_end(const std::shared_ptr<Session>& session, const std::string& why) = 0;

      protected:
        ~Hearer() = default;
    };

    Session() = default;
    Session(const Session&) = delete;
    Session& operator=(const Session&) = delete;
    virtual ~Session() = default;

    // Any thread. What is sent to the end, or later, is lost.
    virtual void send(const v1::Packet& packet) = 0;
    // The same, but the packet may wait for others until this thread has nothing else to do.
    virtual void send_soon(const v1::Packet& packet) { send(packet); }
    // The length of the packets that wait for the other side.
    virtual size_t waiting_bytes() const { return 0; }
    // Returns null if the link has no such threads.
    virtual SessionThreads* threads() { return nullptr; }
    // Who the other side is, as far as it was proved. When something was heard.
    virtual Identity other() const = 0;
    // The other side hears why, if it has opened the session, and nothing is on its way to it.
    virtual void end(const std::string& why) = 0;
    // Ends it behind what was sent, if the other side takes that.
    virtual void close() = 0;
    // So much waits that nothing should be added for the sake of others.
    virtual bool is_congested() const = 0;
    // It has no connection of its own (tunnel.hpp).
    virtual bool is_relayed() const { return false; }
};

// Opens sessions at one address.
class Dialer {
  public:
    Dialer() = default;
    Dialer(const Dialer&) = delete;
    virtual ~Dialer() = default;

    // Does not block, and does not call the hearer, which outlives the session.
    virtual std::shared_ptr<Session> open(Session::Hearer& hearer) = 0;
    // True while a session that has ended still shares something with this object.
    virtual bool is_in_use() const { return false; }
};

}  // namespace cinnabar::ipc
