#include "node/remote/restore_check.hpp"

#include <algorithm>
#include <deque>
#include <functional>
#include <iterator>
#include <unordered_map>
#include <utility>

#include "node/log/records.hpp"

namespace cinnabar::node {

namespace {

// A witness keeps so many shared commits, to answer the inquiries of the restored node.
constexpr size_t kSharedCommitsMax = size_t{1} << 16;
// A restore skips to the seconds since 1970. No node restarts this often between two sessions.
constexpr uint32_t kIncarnationsOfRestoreMin = 100'000;

// Returns true if these were all the records that the protocol has ever logged.
bool read_protocol_records(NodeLog& log, const std::function<void(const commit::Record&)>& visit) {
    const NodePool& pool = log.pool();
    bool is_whole = log.make_durable().has_value() && pool.stream().low_water().value == 0;
    auto reader = pool.stream().read();
    while (reader) {
        auto next = reader->next_in_pieces();
        if (next && !*next) return is_whole;
        if (next && (*next)->service != pool.manager_id()) continue;
        if (next && (*next)->payload.size() != (*next)->payload_bytes)
            next = reader->at((*next)->lsn);
        if (!next && next.error().code != Errc::gap) break;
        if (!next)
            is_whole = false;
        else if (const auto record = decode((*next)->kind, (*next)->payload))
            visit(*record);
    }
    return false;
}

// The commits that one of the two nodes coordinated, and for which the other one was prepared.
class SharedCommits {
  public:
    SharedCommits(NodeId peer, uint32_t restored) : peer_(peer), restored_(restored) {}

    void add(const commit::Record& record) {
        if (const auto* prepared = std::get_if<commit::Prepared>(&record)) add(*prepared);
        if (const auto* decided = std::get_if<commit::Decided>(&record)) add(*decided);
    }

    std::deque<Tid> before_restore;
    bool has_unlisted = false;  // The two have worked for a third coordinator, or the list was cut.

  private:
    void add(const commit::Prepared& vote) {
        const auto is_peer = [this](const commit::Edge& edge) { return edge.node.node == peer_; };
        if (vote.coordinator.node == peer_)
            prepared_[vote.tid] = vote.coordinator.incarnation;
        else if (std::ranges::any_of(vote.report.heard, is_peer) ||
                 std::ranges::any_of(vote.report.made, is_peer))
            has_unlisted = true;
    }
    void add(const commit::Decided& decision) {
        std::optional<uint32_t> incarnation;
        if (const auto vote = prepared_.extract(decision.tid)) incarnation = vote.mapped();
        for (const commit::Debt& debt : decision.owed)
            if (debt.node.node == peer_ && debt.recoverable) incarnation = debt.node.incarnation;
        if (!incarnation || decision.outcome != Outcome::committed) return;
        if (*incarnation <= restored_) before_restore.push_back(decision.tid);
        if (before_restore.size() <= kSharedCommitsMax) return;
        before_restore.pop_front();
        has_unlisted = true;
    }

