// Turns the protocol's messages into packets. A task does so for the links on which a sender should
// not wait, and puts together what goes to one node. Any thread may call any method.
#pragma once

#include <functional>
#include <memory>
#include <mutex>
#include <span>
#include <utility>
#include <vector>

#include "ipc/core/effects.hpp"
#include "ipc/core/wire.hpp"
#include "ipc/session/session.hpp"
#include "node/remote/run_history.hpp"

namespace cinnabar::ipc {

class Outbox {
  public:
    // It adds the addresses of the nodes that the reports name. No mutex of this class is held.
    using Introduce = std::function<void(const commit::ReportList&, Addresses&)>;

    // Its tasks end before this object is destroyed.
    using RunSoon = std::function<void(std::function<void()> task)>;

    Outbox(NodeId self, const node::RunHistory& history, RunSoon run_soon, Introduce introduce)
        : self_(self),
          history_(history),
          run_soon_(std::move(run_soon)),
          introduce_(std::move(introduce)) {}

    // Writes in the calling thread, which must not hold what `introduce` takes.
    void write(Session& session, const commit::Message& message, uint64_t key) const;
    // Leaves it to the task. After close() the message is dropped.
    void post(const std::shared_ptr<Session>& session, Letter letter);
    // Waits until all that was posted is written.
    void close();

  private:
    void add(const commit::Message& message, uint64_t key, Addresses& addresses,
             ProtoWriter& packet) const;
    void finish(const Addresses& addresses, ProtoWriter& packet) const;
    void write(Session& session, std::span<const Letter> letters) const;
    void write_posted();

    const NodeId self_;
    const node::RunHistory& history_;
    const RunSoon run_soon_;
    const Introduce introduce_;
    std::mutex writing_;  // It keeps the batches in order.
    std::mutex mutex_;
    std::vector<std::pair<std::shared_ptr<Session>, std::vector<Letter>>> posted_;
    bool is_open_ = true;
    bool has_task_ = false;
};

}  // namespace cinnabar::ipc
