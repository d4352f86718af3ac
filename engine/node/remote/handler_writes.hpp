// Tells whether a handler has written in its transaction, so that its error must doom that.
//
// A write belongs to the handler for which its thread works. Any other write counts for all
// handlers of the transaction that are running at this node, and so does one at another node.
//
// The mutex of the transaction's shard protects it, except in note_write().
#pragma once

#include <atomic>
#include <cstdint>

#include "base/check.hpp"
#include "locks/handler_turns.hpp"

namespace cinnabar::node {

class HandlerWrites {
  public:
    void on_call_admitted() {
        if (running_++ == 0) has_unattributed_write_.store(false, std::memory_order_relaxed);
    }
    void on_handler_left() {
        CNB_CHECK(running_ > 0);
        --running_;
    }
    void on_failure_without_write() { has_failed_handler_ = true; }

    void note_write(const Tid& tid) {
        if (HandlerTurns::Handler* const handler = HandlerTurns::Handler::current(tid))
            handler->note_write();
        else
            note_unattributed_write();
    }
    void note_unattributed_write() {
        has_unattributed_write_.store(true, std::memory_order_relaxed);
    }

    bool has_running_handler() const { return running_ > 0; }
    bool has_unattributed_write() const {
        return has_unattributed_write_.load(std::memory_order_relaxed);
    }
    // A handler has returned an error, and the transaction has gone on.
    bool has_failed_handler() const { return has_failed_handler_; }

  private:
    uint32_t running_ = 0;
    std::atomic<bool> has_unattributed_write_ = false;
    bool has_failed_handler_ = false;
};

}  // namespace cinnabar::node
