#include "node/log/checkpoints.hpp"

#include <algorithm>
#include <mutex>
#include <utility>

#include "node/log/relocation.hpp"

namespace cinnabar::node {

namespace {

// A state that is written in pieces is kept in memory up to this length, or that of a frame. A
// RecordWriter has the same limit, so a longer state is always a run, and sets the pool's feature
// bit.
constexpr uint64_t kSmallStateBytesMax = uint64_t{1} << 20;
// A stream of states leaves up to two segments partly unused. A pool has room for a few of those.
// With more participants, only a state that is longer than this waste gets a stream.
constexpr size_t kFewParticipants = 4;
constexpr uint64_t kUnusedSegmentsOfStream = 2;

tl::unexpected<Error> in_forked_child() {
    return fail(Errc::forked, "the checkpoint was begun before fork: the child cannot continue it");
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
    for (const Branch& branch : table.branches()) {
        const Tid& tid = branch.tid;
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

// The transactions whose outcome a participant has yet to apply.
std::vector<Tid> being_notified(TransactionTable& table, ServiceId service) {
    std::vector<Tid> tids;
    for (const Branch& branch : table.branches()) {
        if (const commit::Transaction* transaction = table.find(branch.tid))
            for (const ServiceId busy : transaction->parts().services.busy())
                if (busy == service) tids.push_back(branch.tid);
        for (const Participation& part : branch.participations)
            if (branch.is_short() && part.service == service && !part.path.has_ended)
                tids.push_back(branch.tid);
    }
    return tids;
}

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

Result<void> Checkpoints::write(ServiceId service, Bytes state, std::span<const Tid> open) {
    auto done = try_write(service, state, open);
    if (done || done.error().code != Errc::full) return done;
    // The manager may hold the log for transactions that have ended since its last release.
    if (auto released = log_.release(); !released) return released;
    return try_write(service, state, open);
}

// For a small state the mutex is held from the plan to the append, so the record itself is the
// checkpoint's point.
Result<void> Checkpoints::try_write(ServiceId service, Bytes state, std::span<const Tid> open) {
    std::unique_lock lock(mutex_);
    const auto planned = plan(service, open);
    if (!planned) return fail(planned.error());
    if (state.size() > log_.pool().stream().record_bytes_max()) {
        const auto checkpoint = fix_point(service, *planned);
        lock.unlock();
        return checkpoint->write(state).and_then([&] { return checkpoint->finish(); });
    }
    const auto lsn = append(service, *planned, kCheckpoint, state);
    if (!lsn) return fail(lsn.error());
    lock.unlock();
    if (auto done = log_.force(*lsn); !done) return done;
    return release(service, std::min(*lsn, planned->needed_from), {});
}

Result<std::unique_ptr<OpenCheckpoint>> Checkpoints::begin(ServiceId service,
                                                           std::span<const Tid> open) {
    std::lock_guard lock(mutex_);
    return plan(service, open).map([&](CheckpointPlan planned) {
        return fix_point(service, std::move(planned));
    });
}

Result<void> Checkpoints::check_unpinned() {
    const NodePool& pool = log_.pool();
    const Log& log = pool.log();
    if (log.pool_bytes() < log.max_pool_bytes() || log.segments_free() > log.segments_total() / 2)
        return {};
    if (std::string absent = participants_.describe_absent(pool.stream().oldest_end());
        !absent.empty() && pool.stream().oldest_end() < log_.appended())
        return fail(Errc::pinned, std::move(absent));
    std::lock_guard lock(mutex_);
    for (const ServiceId service : participants_.ids()) {
        if (!participants_.keeps_records(service)) continue;
        Uncovered uncovered = find_uncovered(table_, service, being_notified(table_, service));
        std::vector<Lsn>& records = uncovered.pinned.records;
        const Uncovered::Group& movable = uncovered.movable;
        if (!has_space_for_copies(pool, movable.relocation_bytes))
            records.insert(records.end(), movable.records.begin(), movable.records.end());
        const auto lowest = lowest_location(pool.stream(), records);
        if (!lowest) continue;  // The checkpoint will report it.
        const Lsn from = std::min(*lowest, uncovered.first_enlistment);
        if (from < pool.stream().oldest_end() && pool.stream().oldest_end() < log_.appended())
            return fail(Errc::pinned, "a transaction of service '" +
                                          participants_.find(service)->name() +
                                          "' holds the log back, because it is stuck or is too "
                                          "large for the pool");
    }
    return {};
}

// The caller holds the mutex, so that no enlistment ends and no outcome is logged meanwhile.
Result<CheckpointPlan> Checkpoints::plan(ServiceId service, std::span<const Tid> open) {
    const auto name = [&] { return "service '" + participants_.find(service)->name() + "'"; };
    if (!participants_.keeps_records(service))
        return fail(Errc::invalid_argument, name() + " keeps no records to release");
    if (in_progress_.contains(service.value))
        return fail(Errc::working,
                    name() + " is writing a checkpoint: finish or abandon that one first");
    for (const Tid& tid : open)
        if (!table_.has_branch(tid))
            return fail(Errc::invalid_argument, "transaction " + text_of(tid) + " has ended, and " +
                                                    name() +
                                                    " was notified: it cannot be listed as open");
    return plan_checkpoint(log_.pool(), service, find_uncovered(table_, service, open));
}

// The caller has held the mutex since it made the plan.
std::unique_ptr<OpenCheckpoint> Checkpoints::fix_point(ServiceId service, CheckpointPlan plan) {
    // LSN 0 has another meaning in the header. No record is below the link frame's end.
    constexpr Lsn kFirstRecord{64};
    const NodePool& pool = log_.pool();
    const Lsn point = std::max(log_.appended(), kFirstRecord);
    if (plan.header.rest_from.value == 0) plan.header.rest_from = point;
    plan.needed_from = std::min(plan.needed_from, point);
    const StateId id{point, pool.life().incarnation, pool.low_water_of(service)};
    auto checkpoint = std::make_unique<OpenCheckpoint>(*this, service, std::move(plan), id);
    in_progress_.insert(service.value);
    return checkpoint;
}

// Only a checkpoint that frees a segment may use the space that is reserved for checkpoints.
Result<Lsn> Checkpoints::append(ServiceId service, const CheckpointPlan& plan, uint16_t kind,
                                Bytes state) {
    NodePool& pool = log_.pool();
    const std::vector<std::byte> header = encode(plan.header);
    const Bytes pieces[] = {header, state};
    const bool is_one_frame = header.size() + state.size() <= pool.stream().record_bytes_max();
    return pool.stream().append(
        pieces,
        {.durability = Durability::lazy,
         .service = service,
         .kind = kind,
         .checkpoint = is_one_frame && frees_oldest_segment(pool, service, plan.needed_from)});
}

// The checkpoint is durable. The records go first: a copy of the pool that has the older low-water
// mark must also have the older state.
Result<void> Checkpoints::release(ServiceId service, Lsn to, std::optional<Lsn> large_state) {
    if (auto done = log_.release_participant(service, to); !done) return done;
    if (auto done = StateStream(log_.pool().log(), service).release(large_state); !done)
        return done;
    return log_.release();
}

OpenCheckpoint::OpenCheckpoint(Checkpoints& checkpoints, ServiceId service, CheckpointPlan plan,
                               StateId id)
    : checkpoints_(checkpoints),
      service_(service),
      plan_(std::move(plan)),
      id_(id),
      small_bytes_max_(
          checkpoints.participants_.record_keepers() <= kFewParticipants
              ? std::min(checkpoints.log_.pool().stream().record_bytes_max(), kSmallStateBytesMax)
              : kUnusedSegmentsOfStream * checkpoints.log_.pool().log().segment_bytes()) {}

OpenCheckpoint::~OpenCheckpoint() {
    large_.reset();
    if (is_forked()) return;
    std::lock_guard lock(checkpoints_.mutex_);
    checkpoints_.in_progress_.erase(service_.value);
}

Result<void> OpenCheckpoint::write(Bytes bytes) {
    if (is_forked()) return in_forked_child();
    StateStream states(checkpoints_.log_.pool().log(), service_);
    if (!large_ && small_.size() + bytes.size() > small_bytes_max_ && !states.is_available())
        small_bytes_max_ = UINT64_MAX;
    if (!large_ && small_.size() + bytes.size() <= small_bytes_max_) {
        small_.insert(small_.end(), bytes.begin(), bytes.end());
        return {};
    }
    Result<void> done;
    if (!large_)
        done = states.begin(id_).and_then([&](RecordWriter writer) {
            return large_.emplace(std::move(writer)).write(std::exchange(small_, {}));
        });
    if (done) done = large_->write(bytes);
    if (!done && done.error().code == Errc::full)
        done.error().message +=
            "; a checkpoint needs free space beside the previous one, so grow the pool (cinnabar "
            "grow)";
    return done;
}

// The checkpoint record comes first. If a full log refuses it, the state's space is free again.
Result<void> OpenCheckpoint::finish() {
    if (is_forked()) return in_forked_child();
    const auto append = [&] {
        return large_ ? checkpoints_.append(service_, plan_, kLargeCheckpoint, encode(id_))
                      : checkpoints_.append(service_, plan_, kCheckpoint, small_);
    };
    NodeLog& log = checkpoints_.log_;
    auto lsn = append();
    if (!lsn && lsn.error().code == Errc::full) lsn = log.release().and_then(append);
    if (!lsn) return fail(std::move(lsn.error()));
    if (auto done = log.force(*lsn); !done) return done;
    if (!large_) return checkpoints_.release(service_, plan_.needed_from, {});
    const auto state = large_->finish();
    if (!state) return fail(state.error());
    return checkpoints_.release(service_, plan_.needed_from, *state);
}

}  // namespace cinnabar::node

namespace cinnabar {

namespace {

tl::unexpected<Error> checkpoint_has_ended() {
    return fail(Errc::ended,
                "the checkpoint was finished or abandoned, or an earlier write of it failed: begin "
                "a new one");
}

}  // namespace

CheckpointWriter::CheckpointWriter(std::unique_ptr<node::OpenCheckpoint> open)
    : open_(std::move(open)) {}
CheckpointWriter::CheckpointWriter(CheckpointWriter&&) noexcept = default;
CheckpointWriter& CheckpointWriter::operator=(CheckpointWriter&&) noexcept = default;
CheckpointWriter::~CheckpointWriter() = default;

Result<void> CheckpointWriter::write(Bytes state) {
    if (!open_) return checkpoint_has_ended();
    auto done = open_->write(state);
    if (!done) abandon();
    return done;
}

Result<void> CheckpointWriter::finish() {
    if (!open_) return checkpoint_has_ended();
    return std::exchange(open_, nullptr)->finish();
}

void CheckpointWriter::abandon() {
    open_.reset();
}

}  // namespace cinnabar
