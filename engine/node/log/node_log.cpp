#include "node/log/node_log.hpp"

#include <algorithm>
#include <chrono>
#include <utility>

#include "base/crash_place.hpp"
#include "node/log/records.hpp"

namespace cinnabar::node {

namespace {

// A release becomes due when this many segments have been filled since the last one.
constexpr uint64_t kSegmentsBetweenReleases = 2;
// A full log causes a release after this time.
constexpr std::chrono::milliseconds kReleaseDelay{50};

// Metadata records belong to the shard of this Tid.
constexpr Tid kMetadataTid;

// True if the record has at most kOutcomeBytes, and may use reserved space.
bool fits_reservation(const commit::Record& record) {
    if (const auto* decided = std::get_if<commit::Decided>(&record)) return decided->owed.empty();
    return std::holds_alternative<commit::Resolved>(record) ||
           std::holds_alternative<commit::WrittenOff>(record) ||
           std::holds_alternative<commit::Withdrawn>(record);
}

// True if recovery needs the record until a later one of its transaction supersedes it.
bool is_live(const commit::Record& record) {
    if (const auto* decided = std::get_if<commit::Decided>(&record)) return !decided->owed.empty();
    return std::holds_alternative<commit::Prepared>(record) ||
           std::holds_alternative<commit::Resolved>(record) ||
           std::holds_alternative<commit::WrittenOff>(record);
}

}  // namespace

NodeLog::NodeLog(std::optional<NodePool> pool, NodeMutex& mutex, Executor& executor,
                 Reporter& reporter)
    : pool_(std::move(pool)),
      mutex_(mutex),
      executor_(executor),
      reporter_(reporter),
      commit_durability_(pool_ && pool_->log().medium().domain != Domain::page ? Durability::forced
                                                                               : Durability::lazy),
      low_water_(pool_ ? pool_->low_water_of(pool_->manager_id()) : Lsn{}) {}

void NodeLog::restore(const std::unordered_map<Tid, LiveRecord>& records,
                      std::map<Lsn, Metadata> metadata) {
    for (const Shard& shard : shards_.all())
        CNB_CHECK(shard.last_written.value == 0, {"lsn", shard.last_written.value});
    for (const auto& [tid, record] : records) shards_.of(tid).live[tid].record = record;
    metadata_ = std::move(metadata);
}

Result<void> NodeLog::restore_reservation(const Tid& tid, bool is_resolved) {
    return reserve(tid, is_resolved ? 1 : OutcomeSpace::kRecordsMax, From::restart_reserve);
}

// --- Protocol records ---------------------------------------------------------------------------

std::optional<Lsn> NodeLog::append(const commit::Record& record) {
    const Tid& tid = tid_of(record);
    if (std::holds_alternative<commit::Prepared>(record) &&
        !reserve(tid, OutcomeSpace::kRecordsMax, From::free_space))
        return {};
    // An operator may forget a dead node in order to free a full log.
    if (std::holds_alternative<commit::WrittenOff>(record))
        (void)reserve(tid, 1, From::restart_reserve);

    Shard& shard = shards_.of(tid);
    shard.encoded = encode(record, std::move(shard.encoded));
    const auto lsn = fits_reservation(record) ? append_outcome(tid, kind_of(record), shard.encoded)
                                              : append_own(tid, kind_of(record), shard.encoded);
    if (!lsn) return {};
    if (is_live(record))
        shard.live[tid].record = {*lsn, shard.encoded.size()};
    else if (shard.live.find(tid) != nullptr)
        shard.live.erase(tid);
    return *lsn;
}

// The usual outcome uses its reservation only if the log is full, so that it can be passed on.
Result<Lsn> NodeLog::append_outcome(const Tid& tid, uint16_t kind, Bytes payload) {
    OutcomeSpace& reserved = shards_.of(tid).reserved;
    Reservation* const space = reserved.find(tid);
    if (space == nullptr || kind == kDecided)
        if (auto lsn = append_own(tid, kind, payload); lsn || space == nullptr) return lsn;
    auto lsn = append_own(tid, kind, payload, space);
    if (lsn) reserved.note_use(tid);
    return lsn;
}

Result<Lsn> NodeLog::append_commit(const Tid& tid) {
    return append_own(tid, kDecided, encode_commit(tid));
}

Result<Lsn> NodeLog::append_commit(const Tid& tid, RecordBatch& before) {
    before.add({pool().manager_id(), kDecided}, encode_commit(tid));
    auto lsn = before.append_to(pool_->stream(), commit_durability_);
    before.remove_last();
    note_append(tid, lsn);
    return lsn;
}

std::optional<Lsn> NodeLog::append_live(const commit::Record& record, RecordBatch& before) {
    CNB_CHECK(is_live(record) && !fits_reservation(record));
    const Tid& tid = tid_of(record);
    if (std::holds_alternative<commit::Prepared>(record) &&
        !reserve(tid, OutcomeSpace::kRecordsMax, From::free_space))
        return {};
    Shard& shard = shards_.of(tid);
    shard.encoded = encode(record, std::move(shard.encoded));
    before.add({pool().manager_id(), kind_of(record)}, shard.encoded);
    const auto lsn = before.append_to(pool_->stream(), Durability::lazy);
    before.remove_last();
    note_append(tid, lsn);
    if (!lsn) return {};
    shard.live[tid].record = {*lsn, shard.encoded.size()};
    return *lsn;
}

void NodeLog::append_reason(const Tid& tid, const std::string& reason) {
    if (has_pool()) (void)append_own(tid, kReason, encode(GivenReason{tid, reason}));
}

void NodeLog::forget(const Tid& tid) {
    Shard& shard = shards_.of(tid);
    if (shard.live.find(tid) != nullptr) shard.live.erase(tid);
    shard.reserved.release(tid);
}

Result<void> NodeLog::reserve(const Tid& tid, uint32_t records, From from) {
    return shards_.of(tid).reserved.reserve(pool().stream(), tid, records, from);
}

Result<Lsn> NodeLog::append_own(const Tid& tid, uint16_t kind, Bytes payload,
                                Reservation* reservation) {
    auto lsn = pool().stream().append({&payload, 1}, {.durability = Durability::lazy,
                                                      .service = pool_->manager_id(),
                                                      .kind = kind,
                                                      .reservation = reservation});
    note_append(tid, lsn);
    return lsn;
}

void NodeLog::note_append(const Tid& tid, const Result<Lsn>& lsn) {
    if (lsn) {
        Lsn& last = shards_.of(tid).last_written;
        CNB_CHECK(*lsn > last, {"lsn", lsn->value}, {"last", last.value});
        last = *lsn;
    } else if (lsn.error().code == Errc::full) {
        schedule_release();
    }
}

Result<void> NodeLog::make_durable() {
    std::unique_lock lock(mutex_);
    Lsn last;
    for (const Shard& shard : shards_.all()) last = std::max(last, shard.last_written);
    lock.unlock();
    return last.value == 0 ? Result<void>{} : force(last);
}

// --- Metadata records ---------------------------------------------------------------------------

Result<Lsn> NodeLog::add_metadata_lazily(uint16_t kind, Bytes payload) {
    std::lock_guard lock(mutex_.of(kMetadataTid));
    auto lsn = append_metadata(kind, payload);
    if (lsn) metadata_[*lsn] = {kind, {payload.begin(), payload.end()}};
    return lsn;
}

Result<Lsn> NodeLog::add_metadata(uint16_t kind, Bytes payload) {
    auto lsn = add_metadata_lazily(kind, payload);
    if (!lsn) return lsn;
    crash_place("note");
    if (auto done = force(*lsn); !done) return fail(std::move(done.error()));
    crash_place("noted");
    return lsn;
}

void NodeLog::drop_metadata(Lsn origin) {
    std::lock_guard lock(mutex_.of(kMetadataTid));
    metadata_.erase(origin);
    (void)append_metadata(kDropped, encode(Dropped{origin}));
}

std::map<Lsn, std::vector<std::byte>> NodeLog::metadata(uint16_t kind) const {
    std::map<Lsn, std::vector<std::byte>> found;
    std::lock_guard lock(mutex_.of(kMetadataTid));
    for (const auto& [origin, record] : metadata_)
        if (record.kind == kind) found.emplace(origin, record.payload);
    return found;
}

// The release runs in another thread, because the caller may hold locks of its own.
Result<Lsn> NodeLog::append_metadata(uint16_t kind, Bytes payload) {
    auto lsn = append_own(kMetadataTid, kind, payload);
    if (lsn && is_release_due(kMetadataTid)) executor_.run_soon([this] { release_if_due(); });
    return lsn;
}

// --- Low-water marks ----------------------------------------------------------------------------

// A checkpoint also releases the manager's records, but a node may have no participant that writes
// checkpoints.
void NodeLog::schedule_release() {
    if (is_release_scheduled_.exchange(true)) return;
    executor_.run_at(executor_.now() + kReleaseDelay, [this] {
        is_release_scheduled_ = false;
        (void)release();  // If the log stays full, the next append reports that.
    });
}

void NodeLog::postpone_release() {
    next_release_ = Lsn{appended().value + kSegmentsBetweenReleases * pool_->log().segment_bytes()};
}

// A release may wait for a disk, which the program's loop must not.
void NodeLog::release_if_due() {
    if (executor_.role() == RoundRole::loop) {
        if (is_release_posted_.exchange(true)) return;
        return executor_.run_soon([this] {
            release_if_due();
            is_release_posted_ = false;
        });
    }
    if (const auto done = advance_low_water(true); !done) reporter_.alarm(done.error().message);
}

// The manager holds only its live records. The outcome of a finished transaction is needed as long
// as the participants' records before it, and their low-water marks keep it in the log.
Result<void> NodeLog::advance_low_water(bool only_if_due) {
    const Stream& stream = pool().stream();
    std::lock_guard releasing(release_mutex_);
    if (only_if_due && stream.appended() <= next_release_.load()) return {};
    if (stream.low_water() < low_water_) {
        // A participant holds the log. Its checkpoint ends with a release, so the next commits need
        // not try again.
        postpone_release();
        return {};
    }
    Lsn to;
    {
        std::lock_guard lock(mutex_);
        std::vector<LiveRecord> live;
        for (const Shard& shard : shards_.all())
            shard.live.for_each([&](const Tid&, const Live& one) { live.push_back(one.record); });
        for (const auto& [origin, record] : metadata_)
            live.push_back({origin, record.payload.size()});
        to = stream.durable();
        const auto lowest = relocate_independent(*pool_, live);
        if (!lowest) return fail(lowest.error());
        to = std::min(to, *lowest);
        postpone_release();
        if (to <= low_water_) return {};
        low_water_ = to;
    }
    // The records that superseded the released ones must survive a crash.
    if (auto done = make_durable(); !done) return done;
    auto released = pool_->log().release(pool_->manager_id(), to);
    if (released) return {};
    // The archive may take the segments at the next attempt.
    low_water_ = pool_->low_water_of(pool_->manager_id());
    return released;
}

Result<void> NodeLog::release_participant(ServiceId service, Lsn to) {
    std::lock_guard releasing(release_mutex_);
    if (to <= pool().low_water_of(service)) return {};
    return pool_->log().release(service, to);
}

}  // namespace cinnabar::node