    const NodeId peer_;
    const uint32_t restored_;
    std::unordered_map<Tid, uint32_t> prepared_;  // The values are the coordinator's incarnations.
};

// Three or more consecutive ones are written as a range.
std::string list_of_tids(const std::vector<Tid>& tids) {
    std::string text;
    for (size_t first = 0, end = 0; first < tids.size(); first = end) {
        const Tid& tid = tids[first];
        end = first + 1;
        while (end < tids.size() && tids[end] == Tid{tid.birth, tid.sequence + end - first}) ++end;
        if (end - first < 3) end = first + 1;
        text += (first == 0 ? "" : ", ") + text_of(tid);
        if (end - first > 1) text += " to " + text_of(tids[end - 1]);
    }
    return text;
}

}  // namespace

RestoreCheck::RestoreCheck(const NodeLife& self, bool has_register, NodeLog& log,
                           Reporter& reporter)
    : self_(self),
      has_register_(has_register),
      restored_(log.has_pool() ? log.pool().restored() : 0),
      log_(log),
      reporter_(reporter) {}

// --- The witness --------------------------------------------------------------------------------

std::optional<RestoreCheck::Evidence> RestoreCheck::on_session(const NodeLife& peer,
                                                               std::optional<uint32_t> restored) {
    const NodeId node = peer.node;
    if (!log_.has_pool() || !node.has_log()) return {};
    std::unique_lock lock(mutex_);
    Known& known = peers_[node];
    const uint32_t previous = std::exchange(known.incarnation, peer.incarnation);
    if (known.restored == restored) return known.unanswered;
    lock.unlock();
    if (!restored) {
        meet_older_release(peer, previous);
        return {};
    }
    // A pool that was never restored may follow a restored one that an operator has forgotten.
    if (*restored == 0 || is_checked({node, *restored})) {
        lock.lock();
        known.restored = *restored;
        known.unanswered.reset();
        return {};
    }

    SharedCommits shared(node, *restored);
    const bool is_whole =
        read_protocol_records(log_, [&](const commit::Record& record) { shared.add(record); });
    const std::deque<Tid>& commits = shared.before_restore;
    const size_t sent = std::min(commits.size(), kTidsMax);
    Evidence evidence{{commits.end() - static_cast<std::ptrdiff_t>(sent), commits.end()},
                      is_whole && restored_ == 0 && !has_register_ && !shared.has_unlisted &&
                          sent == commits.size()};
    lock.lock();
    known.restored = *restored;
    known.commits.assign(commits.begin(), commits.end());
    return known.unanswered = std::move(evidence);
}

// Such a node compares no logs, and does not say whether it was restored.
void RestoreCheck::meet_older_release(const NodeLife& peer, uint32_t previous) {
    const std::string name = "node " + text_of(peer.node);
    if (previous == 0 && restored_ != 0 && self_.incarnation == restored_ + 1)
        report("this node", name, {.may_lack_others = true});
    if (previous != 0 && peer.incarnation - previous >= kIncarnationsOfRestoreMin)
        report(name, "this node", {.may_lack_others = true});
}

void RestoreCheck::on_finding(NodeId peer, const Finding& finding) {
    std::unique_lock lock(mutex_);
    const auto known = peers_.find(peer);
    if (known == peers_.end() || !std::exchange(known->second.unanswered, {})) return;
    const NodeLife restored{peer, known->second.restored};
    lock.unlock();
    report("node " + text_of(peer), "this node", finding);
    log_check(restored);
}

bool RestoreCheck::is_checked(const NodeLife& restored) const {
    return std::ranges::any_of(log_.metadata(kReason), [&](const auto& record) {
        return decode_tid(record.second).birth == restored;
    });
}

// If the log refuses the record, the next run repeats the check.
void RestoreCheck::log_check(const NodeLife& restored) {
    for (const auto& [origin, payload] : log_.metadata(kReason))
        if (const Tid tid = decode_tid(payload);
            tid.birth.node == restored.node && tid.sequence == commit::kOfNoTransaction)
            log_.drop_metadata(origin);
    (void)log_.add_metadata(
        kReason, encode(GivenReason{{restored, commit::kOfNoTransaction}, "restore checked"}));
}

bool RestoreCheck::is_before_restore(const NodeLife& peer) const {
    const std::lock_guard lock(mutex_);
    const auto known = peers_.find(peer.node);
    return known != peers_.end() && peer.incarnation <= known->second.restored;
}

bool RestoreCheck::has_committed_with(NodeId peer, const Tid& tid) const {
    const std::lock_guard lock(mutex_);
    const auto known = peers_.find(peer);
    return known != peers_.end() &&
           std::ranges::find(known->second.commits, tid) != known->second.commits.end();
}

// --- The restored node --------------------------------------------------------------------------

RestoreCheck::Finding RestoreCheck::on_evidence(NodeId witness, const Evidence& evidence) {
    if (restored_ == 0) return {};
    const std::vector<Tid>& commits = evidence.commits;
    std::unordered_map<Tid, bool> is_logged;
    for (const Tid& tid : commits) is_logged[tid] = false;
    const bool is_whole =
        commits.empty() || read_protocol_records(log_, [&](const auto& record) {
            if (const auto asked = is_logged.find(tid_of(record)); asked != is_logged.end())
                asked->second = !std::holds_alternative<commit::Withdrawn>(record);
        });
    // The commits before the first one that this log has were released, and so are in the copy.
    const auto is_in_log = [&](const Tid& tid) { return is_logged[tid]; };
    const auto first = std::ranges::find_if(commits, is_in_log);
    const bool has_common = first != commits.end();
    Finding finding;
    std::remove_copy_if(has_common && !is_whole ? first : commits.begin(), commits.end(),
                        std::back_inserter(finding.missing), is_in_log);
    finding.may_lack_others = !has_common && !evidence.is_complete;
    finding.is_uncertain = !has_common && !is_whole;
    report("this node", "node " + text_of(witness), finding);
    return finding;
}

void RestoreCheck::report(const std::string& restored, const std::string& witness,
                          const Finding& finding) {
    const std::string subject = restored + " was restored from a copy of its pool";
    const size_t count = finding.missing.size();
    if (count == 0 && !finding.may_lack_others)
        return reporter_.notice(subject + ", and lacks no commit that the log of " + witness +
                                " names");
    std::string lacks = "the transactions that " + witness + " has committed with it since the " +
                        "copy was made, which neither log names";
    if (count != 0)
        lacks = std::to_string(count) + (count == 1 ? " transaction" : " transactions") + " that " +
                witness + " has committed (" + list_of_tids(finding.missing) + ")" +
                (finding.may_lack_others ? ", and of earlier ones" : "");
    if (finding.is_uncertain)
        lacks +=
            "; the copy has released its older records, so it may contain some or all of these";
    reporter_.alarm(subject + ", and may lack its part of " + lacks +
                    ": compare the data of the two nodes, and repair what differs");
}

}  // namespace cinnabar::node
