// A stream of packets between two nodes, as either side has it. Sending never blocks: packets wait
// until the other side takes them, and a session for which too many wait ends. A link does not look
// into a packet, so the sender and the hearer tell it what it needs to know.
#pragma once

#include <sys/types.h>

#include <atomic>
#include <chrono>
#include <functional>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <string_view>

#include "ipc/core/urgency.hpp"
#include "ipc/tls/pem_files.hpp"
#include "wait/completion.hpp"

namespace cinnabar::ipc {

struct SessionSlot;

using Packets = std::span<const std::string_view>;

// What the packets of one read have contained.
struct Heard {
    int requests = 0, replies = 0;  // So many have begun.
};

// A link whose reading threads can do the work that a packet causes, so that no thread is woken.
class SessionThreads {
  public:
    using Clock = std::chrono::steady_clock;

    // Runs a task that may block. The thread that is reading runs it when it has finished.
    virtual void post(std::function<void()> task) = 0;
    // Reads the session in the calling thread until `done` is set, which only the hearer may do.
    // Returns at once if another thread is reading, and may return early.
    virtual void read_until(const Completion& done, Clock::time_point deadline) = 0;
    // No caller will read for a reply that is awaited.
    virtual void read_elsewhere() = 0;
    // Callers that were woken together will send again together, so writes may be held back while
    // this count is positive. A woken thread subtracts 1 as soon as it runs.
    virtual void count_woken_callers(int more) = 0;

  protected:
    ~SessionThreads() = default;
};

class Session {
  public:
    static constexpr size_t kRoomBytes = size_t{2} << 20;

    // In threads of the link: it must not block.
    class Hearer {
      public:
        // Another node has opened it.
        virtual void hear_begin(const std::shared_ptr<Session>& session) = 0;
        // One batch after another. No packet is empty. After it has ended the session, it ignores
        // the rest of the batch.
        virtual Heard hear(const std::shared_ptr<Session>& session, Packets packets) = 0;
        // The last that is heard of it; once, of each session. `why` is for people.
        virtual void hear_end(const std::shared_ptr<Session>& session, const std::string& why) = 0;

      protected:
        ~Hearer() = default;
    };

    Session() = default;
    Session(const Session&) = delete;
    Session& operator=(const Session&) = delete;
    virtual ~Session() = default;

    // Any thread. The packet consists of both pieces. What is sent to the end, or later, is lost.
    virtual void send_bytes(std::string_view head, std::string_view tail, Urgency urgency) = 0;
    template <class Message>
    void send(const Message& packet) {
        send_bytes(packet.SerializeAsString(), {}, Urgency::immediate);
    }
    // While much waits for the other side, it returns false. It then calls `later` once when there
    // is room, unless the session ends first. That function must not call the session.
    virtual bool has_room(const std::function<void()>& /*later*/) { return true; }
    // Returns null if the link has no such threads.
    virtual SessionThreads* threads() { return nullptr; }
    // Who the other side is, as far as it was proved. When something was heard.
    virtual Identity other() const = 0;
    // The user of the other side's process. The kernel names it only for a Unix socket.
    virtual std::optional<uid_t> other_user() const { return {}; }
    // The other side hears why, if it has opened the session, and nothing is on its way to it.
    virtual void end(const std::string& why) = 0;
    // Ends it behind what was sent, if the other side takes that.
    virtual void close() = 0;
    // So much waits that nothing should be added for the sake of others.
    virtual bool is_congested() const = 0;
    // It has no connection of its own (tunnel.hpp).
    virtual bool is_relayed() const { return false; }

    std::atomic<SessionSlot*> slot = nullptr;  // Only the hearer uses it.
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
