#include "node/restore_check.hpp"

#include <algorithm>
#include <deque>
#include <functional>
#include <iterator>
#include <unordered_map>
#include <utility>

#include "node/records.hpp"

namespace cinnabar::node {

namespace {

// A witness keeps so many shared commits, to answer the inquiries of the restored node.
constexpr size_t kSharedCommitsMax = size_t{1} << 16;
constexpr size_t kTidsInAlarmMax = 20;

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
    bool has_any_since = false;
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
        has_any_since |= *incarnation > restored_;
        if (*incarnation <= restored_) before_restore.push_back(decision.tid);
        if (before_restore.size() <= kSharedCommitsMax) return;
        before_restore.pop_front();
        has_unlisted = true;
    }

    const NodeId peer_;
    const uint32_t restored_;
    std::unordered_map<Tid, uint32_t> prepared_;  // The values are the coordinator's incarnations.
};

std::string list_of_tids(const std::vector<Tid>& tids) {
    std::string text;
    for (size_t i = 0; i < tids.size(); ++i) {
        if (i + 1 < kTidsInAlarmMax || i + 1 == tids.size())
            text += (i == 0 ? "" : ", ") + text_of(tids[i]);
        else if (i + 1 == kTidsInAlarmMax)
            text += ", ...";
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
    if (!restored) {
        if (is_first_meeting(node))
            report("this node", "node " + text_of(node), {.may_lack_others = true});
        return {};
    }

    std::unique_lock lock(mutex_);
    Known& known = peers_[node];
    const uint32_t previous = std::exchange(known.incarnation, peer.incarnation);
    if (known.restored == *restored) return known.unanswered;
    lock.unlock();

    SharedCommits shared(node, *restored);
    const bool is_whole =
        read_protocol_records(log_, [&](const commit::Record& record) { shared.add(record); });
    const std::deque<Tid>& commits = shared.before_restore;
    const size_t sent = std::min(commits.size(), kTidsMax);
    Evidence evidence{{commits.end() - static_cast<std::ptrdiff_t>(sent), commits.end()},
                      is_whole && restored_ == 0 && !has_register_ && !shared.has_unlisted &&
                          sent == commits.size(),
                      previous != 0 && previous <= *restored};
    lock.lock();
    known.restored = *restored;
    known.commits.assign(commits.begin(), commits.end());
    known.unanswered = shared.has_any_since ? std::nullopt : std::optional(std::move(evidence));
    return known.unanswered;
}

void RestoreCheck::on_finding(NodeId peer, const Finding& finding) {
    {
        const std::lock_guard lock(mutex_);
        const auto known = peers_.find(peer);
        if (known == peers_.end() || !std::exchange(known->second.unanswered, {})) return;
    }
    report("node " + text_of(peer), "this node", finding);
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

// True once for each peer, in the first incarnation after a restore.
bool RestoreCheck::is_first_meeting(NodeId peer) {
    const std::lock_guard lock(mutex_);
    return restored_ != 0 && self_.incarnation == restored_ + 1 && witnesses_.insert(peer).second;
}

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
    const bool is_news = is_first_meeting(witness) || evidence.has_met_original;
    finding.may_lack_others =
        !has_common && !evidence.is_complete && (is_news || !finding.missing.empty());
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
    reporter_.alarm(subject + ", and may lack its part of " + lacks +
                    ": compare the data of the two nodes, and repair it");
}

}  // namespace cinnabar::node
