// Turns the protocol's messages into packets. A thread of its own does so for the links on which a
// sender should not wait, and puts together what goes to one node. Any thread may call any method.
#pragma once

#include <condition_variable>
#include <functional>
#include <map>
#include <memory>
#include <mutex>
#include <span>
#include <thread>
#include <vector>

#include "ipc/session/session.hpp"
#include "ipc/session/wire.hpp"

namespace cinnabar::ipc {

class Outbox {
  public:
    using Letter = node::Actions::Send;
    // It adds the addresses of the nodes that the reports name. No mutex of this class is held.
    using Introduce = std::function<void(const commit::ReportList&, Addresses&)>;

    Outbox(NodeId self, Introduce introduce);
    Outbox(const Outbox&) = delete;
    ~Outbox() { close(); }

    // Writes in the calling thread, which must not hold what `introduce` takes.
    void write(Session& session, const commit::Message& message, uint64_t key) const;
    // Leaves it to the thread. After close() the message is dropped.
    void post(const std::shared_ptr<Session>& session, Letter letter);
    // Waits until all that was posted is written. Only one thread may call it.
    void close();

  private:
    void add(const commit::Message& message, uint64_t key, Addresses& addresses,
             ProtoWriter& packet) const;
    void write(Session& session, std::span<const Letter> letters) const;
    void write_posted();

    const NodeId self_;
    const Introduce introduce_;
    std::mutex mutex_;
    std::condition_variable changed_;
    std::map<std::shared_ptr<Session>, std::vector<Letter>> posted_;
    bool is_open_ = true;
    std::thread writer_;
};

}  // namespace cinnabar::ipc
