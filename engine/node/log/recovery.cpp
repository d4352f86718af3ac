#include "node/log/recovery.hpp"

#include <algorithm>
#include <deque>
#include <functional>
#include <utility>
#include <vector>

#include "log/backup/archiver.hpp"
#include "node/log/last_checkpoint.hpp"
#include "node/log/records.hpp"

namespace cinnabar::node {

// Reads the records of one service that its last checkpoint does not stand for: those of the
// transactions that it names, and then everything from a place on (records.hpp).
class Replaying {
  public:
    using OutcomeOf = std::function<Outcome(const Tid&)>;
    using Note = std::function<void(const Written&)>;

    // Nothing below `mark` is the service's; but copies stand for what was below. `note` is called
    // with each record of a transaction that is still undecided. The replay stops at `end`.
    Replaying(const Stream& stream, ServiceId service, Lsn mark, Lsn end, LastCheckpoint last,
              OutcomeOf outcome_of, Note note)
        : checkpoint(std::move(last)),
          needed_from(mark),
          stream_(stream),
          service_(service),
          end_(end),
          rest_from_(mark),
          outcome_of_(std::move(outcome_of)),
          note_(std::move(note)) {}

    Result<void> begin() {
        const std::optional<Checkpoint>& header = checkpoint.header();
        if (!header) return read_from({});
        named_ = header->open;
        rest_from_ = header->rest_from;
        needed_from = rest_from_;
        if (named_.empty()) return read_from(rest_from_);
        phase_ = Phase::search;
        return read_from({});
    }

    Result<std::optional<Written>> next() {
        for (;;) {
            if (phase_ == Phase::named) {
                if (!standing_.empty()) return next_named();
                phase_ = Phase::rest;
                if (auto done = read_from(rest_from_); !done) return fail(std::move(done.error()));
            }
            auto record = reader_->next();
            if (!record) return fail(std::move(record.error()));
            const bool is_rest = phase_ == Phase::rest;
            if (!is_rest && (!*record || (*record)->lsn >= rest_from_)) {
                std::ranges::sort(standing_, std::greater{});
                phase_ = Phase::named;
                continue;
            }
            if (!*record || (*record)->lsn >= end_) {
                is_through = true;
                return std::optional<Written>{};
            }
            const Record& found = **record;
            if (found.service != service_ || is_checkpoint(found.kind)) continue;
            if (is_rest && found.lsn < rest_from_) continue;
            if (found.payload.size() < kTidBytes)
                return fail(not_of_a_node(found.lsn, "has no transaction id"));
            const Tid tid = decode_tid(found.payload);
            // Of those that are named, what was written before comes first. A copy of it may stand
            // in the rest, made for a checkpoint that a crash has cut off.
            const auto named = std::ranges::find(named_, tid, &Checkpoint::Open::tid);
            const bool is_named = named != named_.end();
            if (is_rest ? is_named && found.origin < rest_from_ : !is_named) continue;
            if (is_named && found.origin < named->from) continue;
            if (is_rest) return take(found);
            standing_.emplace_back(found.origin, found.lsn);
        }
    }

    LastCheckpoint checkpoint;
    Lsn needed_from;  // once all records were read: the service needs nothing below
    bool is_through = false;

  private:
    // A copy of an earlier record may stand behind a later one: they come as they were written.
    Result<std::optional<Written>> next_named() {
        const Lsn at = standing_.back().second;
        standing_.pop_back();
        if (auto done = read_from(at); !done) return fail(std::move(done.error()));
        const auto record = reader_->next();
        if (!record) return fail(record.error());
        return take(**record);
    }

    Written take(const Record& found) {
        needed_from = std::min(needed_from, found.lsn);
        const Tid tid = decode_tid(found.payload);
        const Written written{found.origin, tid, found.kind, outcome_of_(tid),
                              found.payload.subspan(kTidBytes)};
        if (written.outcome == Outcome::undecided) note_(written);
        return written;
    }

