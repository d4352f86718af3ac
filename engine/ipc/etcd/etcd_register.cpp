#include "ipc/etcd/etcd_register.hpp"

#include <algorithm>
#include <map>
#include <optional>
#include <utility>

#include "base/check.hpp"
#include "ipc/tls/trust.hpp"

namespace cinnabar::ipc {

namespace {

using Operations = google::protobuf::RepeatedPtrField<etcd::RequestOp>;

void add_get(Operations& operations, const std::string& key) {
    operations.Add()->mutable_range()->set_key(key);
}
// `folder` ends with a slash.
void add_list(Operations& operations, const std::string& folder) {
    etcd::RangeRequest& range = *operations.Add()->mutable_range();
    range.set_key(folder);
    range.set_range_end(folder.substr(0, folder.size() - 1) + static_cast<char>('/' + 1));
}
void add_put(Operations& operations, const std::string& key, const std::string& value) {
    etcd::PutRequest& put = *operations.Add()->mutable_put();
    put.set_key(key);
    put.set_value(value);
}
void add_delete(Operations& operations, const std::string& key) {
    operations.Add()->mutable_delete_range()->set_key(key);
}
// A missing key has revision 0.
void require_revision(etcd::TxnRequest& request, const std::string& key, int64_t revision) {
    etcd::Compare& compare = *request.add_compare();
    compare.set_key(key);
    compare.set_target(etcd::Compare::MOD);
    compare.set_mod_revision(revision);
}
void require_value(etcd::TxnRequest& request, const std::string& key, const std::string& value) {
    etcd::Compare& compare = *request.add_compare();
    compare.set_key(key);
    compare.set_target(etcd::Compare::VALUE);
    compare.set_value(value);
}
void add_put_unless(Operations& operations, const std::string& rival, const std::string& key,
                    const std::string& value) {
    etcd::TxnRequest& nested = *operations.Add()->mutable_txn();
    require_revision(nested, rival, 0);
    add_put(*nested.mutable_success(), key, value);
}

const etcd::RangeResponse& range_at(const etcd::TxnResponse& response, size_t index) {
    return response.responses(static_cast<int>(index)).range();
}
bool has_put(const etcd::TxnResponse& response, size_t index) {
    return response.responses(static_cast<int>(index)).txn().succeeded();
}

template <class T>
std::span<const T> next_batch(const std::vector<T>& all, size_t most) {
    return std::span(all).first(std::min(all.size(), most));
}
template <class T>
void remove_batch(std::vector<T>& all, std::span<const T> batch) {
    all.erase(all.begin(), all.begin() + std::ssize(batch));
}

tl::unexpected<Error> foreign_key(const std::string& key) {
    return fail(Errc::corrupt, "the etcd key '" + key +
                                   "' was not written by a node: choose a prefix that no other "
                                   "program uses");
}

std::string commit_value(const commit::Decide& decision) {
    etcd::CommitEntry entry;
    entry.set_incarnation(decision.coordinator.incarnation);
    for (const commit::Debt& ack : decision.owed) {
        etcd::CommitEntry::PendingAck& pending = *entry.add_pending();
        pending.set_node(ack.node.node.value);
        pending.set_incarnation(ack.node.incarnation);
        pending.set_recoverable(ack.recoverable);
    }
    return entry.SerializeAsString();
}

commit::Ended aborted_in_register(const Tid& tid, NodeId coordinator) {
    return {tid, Outcome::aborted, {Reason::unknown, coordinator}};
}

bool is_registered(const etcd::NodeEntry& entry, uint32_t incarnation) {
    return std::ranges::any_of(entry.registered(), [&](const auto& range) {
        return range.first() <= incarnation && incarnation <= range.last();
    });
}
uint32_t last_incarnation(const etcd::NodeEntry& entry) {
    return entry.registered().empty() ? 0 : entry.registered().rbegin()->last();
}

}  // namespace

EtcdRegister::EtcdRegister(EtcdClient& client, std::string prefix, const NodeLife& self)
    : client_(client),
      prefix_(prefix.ends_with('/') ? std::move(prefix) : std::move(prefix) + "/"),
      self_(self),
      process_token_(draw_secret()) {}

// --- The register's identity --------------------------------------------------------------------

Result<void> EtcdRegister::attach(const Known& expected, bool accepts_other) {
    CNB_CHECK(!is_attached());
    const bool accepts_any = accepts_other || expected.id == 0;
    etcd::TxnRequest request;
    add_get(*request.mutable_success(), register_key());
    auto found = client_.run(request);
    if (!found) return fail(std::move(found.error()));
    if (accepts_any && found->responses_size() == 1 && range_at(*found, 0).kvs().empty())
        found = create(found->header().cluster_id());
    if (!found) return fail(std::move(found.error()));
    if (found->responses().empty()) return refuse("sent a malformed answer");

    known_ = expected;
    const auto& stored = found->responses().rbegin()->range().kvs();
    etcd::RegisterEntry entry;
    if (!stored.empty() && (!entry.ParseFromString(stored[0].value()) || entry.id() == 0))
        return foreign_key(register_key());
    if (accepts_any && entry.id() != expected.id) known_ = {.id = entry.id()};
    return verify(*found).map([&] { register_value_ = stored[0].value(); });
}

// Another node may create it at the same time. The last response holds the one that was stored.
Result<etcd::TxnResponse> EtcdRegister::create(uint64_t cluster_id) {
    etcd::RegisterEntry entry;
    entry.set_id(draw_secret());
    entry.set_cluster_id(cluster_id);
    etcd::TxnRequest request;
    require_revision(request, register_key(), 0);
    add_put(*request.mutable_success(), register_key(), entry.SerializeAsString());
    add_get(*request.mutable_success(), register_key());
    add_get(*request.mutable_failure(), register_key());
    return client_.run(request);
}

// The endpoint may belong to another cluster than the rest, so the next one is tried.
tl::unexpected<Error> EtcdRegister::refuse(const std::string& what) {
    std::string message = "etcd at " + client_.endpoint() + " " + what;
    client_.next_endpoint();
    return fail(Errc::replaced, std::move(message));
}

// The last response holds the register's key.
Result<void> EtcdRegister::verify(const etcd::TxnResponse& response) {
    const auto& stored = response.responses().rbegin()->range().kvs();
    etcd::RegisterEntry entry;
    if (stored.empty() || !entry.ParseFromString(stored[0].value()) || entry.id() != known_.id)
        return refuse("does not hold this node's decision register under '" + prefix_ +
                      "': it was wiped, or belongs to another cluster. Correct the endpoints and "
                      "the prefix, or resolve the transactions in doubt and open every node once "
                      "as restored");
    const auto writes = static_cast<uint64_t>(stored[0].version());
    if (!entry.was_restored() && writes >= known_.writes &&
        entry.cluster_id() == response.header().cluster_id()) {
        known_.writes = writes;
        return {};
    }
    return refuse_as_restored(stored[0].value());
}

// Nodes that have seen fewer writes cannot notice the restore, so it is recorded for them.
tl::unexpected<Error> EtcdRegister::refuse_as_restored(const std::string& register_value) {
    etcd::RegisterEntry entry;
    if (entry.ParseFromString(register_value) && !entry.was_restored()) {
        entry.set_was_restored(true);
        etcd::TxnRequest mark;
        require_value(mark, register_key(), register_value);
        add_put(*mark.mutable_success(), register_key(), entry.SerializeAsString());
        if (auto marked = client_.run(mark); !marked) return fail(std::move(marked.error()));
    }
    return refuse("was restored from a snapshot, so the decision register under '" + prefix_ +
                  "' may have lost commits. Resolve the transactions in doubt, choose a new "
                  "prefix, and open every node once as restored");
}

// The response has not succeeded only if one of the caller's own conditions has failed.
Result<etcd::TxnResponse> EtcdRegister::run(etcd::TxnRequest request, Access access) {
    CNB_CHECK(is_attached());
    require_value(request, register_key(), register_value_);
    etcd::Compare& has_all_writes = *request.add_compare();
    has_all_writes.set_key(register_key());
    has_all_writes.set_result(etcd::Compare::GREATER);
    has_all_writes.set_version(static_cast<int64_t>(known_.writes) - 1);
    if (access == Access::write)
        add_put(*request.mutable_success(), register_key(), register_value_);
    add_get(*request.mutable_success(), register_key());
    add_get(*request.mutable_failure(), register_key());

    const int conditions_of_caller = request.compare_size() - 2;
    auto response = client_.run(request);
    if (!response && response.error().code == Errc::over_limit && operations_max_ > 1) {
        operations_max_ =
            std::min(operations_max_, static_cast<size_t>(request.success_size())) / 2;
        response.error().code = Errc::unavailable;  // The caller repeats it, in smaller requests.
    }
    if (!response) return response;
    if (response->responses_size() != (response->succeeded() ? request.success_size() : 1))
        return refuse("sent a malformed answer");
    if (auto verified = verify(*response); !verified) return fail(std::move(verified.error()));
    if (!response->succeeded() && conditions_of_caller == 0) return foreign_key(register_key());
    return response;
}

// --- The coordinator ----------------------------------------------------------------------------

// Each write moves the fence, so a request that is still in flight from an earlier attempt fails.
Result<etcd::TxnResponse> EtcdRegister::run_fenced(etcd::TxnRequest request) {
    require_revision(request, node_key(self_.node), fence_);
    add_put(*request.mutable_success(), node_key(self_.node), node_value_);
    auto response = run(std::move(request), Access::write);
    if (!response) return response;
    if (!response->succeeded())
        return fail(Errc::unavailable,
                    "the key of node " + text_of(self_.node) + " in etcd changed");
    fence_ = response->header().revision();
    ++known_.own_writes;
    return response;
}

Result<std::vector<commit::Decide>> EtcdRegister::meet(const Claim& claim) {
    if (!self_.node.has_log()) return std::vector<commit::Decide>{};  // It never coordinates.
    etcd::TxnRequest read;
    add_get(*read.mutable_success(), node_key(self_.node));
    const auto found = run(std::move(read), Access::read);
    if (!found) return fail(found.error());
    const etcd::RangeResponse& stored = range_at(*found, 0);
    const etcd::KeyValue own = stored.kvs().empty() ? etcd::KeyValue() : stored.kvs(0);
    const auto own_writes = static_cast<uint64_t>(own.version());
    if (own_writes < known_.own_writes) return refuse_as_restored(register_value_);
    const auto entry = claim_entry(stored, claim);
    if (!entry) return fail(entry.error());

    node_value_ = entry->SerializeAsString();
    fence_ = own.mod_revision();
    known_.own_writes = own_writes;
    etcd::TxnRequest write;
    add_list(*write.mutable_success(), commits_of(self_.node));
    const auto written = run_fenced(std::move(write));
    if (!written) return fail(written.error());
    return read_commits(range_at(*written, 0));
}

Result<etcd::NodeEntry> EtcdRegister::claim_entry(const etcd::RangeResponse& found,
                                                  const Claim& claim) const {
    etcd::NodeEntry entry;
    if (!found.kvs().empty()) {
        if (!entry.ParseFromString(found.kvs(0).value())) return foreign_key(found.kvs(0).key());
        const uint32_t last = last_incarnation(entry);
        const std::string node = "node " + text_of(self_.node);
        if (entry.pool_token() != claim.pool_token && !claim.replaces_pool)
            return fail(Errc::already_exists,
                        node + " is registered in etcd under '" + prefix_ +
                            "' with another pool: if this pool replaces that one, open it as "
                            "restored; otherwise use another id or prefix");
        // A copy skips incarnations by itself, but only an operator may let it fence its original.
        const bool is_outdated = !claim.replaces_pool && claim.since <= claim.skipped_to &&
                                 claim.copied_after < last && last <= claim.skipped_to;
        if (is_outdated || last > self_.incarnation ||
            (last == self_.incarnation && entry.process_token() != process_token_))
            return fail(Errc::already_exists,
                        node + " has incarnation " + std::to_string(self_.incarnation) +
                            ", but another process is registered in etcd with incarnation " +
                            std::to_string(last) +
                            ": if this pool is a copy, stop the other process and open it as "
                            "restored");
    }
    entry.set_pool_token(claim.pool_token);
    entry.set_process_token(process_token_);
    if (entry.registered().empty() || claim.since > uint64_t{last_incarnation(entry)} + 1)
        entry.add_registered()->set_first(claim.since);
    entry.mutable_registered()->rbegin()->set_last(self_.incarnation);
    return entry;
}

Result<std::vector<commit::Decide>> EtcdRegister::read_commits(
    const etcd::RangeResponse& found) const {
    const size_t tid_at = commits_of(self_.node).size();
    std::vector<commit::Decide> commits;
    for (const etcd::KeyValue& stored : found.kvs()) {
        const auto tid = parse_tid(stored.key().substr(std::min(tid_at, stored.key().size())));
        etcd::CommitEntry entry;
        if (!tid || !entry.ParseFromString(stored.value()) || entry.pending().empty())
            return foreign_key(stored.key());
        commit::Decide& decision =
            commits.emplace_back(commit::Decide{*tid, {self_.node, entry.incarnation()}, {}});
        for (const etcd::CommitEntry::PendingAck& ack : entry.pending())
            decision.owed.push_back({{{ack.node()}, ack.incarnation()}, ack.recoverable()});
    }
    return commits;
}

Result<void> EtcdRegister::decide(std::vector<commit::Decide>& decisions,
                                  std::vector<Tid>& acknowledged, const Answer& answer) {
    const std::string commits = commits_of(self_.node);
    const std::string aborts = aborts_of(self_.node);
    // etcd refuses to put and delete one key at once. All nodes have the outcome of these.
    std::erase_if(decisions, [&](const commit::Decide& decision) {
        return std::ranges::find(acknowledged, decision.tid) != acknowledged.end();
    });
    const size_t may_wait = decisions.empty() ? 0 : operations_max_;
    while (!decisions.empty() || acknowledged.size() > may_wait) {
        const auto puts = next_batch(decisions, operations_max_);
        const auto deletions = next_batch(acknowledged, operations_max_ - puts.size());
        etcd::TxnRequest request;
        for (const commit::Decide& decision : puts) {
            const std::string tid = text_of(decision.tid);
            add_put_unless(*request.mutable_success(), aborts + tid, commits + tid,
                           commit_value(decision));
        }
        for (const Tid& tid : deletions)
            add_delete(*request.mutable_success(), commits + text_of(tid));
        const auto response = run_fenced(std::move(request));
        if (!response) return fail(response.error());
        for (size_t i = 0; i < puts.size(); ++i)
            answer(self_.node, has_put(*response, i)
                                   ? commit::Ended{puts[i].tid, Outcome::committed, {}, self_}
                                   : aborted_in_register(puts[i].tid, self_.node));
        remove_batch(decisions, puts);
        remove_batch(acknowledged, deletions);
    }
    return {};
}

// An abort key only has to stop this node's own commit. After the deletion, the fence does that.
Result<void> EtcdRegister::collect_aborts(const std::function<bool(const Tid&)>& has_ended) {
    const std::string aborts = aborts_of(self_.node);
    etcd::TxnRequest read;
    add_list(*read.mutable_success(), aborts);
    const auto found = run(std::move(read), Access::read);
    if (!found) return fail(found.error());
    std::vector<std::string> keys;
    for (const etcd::KeyValue& stored : range_at(*found, 0).kvs()) {
        const size_t tid_at = std::min(aborts.size(), stored.key().size());
        if (const auto tid = parse_tid(stored.key().substr(tid_at)); tid && has_ended(*tid))
            keys.push_back(stored.key());
    }
    while (!keys.empty()) {
        const auto batch = next_batch(keys, operations_max_);
        etcd::TxnRequest write;
        for (const std::string& key : batch) add_delete(*write.mutable_success(), key);
        if (const auto written = run_fenced(std::move(write)); !written)
            return fail(written.error());
        remove_batch(keys, batch);
    }
    return {};
}

// --- Participants in doubt ----------------------------------------------------------------------

// All reads come first, because an etcd that is over its quota still answers them.
Result<void> EtcdRegister::inquire(std::vector<Question>& questions, const Answer& answer) {
    std::vector<Question> undecided;
    Result<void> done;
    while (done && !questions.empty()) {
        const auto batch = next_batch(questions, (operations_max_ + 1) / 2);  // Each is two reads.
        done = look_up(batch, undecided, answer).map([&] { remove_batch(questions, batch); });
    }
    while (done && !undecided.empty()) {
        const auto batch = next_batch(undecided, operations_max_);
        done = abort(batch, answer).map([&] { remove_batch(undecided, batch); });
    }
    questions.insert(questions.end(), undecided.begin(), undecided.end());
    return done;
}

// An earlier incarnation is fenced and cannot commit any more, so its aborts need no key.
Result<void> EtcdRegister::look_up(std::span<const Question> questions,
                                   std::vector<Question>& undecided, const Answer& answer) {
    etcd::TxnRequest request;
    for (const auto& [inquiry, asker] : questions) {
        const NodeId coordinator = inquiry.coordinator.node;
        add_get(*request.mutable_success(), node_key(coordinator));
        add_get(*request.mutable_success(), commits_of(coordinator) + text_of(inquiry.tid));
    }
    const auto response = run(std::move(request), Access::read);
    if (!response) return fail(response.error());
    for (size_t i = 0; i < questions.size(); ++i) {
        const auto& [inquiry, asker] = questions[i];
        const auto& node = range_at(*response, 2 * i).kvs();
        etcd::NodeEntry entry;
        if (node.empty() || !entry.ParseFromString(node[0].value()) ||
            !is_registered(entry, inquiry.coordinator.incarnation))
            answer(asker, commit::Unanswered{inquiry.tid, commit::Answer::not_mine});
        else if (!range_at(*response, 2 * i + 1).kvs().empty())
            answer(asker, commit::Ended{inquiry.tid, Outcome::committed, {}});
        else if (inquiry.coordinator.incarnation < last_incarnation(entry))
            answer(asker, aborted_in_register(inquiry.tid, inquiry.coordinator.node));
        else
            undecided.push_back(questions[i]);
    }
    return {};
}

Result<void> EtcdRegister::abort(std::span<const Question> questions, const Answer& answer) {
    etcd::TxnRequest request;
    std::map<std::pair<NodeId, Tid>, size_t> positions;  // etcd refuses two puts of one key.
    for (const auto& [inquiry, asker] : questions) {
        if (!positions.emplace(std::pair(inquiry.coordinator.node, inquiry.tid), positions.size())
                 .second)
            continue;
        const std::string tid = text_of(inquiry.tid);
        add_put_unless(*request.mutable_success(), commits_of(inquiry.coordinator.node) + tid,
                       aborts_of(inquiry.coordinator.node) + tid, "");
    }
    const auto response = run(std::move(request), Access::write);
    if (!response) return fail(response.error());
    for (const auto& [inquiry, asker] : questions) {
        answer(asker, has_put(*response, positions.at({inquiry.coordinator.node, inquiry.tid}))
                          ? aborted_in_register(inquiry.tid, inquiry.coordinator.node)
                          : commit::Ended{inquiry.tid, Outcome::committed, {}});
    }
    return {};
}

}  // namespace cinnabar::ipc
