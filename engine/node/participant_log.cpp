#include "node/participant_log.hpp"

#include <algorithm>
#include <utility>
#include <vector>

#include "base/check.hpp"
#include "node/records.hpp"
#include "node/relocation.hpp"

namespace cinnabar::node {

namespace {

tl::unexpected<Error> already_answered(const Tid& tid) {
    return fail(Errc::ended, "the prepare request for transaction " + text_of(tid) +
                                 " was already answered: no records can be added to the vote");
}

// Another participant may release the log between the two calls. Then the record has a newer copy.
Result<Reader> open_reader_at(const Stream& stream, Lsn origin) {
    for (;;) {
        const auto location = stream.locate(origin);
        if (!location) return fail(location.error());
        auto reader = stream.read(*location, Frontier::published);
        if (reader || reader.error().code != Errc::below_low_water) return reader;
    }
}

// True if the participant holds the oldest segment, and gives it up by releasing to `to`.
bool frees_oldest_segment(const NodePool& pool, ServiceId service, Lsn to) {
    const Lsn oldest_end = pool.stream().oldest_end();
    return to >= oldest_end && pool.low_water_of(service) < oldest_end;
}

// The records of one participant that the state in its checkpoint does not cover.
struct Uncovered {
    struct Group {
        std::vector<Checkpoint::Open> transactions;
        std::vector<Lsn> records;
        uint64_t relocation_bytes = 0;
    };
    // Only the records of an undecided transaction may be relocated, because the outcome must
    // follow them in the log. The records of an open enlistment are not known yet, so its
    // transaction is pinned as well.
    Group movable, pinned;
    Lsn first_enlistment = kNoLsn;
};

// A participant that is being notified says through `open` whether its state covers the
// transaction.
Uncovered find_uncovered(TransactionTable& table, ServiceId service, std::span<const Tid> open) {
    Uncovered uncovered;
    for (const auto& [tid, branch] : table.branches()) {
        if (branch.is_forgotten) continue;
        for (const Participation& part : branch.participations) {
            if (part.service != service) continue;
            if (part.is_notified && std::ranges::find(open, tid) == open.end()) continue;
            const bool is_enlisted = part.enlistments > 0;
            if (!is_enlisted && part.records.empty()) continue;
            Lsn from = is_enlisted ? part.enlisted_at : kNoLsn;
            uncovered.first_enlistment = std::min(uncovered.first_enlistment, from);
            if (!part.records.empty()) from = std::min(from, std::ranges::min(part.records));
            Uncovered::Group& group =
                is_enlisted || !table.is_undecided(tid) ? uncovered.pinned : uncovered.movable;
            group.transactions.push_back({tid, from});
            group.records.insert(group.records.end(), part.records.begin(), part.records.end());
            group.relocation_bytes += part.relocation_bytes;
        }
    }
    return uncovered;
}

struct CheckpointPlan {
    Checkpoint header;
    Lsn needed_from;  // The participant needs no record below this LSN.
};

// Relocates the movable records if it can. The header lists the transactions whose records stay.
Result<CheckpointPlan> plan_checkpoint(NodePool& pool, ServiceId service,
                                       const Uncovered& uncovered) {
    const Stream& stream = pool.stream();
    const auto lowest_pinned = lowest_location(stream, uncovered.pinned.records);
    if (!lowest_pinned) return fail(lowest_pinned.error());
    CheckpointPlan plan{{.rest_from = {}, .open = uncovered.pinned.transactions},
                        std::min(uncovered.first_enlistment, *lowest_pinned)};
    const Uncovered::Group& movable = uncovered.movable;
    if (movable.records.empty()) return plan;

    // A full log takes copies only if they free the oldest segment, and takes each only once,
    // however often the checkpoint fails afterwards. The records may then be anywhere in the log,
    // so the header must list their transactions.
    const bool has_space = has_space_for_copies(pool, movable.relocation_bytes);
    Result<Lsn> lowest = fail(Errc::full, "relocating live records would free no space");
    if (has_space || frees_oldest_segment(pool, service, plan.needed_from))
        lowest = relocate(
            pool, movable.records, movable.relocation_bytes,
            has_space ? stream.appended() : std::max(middle_of(stream), stream.oldest_end()));
    if (lowest && has_space)
        plan.header.rest_from = *lowest;
    else
        plan.header.open.insert(plan.header.open.end(), movable.transactions.begin(),
                                movable.transactions.end());
    if (!lowest && lowest.error().code == Errc::full)
        lowest = lowest_location(stream, movable.records);
    if (!lowest) return fail(lowest.error());
    plan.needed_from = std::min(plan.needed_from, *lowest);
    return plan;
}

}  // namespace

Result<Lsn> ParticipantLog::append(const Tid& tid, ServiceId service, Bytes record, uint16_t kind) {
    if (!participants_.keeps_records(service))
        return fail(Errc::invalid_argument, "service '" + participants_.find(service)->name() +
                                                "' keeps no records: construct it with "
                                                "Keeps::records");
    if (kind >= kKindsEnd)
        return fail(Errc::invalid_argument, "a record's kind must be below 0xFF00");
    const TidBytes prefix = encode(tid);
    const Bytes pieces[] = {prefix, record};
    auto lsn = log_.pool().stream().append(
        pieces, {.durability = Durability::lazy, .service = service, .kind = kind});
    if (!lsn && lsn.error().code == Errc::full)
        lsn.error().message += "; a service of a node frees space with Service::checkpoint";
    return lsn;
}

// The append counts as an enlistment, so that a concurrent checkpoint does not release the record.
Result<Lsn> ParticipantLog::append_before_vote(const Tid& tid, ServiceId service, uint32_t request,
                                               Bytes record, uint16_t kind) {
    {
        std::lock_guard lock(mutex_);
        if (!table_.awaits_vote(tid, service, request)) return already_answered(tid);
        table_.branch(tid).participation_of(service).begin_enlistment(log_);
    }
    auto lsn = append(tid, service, record, kind);
    std::lock_guard lock(mutex_);
    // Another thread may have answered the request and ended the transaction.
    Branch* const branch = table_.find_branch(tid);
    if (branch == nullptr) return already_answered(tid);
    Participation& part = branch->participation_of(service);
    if (lsn)
        part.end_enlistment({&*lsn, 1}, copy_bytes(record.size()));
    else
        part.end_enlistment({}, 0);
    return lsn;
}

Result<void> ParticipantLog::read_back(const Tid& tid, ServiceId service,
                                       const std::function<void(const Written&)>& visit) {
    std::vector<Lsn> origins;
    {
        std::lock_guard lock(mutex_);
        if (Branch* branch = table_.find_branch(tid))
            origins = branch->participation_of(service).records;
    }
    if (origins.empty()) return {};
    std::ranges::sort(origins, std::greater{});
    Stream& stream = log_.pool().stream();
    // A record is readable only when other threads have finished all records before it. A force
    // waits for them.
    if (stream.published() <= origins.front())
        if (auto done = stream.force(origins.front()); !done) return done;
    for (const Lsn origin : origins) {
        auto reader = open_reader_at(stream, origin);
        if (!reader) return fail(std::move(reader.error()));
        auto next = reader->next();
        if (!next) return fail(std::move(next.error()));
        CNB_CHECK(next->has_value(), {"lsn", origin.value});
        const Record& record = **next;
        visit({record.origin, tid, record.kind, Outcome::undecided,
               record.payload.subspan(kTidBytes)});
    }
    return {};
}

Result<void> ParticipantLog::checkpoint(ServiceId service, Bytes state, std::span<const Tid> open) {
    if (!participants_.keeps_records(service))
        return fail(Errc::invalid_argument, "service '" + participants_.find(service)->name() +
                                                "' keeps no records to release");
    auto done = write_checkpoint(service, state, open);
    if (done || done.error().code != Errc::full) return done;
    // The manager may hold the log for transactions that have ended since its last release.
    if (auto released = log_.release(); !released) return released;
    return write_checkpoint(service, state, open);
}

// The mutex is held from the scan to the append, so that no enlistment ends and no outcome is
// logged in between.
Result<void> ParticipantLog::write_checkpoint(ServiceId service, Bytes state,
                                              std::span<const Tid> open) {
    NodePool& pool = log_.pool();
    std::unique_lock lock(mutex_);
    for (const Tid& tid : open)
        if (!table_.has_branch(tid))
            return fail(Errc::invalid_argument, "transaction " + text_of(tid) +
                                                    " has ended, and service '" +
                                                    participants_.find(service)->name() +
                                                    "' was notified: it cannot be listed as open");
    const auto plan = plan_checkpoint(pool, service, find_uncovered(table_, service, open));
    if (!plan) return fail(plan.error());
    const std::vector<std::byte> header = encode(plan->header);
    const Bytes pieces[] = {header, state};
    // Only a checkpoint that frees a segment may use the space that is reserved for checkpoints.
    const auto lsn = pool.stream().append(
        pieces, {.durability = Durability::lazy,
                 .service = service,
                 .kind = kCheckpoint,
                 .checkpoint = frees_oldest_segment(pool, service, plan->needed_from)});
    if (!lsn) return fail(lsn.error());
    lock.unlock();

    if (auto done = log_.force(*lsn); !done) return done;
    if (auto done = log_.release_participant(service, std::min(*lsn, plan->needed_from)); !done)
        return done;
    return log_.release();
}

}  // namespace cinnabar::node
