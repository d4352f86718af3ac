// Deferred actions: the work that steps of the state machine leave to be done without the mutex.
#pragma once

#include <algorithm>
#include <cstdint>
#include <iterator>
#include <map>
#include <string>
#include <utility>
#include <vector>

#include "base/small_vector.hpp"
#include "cinnabar/node.hpp"
#include "commit/protocol.hpp"
#include "node/transport_types.hpp"

namespace cinnabar::node {

struct Actions {
    using Send = OutgoingMessage;
    struct Reply {
        commit::CallTag call;
        commit::ReplyTag tag;
    };
    // Asks a participant for its vote.
    struct Prepare {
        Tid tid;
        ServiceId service;
        uint32_t request = 0;
        bool is_early = false;
    };
    // Notifies a participant of the outcome.
    struct Notify {
        Tid tid;
        ServiceId service;
        Ending how = Ending::aborted;
    };
    // Reports the outcome to the owner.
    struct Finish {
        Tid tid;
        End end;
    };
    using Finishes = SmallVector<Finish, 1>;

    // The record at this LSN must be durable before any of the next five lists is run. LSN 0 waits
    // for no record.
    Lsn after;
    SmallVector<Send, 1> sends;
    SmallVector<Reply, 1> replies;
    SmallVector<Prepare, commit::kUsualParticipants> prepares;
    SmallVector<Notify, commit::kUsualParticipants> notifications;
    Finishes finishes;
    std::vector<std::string> alarms;
    bool release_log = false;  // The manager's low-water mark is due to advance.

    void wait_for(Lsn lsn) { after = std::max(after, lsn); }

    bool calls_participants() const { return !prepares.empty() || !notifications.empty(); }
    bool has_only_messages() const {
        return !calls_participants() && finishes.empty() && !release_log;
    }
    bool empty() const {
        return has_only_messages() && sends.empty() && replies.empty() && alarms.empty();
    }

    // Keeps the memory of the lists.
    void clear() {
        after = {};
        sends.clear();
        replies.clear();
        prepares.clear();
        notifications.clear();
        finishes.clear();
        alarms.clear();
        release_log = false;
    }

    // `other` must have only messages.
    void merge_messages(Actions other) {
        wait_for(other.after);
        std::ranges::move(other.sends, std::back_inserter(sends));
        std::ranges::move(other.replies, std::back_inserter(replies));
        std::ranges::move(other.alarms, std::back_inserter(alarms));
    }

    // Moves out the actions that call a participant or an owner, grouped by transaction.
    std::map<Tid, Actions> extract_by_transaction() {
        std::map<Tid, Actions> groups;
        for (const Prepare& one : std::exchange(prepares, {}))
            groups[one.tid].prepares.push_back(one);
        for (const Notify& one : std::exchange(notifications, {}))
            groups[one.tid].notifications.push_back(one);
        for (const Finish& one : std::exchange(finishes, {}))
            groups[one.tid].finishes.push_back(one);
        for (auto& [tid, group] : groups) group.after = after;
        return groups;
    }
};

}  // namespace cinnabar::node