    Result<void> read_from(std::optional<Lsn> lsn) {
        auto reader = stream_.read(lsn);
        if (!reader) return fail(std::move(reader.error()));
        reader_.emplace(std::move(*reader));
        return {};
    }

    const Stream& stream_;
    std::optional<Reader> reader_;
    const ServiceId service_;
    const Lsn end_;
    std::vector<Checkpoint::Open> named_;
    std::vector<std::pair<Lsn, Lsn>> standing_;  // their records: origin, and where; the last first
    Lsn rest_from_;
    // Named transactions' records are looked for, then given; then comes the rest.
    enum class Phase : uint8_t { search, named, rest };
    Phase phase_ = Phase::rest;
    const OutcomeOf outcome_of_;
    const Note note_;
};

namespace {

// The machine has no effects while it reads recovered records.
class NoEffects final : public commit::Effects {
    void begun(const Tid&) override {}
    void tagged(const commit::CallTag&) override {}
    void admitted(const commit::CallTag&) override {}
    void refused(const Tid&, commit::Refusal) override {}
    void handed_over(const Tid&) override {}
    void visible(const Tid&) override {}
    std::optional<Lsn> append(const commit::Record&) override { return {}; }
    void force(Lsn) override {}
    void send(NodeId, commit::Message, Lsn) override {}
    void reply(const commit::CallTag&, commit::ReplyTag, Lsn) override {}
    void ask_vote(const Tid&, ServiceId, uint32_t, bool) override {}
    void end(const Tid&, ServiceId, Ending, Lsn) override {}
    void finished(const Tid&, Outcome, Cause, Lsn) override {}
    void watch_deadline(const Tid&) override {}
    void retry_later(const Tid&) override {}
    void forgotten(const Tid&) override {}
    void alarm(const Tid&, const char*) override {}
};

Result<void> analyse_protocol_record(const Record& record, Lsn low_water, RecoveredState& state) {
    const auto decoded = decode(record.kind, record.payload);
    if (!decoded) return fail(not_of_a_node(record.lsn, "has an unknown type"));
    const Tid tid = tid_of(*decoded);
    const Outcome outcome = outcome_of(*decoded);
    if (outcome != Outcome::undecided &&
        state.history.outcomes.try_emplace(tid, outcome).first->second != outcome)
        return fail(not_of_a_node(record.lsn, "says that transaction " + text_of(tid) + " has " +
                                                  std::string(name_of(outcome)) +
                                                  ", but an earlier record says the opposite"));
    state.outcomes.of(tid).on_recovered(*decoded, record.lsn, low_water);
    NoEffects none;
    state.machine.step(commit::Recovered{*decoded, record.lsn}, none);
    if (state.machine.find(tid) != nullptr || record.kind == kWrittenOff)
        state.live_records[tid] = {record.origin, record.payload.size()};
    else
        state.live_records.erase(tid);
    return {};
}

Result<void> analyse_manager_record(const Record& record, Lsn low_water, RecoveredState& state) {
    if (record.kind == kReason) {
        const auto reason = decode_reason(record.payload);
        if (!reason) return fail(not_of_a_node(record.lsn, "is not an operator's reason"));
        if (reason->tid.sequence < commit::kOfNoTransaction)
            state.operator_reasons[reason->tid] = reason->text;
        else  // It records a check (restore_check.hpp), or a peer's pool.
            state.metadata[record.origin] = {kReason,
                                             {record.payload.begin(), record.payload.end()}};
    } else if (record.kind == kBreadcrumb || record.kind == kAddress ||
               record.kind == kRegistration) {
        state.metadata[record.origin] = {record.kind,
                                         {record.payload.begin(), record.payload.end()}};
    } else if (record.kind == kDropped) {
        const auto dropped = decode_dropped(record.payload);
        if (!dropped) return fail(not_of_a_node(record.lsn, "has an unknown type"));
        state.metadata.erase(dropped->note);
    } else {
        return analyse_protocol_record(record, low_water, state);
    }
    return {};
}

// The outcome that a participant is given with a record. Without a commit record, and unless the
// transaction is in doubt, abort is presumed.
Outcome outcome_for_replay(const Tid& tid, ServiceId service, const History& history,
                           const TransactionTable& table) {
    const auto logged = history.outcomes.find(tid);
    if (logged != history.outcomes.end() && logged->second == Outcome::committed)
        return Outcome::committed;
    const commit::Transaction* transaction = table.find(tid);
    if (transaction == nullptr) return Outcome::aborted;
    // If the logged vote does not name the participant, its work came later and was never prepared.
    if (transaction->outcome() == Outcome::undecided &&
        !transaction->parts().services.contains(service))
        return Outcome::aborted;
    return transaction->outcome();
}

Result<LastCheckpoint> find_checkpoint(NodePool& pool, ServiceId service, const History& history) {
    const auto records = history.checkpoints.find(service.value);
    return LastCheckpoint::find(
        pool, service,
        records == history.checkpoints.end() ? std::span<const Lsn>() : records->second);
}

Result<void> replay_participant(ServiceId service, const History& history,
                                const Participants& participants, TransactionTable& table,
                                NodeLog& log) {
    const Lsn low_water = log.pool().low_water_of(service);
    auto last = find_checkpoint(log.pool(), service, history);
    if (!last) return fail(std::move(last.error()));
    Replaying replaying(
        log.pool().stream(), service, low_water, history.end, std::move(*last),
        [&](const Tid& tid) { return outcome_for_replay(tid, service, history, table); },
        [&](const Written& undecided) {
            Participation& part = table.branch(undecided.tid).participation_of(service);
            part.records.push_back(undecided.lsn);
            part.relocation_bytes += copy_bytes(undecided.payload.size() + kTidBytes);
        });
    if (auto done = replaying.begin(); !done) return done;
    const auto recovered = participants.recover(service, replaying);
    if (const auto& read = replaying.checkpoint.status(); !read) return read;
    if (!recovered) return recovered;

    // The participant may have stopped early. Service::read_back must still find all its records.
    const bool has_read_all = replaying.is_through;
    while (!replaying.is_through)
        if (const auto next = replaying.next(); !next && next.error().code != Errc::gap)
            return fail(next.error());
    // The node may have crashed between a checkpoint and the release that follows it.
    if (!has_read_all || replaying.checkpoint.is_followed_by_unfinished()) return {};
    // A full archive must not keep the node from opening. A failed pool fails its first append.
    (void)log.release_participant(service, replaying.needed_from).and_then([&] {
        return StateStream(log.pool().log(), service).release(replaying.checkpoint.large_state());
    });
    return {};
}

}  // namespace

Result<RecoveredState> recover(const NodePool& pool, const commit::Options& options,
                               Reporter& reporter) {
    RecoveredState state{ShardedMachine(options), Sharded<OutcomeCache>(options.self.node)};
    for (const std::string& note : pool.log().report().notes)
        if (note.starts_with(log::Archiver::kHole)) reporter.alarm(note);
    if (pool.copied_after() != 0)
        reporter.notice(
            "the pool is a copy, so it was opened as restored: what the original did since the "
            "copy was made is lost, and no abort is presumed for earlier transactions");
    const Lsn low_water = pool.stream().low_water();
    auto reader = pool.stream().read();
    if (!reader) return fail(std::move(reader.error()));
    // The end is read after the start, so it includes the copies of all released records.
    if (pool.is_read_only()) state.history.end = pool.stream().durable();
    for (;;) {
        auto next = reader->next_in_pieces();
        // Of a participant's record the Tid is enough.
        if (next && *next && (*next)->service == pool.manager_id() &&
            (*next)->payload.size() != (*next)->payload_bytes)
            next = reader->at((*next)->lsn);
        if (!next && next.error().code == Errc::gap) {
            if (pool.restored() != 0) {
                reporter.alarm(next.error().message + ": outcome and prepare records may be lost");
                continue;
            }
            next.error().message += "; open the pool as restored (NodeOptions)";
        }
        if (!next) return fail(std::move(next.error()));
        if (!*next || (*next)->lsn >= state.history.end) {
            std::erase_if(state.live_records, [&](const auto& live) {
                const bool is_write_off = live.first.sequence >= commit::kOfNoTransaction &&
                                          state.machine.find(live.first) == nullptr;
                return is_write_off && !state.machine.write_offs().needs({live.first});
            });
            return state;
        }
        const Record& record = **next;
        if (is_checkpoint(record.kind)) {
            std::vector<Lsn>& records = state.history.checkpoints[record.service.value];
            if (record.kind == kCheckpoint) records.clear();
            records.push_back(record.lsn);
        } else if (record.service == pool.manager_id()) {
            if (auto done = analyse_manager_record(record, low_water, state); !done)
                return fail(std::move(done.error()));
        } else if (record.payload.size() >= kTidBytes) {
            // An abort before the vote leaves records and no outcome. A later commit under the same
            // Tid would be applied to them.
            const Tid tid = decode_tid(record.payload);
            if (tid && tid.birth.node != options.self.node)
                state.outcomes.of(tid).add_logged(tid, record.lsn, low_water);
        }
    }
}

Result<void> replay(const History& history, const Participants& participants,
                    TransactionTable& table, NodeLog& log) {
    for (const ServiceId service : participants.ids())
        if (participants.keeps_records(service))
            if (auto done = replay_participant(service, history, participants, table, log); !done)
                return done;
    return {};
}

Result<void> replay_read_only(NodePool& pool, std::span<const ServiceInfo> participants,
                              const std::function<Result<void>(ReadOnlyReplay&)>& read) {
    // A gap that concerns a participant fails its replay, so the alarm about it is not needed.
    const NodeOptions options{.on_alarm = [](const std::string&) {}};
    Reporter reporter(options);
    TransactionTable table({.self = pool.life()});
    auto state = recover(pool, table.options(), reporter);
    if (!state) return fail(std::move(state.error()));
    table.restore(std::move(state->machine));
    const History& history = state->history;

    std::deque<Replaying> replays;
    for (const ServiceInfo& row : participants) {
        auto last = find_checkpoint(pool, row.service, history);
        if (!last) return fail(std::move(last.error()));
        const auto outcome_of = [&, service = row.service](const Tid& tid) {
            return outcome_for_replay(tid, service, history, table);
        };
        replays.emplace_back(pool.stream(), row.service, row.low_water, history.end,
                             std::move(*last), outcome_of, [](const Written&) {});
        if (auto done = replays.back().begin(); !done) return done;
        // Up to here, a release hides checkpoints and records without an error. From here on, each
        // reader starts at a stated LSN.
        if (pool.low_water_of(row.service) != row.low_water ||
            pool.stream().low_water() > row.low_water)
            return fail(Errc::below_low_water, "the writer has released records meanwhile");
    }
    for (const ServiceInfo& row : participants) {
        Replaying& replaying = replays.front();
        ReadOnlyReplay replay{row, replaying.checkpoint, [&] { return replaying.next(); }};
        if (auto done = read(replay); !done) return done;
        replays.pop_front();
    }
    return {};
}

Result<void> recover_resources(Participants& participants, TransactionTable& table) {
    const auto tids = participants.resources().inherit();
    if (!tids) return fail(tids.error());
    // An absent participant has not recovered, and may need any of the resources when it returns.
    if (participants.is_any_absent()) return {};
    for (const Tid& tid : *tids)
        if (table.is_undecided(tid))
            table.branch(tid).has_inherited_resources = true;
        else
            participants.notify(participants.reclaim_inherited(tid));
    return {};
}

}  // namespace cinnabar::node

namespace cinnabar {

const std::optional<std::vector<std::byte>>& Replay::checkpoint() const {
    return replaying_.checkpoint.whole_state();
}
std::optional<uint64_t> Replay::checkpoint_bytes() const {
    return replaying_.checkpoint.state_bytes();
}
Result<Bytes> Replay::next_checkpoint_piece() {
    return replaying_.checkpoint.next_piece();
}
Result<std::optional<Written>> Replay::next() {
    return replaying_.next();
}

}  // namespace cinnabar
