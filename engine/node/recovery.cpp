// What the log says of earlier lives: the protocol's records first, then each service with its own.
#include <algorithm>
#include <unordered_map>
#include <utility>

#include "node/manager.hpp"
#include "node/records.hpp"

namespace cinnabar::node {

namespace {

Outcome outcome_in(const commit::Record& record) {
    if (const auto* decided = std::get_if<commit::Decided>(&record)) return decided->outcome;
    if (const auto* resolved = std::get_if<commit::Resolved>(&record)) return resolved->outcome;
    return Outcome::undecided;
}

}  // namespace

// What the log says of earlier lives, but for the protocol's own state.
struct Manager::History {
    std::unordered_map<Tid, Outcome> outcomes;  // on record
    std::vector<Lsn> checkpoints;               // each service's last, where it stands
};

// Reads the records of one service that its last checkpoint does not stand for: those of the
// transactions that it names, and then everything from a place on (records.hpp).
class Replaying {
  public:
    using OutcomeOf = std::function<Outcome(const Tid&)>;
    using Note = std::function<void(const Written&)>;

    // Nothing below `mark` is the service's; but copies stand for what was below. `note` is called
    // with each record of a transaction that is still undecided.
    Replaying(const Stream& stream, ServiceId service, Lsn mark, OutcomeOf outcome_of, Note note)
        : needed_from(mark),
          stream_(stream),
          service_(service),
          rest_from_(mark),
          outcome_of_(std::move(outcome_of)),
          note_(std::move(note)) {}

