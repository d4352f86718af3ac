// The log's space: services write checkpoints, and what transactions under way need is carried
// forward, so that none of them keeps the log from its first record on.
#include <algorithm>
#include <numeric>
#include <utility>

#include "node/manager.hpp"
#include "node/records.hpp"

namespace cinnabar::node {

namespace {

// The manager's mark follows when at least so many segments have been filled.
constexpr uint64_t kSegmentsHeld = 2;

}  // namespace

// The lowest place at which one of these records stands.
Result<Lsn> Manager::lowest(std::span<const Lsn> origins, std::vector<Lsn>& standing) const {
    Lsn lowest{UINT64_MAX};
    for (const Lsn origin : origins) {
        const auto lsn = stream_->locate(origin);
        if (!lsn) return lsn;
        standing.push_back(*lsn);
        lowest = std::min(lowest, *lsn);
    }
    return lowest;
}

bool Manager::has_room_for(uint64_t bytes) const {
    const uint32_t free = log_->segments_free();
    const uint64_t room = free - std::min(free, log_->segments_kept_back());
    return bytes <= room * log_->segment_bytes() / 2;
}

// Copies records that stand below `release_to` to the end of the log, as they were written, and
// returns the lowest place at which one stands then. In a full log a little goes into space that is
// kept back, if the oldest segment can be released then. Errors: as Stream::carry_forward; full:
// there is no room for copies beside other work, or no use in them.
Result<Lsn> Manager::carry(std::span<const Lsn> origins, uint64_t bytes, Lsn release_to) {
    const bool is_full = !has_room_for(bytes);
    if (is_full && bytes > log_->segment_bytes() / 2) return fail(Errc::full, "no room for copies");
    std::vector<Lsn> as_written(origins.begin(), origins.end());
    std::ranges::sort(as_written);
    for (;;) {
        std::vector<Lsn> standing;
        const auto from = lowest(as_written, standing);
        if (!from || standing.empty()) return from;
        if (is_full && *from >= stream_->oldest_end())
            return fail(Errc::full, "copies would free nothing");
        const auto copies = stream_->carry_forward(standing, release_to);
        if (copies) return std::ranges::min(*copies);
        // Another service has released the log under one of them: it is at a copy.
        if (copies.error().code != Errc::below_low_water) return fail(copies.error());
    }
}

// What of a service is not in the state that it writes down.
struct Manager::LeftOut {
    Checkpoint named;
    Lsn needed_from{UINT64_MAX};
};

// A transaction's records are carried as long as it is undecided: the outcome has to stand behind
// them. Others stay, and are named: those of transactions of which the service is being told, which
// it says itself, and those whose Works stand, of which it is not known what they write.
Result<Manager::LeftOut> Manager::leave_out(const Service& service, std::span<const Tid> open) {
    LeftOut out;
    std::vector<Checkpoint::Open> carried_of;
    std::vector<Lsn> carried, kept, standing;
    uint64_t carried_bytes = 0;
    for (const auto& [tid, branch] : branches_) {
        if (branch.is_forgotten) continue;
        for (const Participation& part : branch.participations) {
            if (part.service != service.id_) continue;
            if (part.told && std::ranges::find(open, tid) == open.end()) continue;
            const std::vector<Lsn>& written = part.records;
            if (part.working == 0 && written.empty()) continue;
            const bool stays = part.working > 0 || !is_undecided(tid);
            Lsn from = part.working > 0 ? part.from : written.front();
            if (part.working > 0) out.needed_from = std::min(out.needed_from, from);
            if (!written.empty()) from = std::min(from, std::ranges::min(written));
            (stays ? out.named.open : carried_of).push_back({tid, from});
            carried_bytes += stays ? 0 : part.bytes;
            std::vector<Lsn>& records = stays ? kept : carried;
            records.insert(records.end(), written.begin(), written.end());
        }
    }
    const auto stay = lowest(kept, standing);
    if (!stay) return fail(stay.error());
    out.needed_from = std::min(out.needed_from, *stay);
    if (carried.empty()) return out;
    // Into a full log they are copied only if that frees the oldest segment for this service, and
    // once, however many attempts fail behind the copies. Then they stand anywhere, and are named.
    const bool has_room = has_room_for(carried_bytes);
    Result<Lsn> from = fail(Errc::full, "copies would free nothing");
    if (has_room || frees_oldest(service, out.needed_from))
        from = carry(carried, carried_bytes,
                     has_room ? stream_->appended() : std::max(middle(), stream_->oldest_end()));
    if (from && has_room)
        out.named.rest_from = *from;
    else
        out.named.open.insert(out.named.open.end(), carried_of.begin(), carried_of.end());
    if (!from && from.error().code == Errc::full) from = lowest(carried, standing);
    if (!from) return fail(from.error());
    out.needed_from = std::min(out.needed_from, *from);
    return out;
}

// What stands in the younger half of the log may stay: so copies are made of few.
Lsn Manager::middle() const {
    return {std::midpoint(stream_->low_water().value, stream_->appended().value)};
}

// Does this service hold the oldest segment, and not any more when it needs nothing below?
bool Manager::frees_oldest(const Service& service, Lsn needed_from) const {
    const Lsn end = stream_->oldest_end();
    return needed_from >= end && info_of(service.id_).low_water < end;
}

Result<void> Manager::checkpoint(const Service& service, Bytes state, std::span<const Tid> open) {
    if (service.keeps_ == Keeps::nothing)
        return fail(Errc::invalid_argument,
                    "service '" + service.name() + "' keeps no records to release");
    auto done = write_checkpoint(service, state, open);
    if (done || done.error().code != Errc::full) return done;
    // What the manager holds may be of transactions that have ended since it looked.
    if (auto released = release_own(Due::now); !released) return released;
    return write_checkpoint(service, state, open);
}

// All under the lock, under which Works end and outcomes are written.
Result<void> Manager::write_checkpoint(const Service& service, Bytes state,
                                       std::span<const Tid> open) {
    Result<Lsn> lsn;
    Lsn to;
    Duties duties;
    {
        std::lock_guard lock(mutex_);
        for (const Tid& tid : open)
            if (!branches_.contains(tid))
                return fail(Errc::invalid_argument,
                            "transaction " + text_of(tid) + " has ended, and service '" +
                                service.name() + "' was told: it cannot be open");
        const auto left_out = leave_out(service, open);
        if (!left_out) return fail(left_out.error());
        const std::vector<std::byte> named = encode(left_out->named);
        const Bytes pieces[] = {named, state};
        // The space that is kept back for checkpoints is for those that release some.
        lsn = append_in_step(pieces,
                             {.durability = Durability::lazy,
                              .service = service.id_,
                              .kind = kCheckpoint,
                              .checkpoint = frees_oldest(service, left_out->needed_from)},
                             duties);
        leave_to_others(std::move(duties));
        if (!lsn) return fail(std::move(lsn.error()));
        to = std::min(*lsn, left_out->needed_from);
    }
    if (auto done = stream_->force(*lsn); !done) return done;
    {
        std::lock_guard releasing(releasing_);    // another checkpoint of it may do so too
        if (to > info_of(service.id_).low_water)  // else the copies that count stand above
            if (auto done = log_->release(service.id_, to); !done) return done;
    }
    return release_own(Due::now);
}

// Of the manager's own records each stands for itself. So in a full log those of the oldest segment
// go alone.
Result<Lsn> Manager::carry_own(std::span<const Needed> needed, Lsn release_to) {
    const Lsn end = stream_->oldest_end();
    std::vector<Lsn> all, oldest;
    uint64_t all_bytes = 0, oldest_bytes = 0;
    Lsn from{UINT64_MAX}, behind{UINT64_MAX};
    for (const Needed& one : needed) {
        auto standing = stream_->locate(one.origin);
        // An earlier life was through with it, and had no room to say so.
        if (!standing && standing.error().code == Errc::below_low_water) continue;
        if (!standing) return standing;
        all.push_back(one.origin);
        all_bytes += copy_bytes(one.payload_bytes);
        from = std::min(from, *standing);
        if (*standing >= end) {
            behind = std::min(behind, *standing);
        } else {
            oldest.push_back(one.origin);
            oldest_bytes += copy_bytes(one.payload_bytes);
        }
    }
    if (has_room_for(all_bytes)) return carry(all, all_bytes, release_to);
    const auto copies = carry(oldest, oldest_bytes, end);
    if (!copies) return copies.error().code == Errc::full ? from : copies;
    return std::min(behind, *copies);
}

// What the manager has written by now.
Result<void> Manager::make_durable() {
    Lsn written;
    {
        std::lock_guard lock(mutex_);
        written = written_;
    }
    return written.value == 0 ? Result<void>{} : stream_->force(written);
}

// Under the lock, when the log was full. A node without services has no checkpoint to do this.
void Manager::release_soon() {
    constexpr std::chrono::milliseconds kSoon{50};
    if (std::exchange(will_release_, true)) return;
    executor_.run_at(executor_.now() + kSoon, [this] {
        {
            std::lock_guard lock(mutex_);
            will_release_ = false;
        }
        (void)release_own(Due::now);  // who finds the log still full says so
    });
}

// The manager's own records are needed as long as those that they speak of, which services hold;
// but for those of transactions that are not over.
Result<void> Manager::release_own(Due due) {
    std::lock_guard releasing(releasing_);
    Lsn to;
    {
        std::lock_guard lock(mutex_);
        if (stream_->low_water() < released_) return {};  // a service holds the log
        if (due == Due::when_it_is && stream_->appended() <= release_next_) return {};
        std::vector<Needed> needed;
        for (const auto& [tid, branch] : branches_)
            if (branch.record) needed.push_back(*branch.record);
        for (const auto& [lsn, note] : notes_) needed.push_back({lsn, note.bytes.size()});
        to = stream_->durable();
        const auto from = carry_own(needed, middle());
        if (!from) return fail(from.error());
        to = std::min(to, *from);
        release_next_ = {stream_->appended().value + kSegmentsHeld * log_->segment_bytes()};
        if (to <= released_) return {};
        released_ = to;
    }
    // After a crash it must be known of whatever stands below that it was over.
    if (auto done = make_durable(); !done) return done;
    return log_->release(self_, to);
}

}  // namespace cinnabar::node