    Result<void> begin(std::optional<Lsn> checkpoint) {
        if (!checkpoint) return read_from({});
        if (auto done = read_from(*checkpoint); !done) return done;
        const auto record = reader_->next();
        if (!record) return fail(record.error());
        const auto found = decode_checkpoint((*record)->payload);
        if (!found) return fail(not_of_a_node((*record)->lsn, "is no checkpoint"));
        state.emplace(found->state.begin(), found->state.end());
        named_ = found->open;
        rest_from_ = found->rest_from.value == 0 ? *checkpoint : found->rest_from;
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
            if (!*record) {
                is_through = true;
                return std::optional<Written>{};
            }
            const Record& found = **record;
            if (found.service != service_ || found.kind == kCheckpoint) continue;
            if (is_rest && found.lsn < rest_from_) continue;
            if (found.payload.size() < kTidBytes)
                return fail(not_of_a_node(found.lsn, "names no transaction"));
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

    std::optional<std::vector<std::byte>> state;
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
    std::vector<Checkpoint::Open> named_;
    std::vector<std::pair<Lsn, Lsn>> standing_;  // their records: origin, and where; the last first
    Lsn rest_from_;
    // Named transactions' records are looked for, then given; then comes the rest.
    enum class Phase : uint8_t { search, named, rest };
    Phase phase_ = Phase::rest;
    const OutcomeOf outcome_of_;
    const Note note_;
};

// The protocol first, then each service with its own records.
Result<void> Manager::recover() {
    Duties duties;
    auto history = read_history(duties);
    if (!history) return fail(std::move(history.error()));
    if (auto done = reserve_for_outcomes(); !done) return done;
    for (Service* service : services_)
        if (service != nullptr && service->keeps_ == Keeps::records)
            if (auto done = replay(*service, *history); !done) return done;
    if (auto done = release_own(Due::now); !done) return done;
    if (auto done = reclaim_inherited(); !done) return done;
    // Asks for outcomes, and tells those that others are owed.
    std::lock_guard lock(mutex_);
    step(commit::Restarted{}, duties);
    leave_to_others(std::move(duties));
    return {};
}

Result<void> Manager::look_back() {
    Duties none;
    if (auto history = read_history(none); !history) return fail(std::move(history.error()));
    return trail_.inherit().map([](const auto&) {});
}

// Services come first: one may make of a temporary file what has committed.
Result<void> Manager::reclaim_inherited() {
    const auto tids = trail_.inherit();
    if (!tids) return fail(tids.error());
    for (const ServiceInfo& known : log_->services())
        if (known.stream == kStream && known.service != self_ && !service_at(known.service))
            return {};
    for (const Tid& tid : *tids)
        if (is_undecided(tid))
            branches_.at(tid).has_inherited = true;
        else
            tell({tid, trail_.delayed().id_, Ending::lost});
    return {};
}

Result<Manager::History> Manager::read_history(Duties& duties) {
    History history;
    history.checkpoints.resize(services_.size());
    auto reader = stream_->read();
    if (!reader) return fail(std::move(reader.error()));
    std::unordered_map<Tid, Needed>
        records;  // the manager's last, of transactions that are not over
    std::unordered_map<Tid, std::string> reasons;
    for (;;) {
        auto next = reader->next();
        if (!next && next.error().code == Errc::gap && info_of(self_).restored != 0) {
            alarm(next.error().message + ": outcomes and votes may have stood there");
            continue;
        }
        if (!next && next.error().code == Errc::gap)
            next.error().message += "; open the pool as restored (NodeOptions)";
        if (!next) return fail(std::move(next.error()));
        if (!*next) break;
        const Record& record = **next;
        if (record.kind == kCheckpoint) {
            if (record.service.value < history.checkpoints.size())
                history.checkpoints[record.service.value] = record.lsn;
        } else if (record.service == self_ && record.kind == kReason) {
            const auto given = decode_reason(record.payload);
            if (!given) return fail(not_of_a_node(record.lsn, "is no reason"));
            reasons[given->tid] = given->text;
        } else if (record.service == self_ && !recover_note(record)) {
            const auto decoded = decode(record.kind, record.payload);
            if (!decoded) return fail(not_of_a_node(record.lsn, "is unknown"));
            const Tid tid = tid_of(*decoded);
            const Outcome outcome = outcome_in(*decoded);
            if (outcome != Outcome::undecided &&
                history.outcomes.try_emplace(tid, outcome).first->second != outcome)
                return fail(not_of_a_node(record.lsn, "says of transaction " + text_of(tid) +
                                                          " that it has " +
                                                          std::string(name_of(outcome)) +
                                                          ", and one before it says the opposite"));
            if (outcome == Outcome::committed) {
                if (tid.birth.node == life_.node) committed_before_.push_back(tid);
                if (committed_before_.size() > kEndsMax) committed_before_.pop_front();
            }
            if (record.kind == kResolved) operated_.add(tid);
            note_outcome(*decoded, record.lsn);
            step(commit::Recovered{*decoded, record.lsn}, duties);
            if (find(tid) != nullptr || record.kind == kWrittenOff)
                records[tid] = {record.origin, record.payload.size()};
            else
                records.erase(tid);
        }
    }
    for (const auto& [tid, needed] : records) {
        Branch& branch = branches_[tid];
        branch.tid = tid;
        branch.record = needed;
        if (const auto reason = reasons.extract(tid)) branch.operator_reason = reason.mapped();
    }
    return history;
}

// An outcome that is carried forward stands before its Forgotten.
void Manager::note_outcome(const commit::Record& record, Lsn lsn) {
    const bool has_ended = outcome_in(record) != Outcome::undecided ||
                           std::holds_alternative<commit::Forgotten>(record);
    if (has_ended && tid_of(record).birth.node != life_.node)
        on_record_.add(tid_of(record), lsn, stream_->low_water());
}

Result<void> Manager::reserve_for_outcomes() {
    for (auto& [tid, branch] : branches_) {
        const commit::Transaction* transaction = find(tid);
        if (transaction == nullptr || !transaction->owed().empty())
            continue;  // it waits for nothing
        const size_t records = transaction->is_resolved() ? 1 : kOutcomeRecords;
        if (auto done = make_room(branch, records, true); !done) return done;
    }
    return {};
}

Result<void> Manager::have_recover(Service& service, Replaying& replaying) {
    const auto thrown = [&](const std::string& what) {
        return fail(Errc::failed, "service '" + service.name() + "' threw" + what +
                                      " when it recovered: nothing of its records was changed");
    };
    Replay replay(replaying);
    try {
        return service.recover(replay);
    } catch (const std::exception& error) {
        return thrown(" (" + std::string(error.what()) + ")");
    } catch (...) {
        return thrown("");
    }
}

Result<void> Manager::replay(Service& service, const History& history) {
    const Lsn mark = info_of(service.id_).low_water;
    const auto outcome_of = [&](const Tid& tid) {
        const auto found = history.outcomes.find(tid);
        if (found != history.outcomes.end() && found->second == Outcome::committed)
            return Outcome::committed;
        const commit::Transaction* transaction = find(tid);
        if (transaction == nullptr) return Outcome::aborted;
        // Where the vote on record does not speak for the service, its work came later, and nobody
        // has voted on that.
        const bool is_covered = transaction->has_service(service.id_);
        return transaction->outcome() == Outcome::undecided && !is_covered ? Outcome::aborted
                                                                           : transaction->outcome();
    };
    const auto note = [&](const Written& written) {
        Participation& part = part_of(written.tid, service.id_);
        part.records.push_back(written.lsn);
        part.bytes += copy_bytes(written.payload.size() + kTidBytes);
    };
    Replaying replaying(*stream_, service.id_, mark, outcome_of, note);
    const Lsn at = history.checkpoints[service.id_.value];
    const bool has_checkpoint = at.value != 0 && at >= mark;
    if (auto done = replaying.begin(has_checkpoint ? std::optional(at) : std::nullopt); !done)
        return done;
    if (auto done = have_recover(service, replaying); !done) return done;
    const bool is_through = replaying.is_through;
    while (!replaying.is_through)  // it may still read back what it left out here
        if (const auto left = replaying.next(); !left && left.error().code != Errc::gap)
            return fail(left.error());
    // The life that wrote the checkpoint may have ended before it released the log.
    if (is_through && replaying.needed_from > info_of(service.id_).low_water)
        return log_->release(service.id_, replaying.needed_from);
    return {};
}

}  // namespace cinnabar::node

namespace cinnabar {

const std::optional<std::vector<std::byte>>& Replay::checkpoint() const {
    return replaying_.state;
}
Result<std::optional<Written>> Replay::next() {
    return replaying_.next();
}

}  // namespace cinnabar
