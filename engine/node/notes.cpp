// Notes: what a node must know in its next life, whatever becomes of any transaction. Each is a
// record of the manager, known by its origin, and carried forward until it is dropped.
#include <utility>

#include "base/crash_place.hpp"
#include "node/manager.hpp"
#include "node/records.hpp"

namespace cinnabar::node {

// Under the lock.
Result<Lsn> Manager::append_own(uint16_t kind, Bytes bytes, Duties& duties, Reservation* room) {
    auto lsn = append_in_step(
        {&bytes, 1},
        {.durability = Durability::lazy, .service = self_, .kind = kind, .reservation = room},
        duties);
    if (!lsn && lsn.error().code == Errc::full) release_soon();
    if (!lsn) return lsn;
    written_ = *lsn;
    duties.release |= *lsn > release_next_;
    return lsn;
}

Result<Lsn> Manager::keep(uint16_t kind, Bytes bytes) {
    Duties duties;
    std::unique_lock lock(mutex_);
    auto lsn = append_own(kind, bytes, duties);
    leave_to_others(std::move(duties));
    if (!lsn) return lsn;
    notes_[*lsn] = {kind, {bytes.begin(), bytes.end()}};
    lock.unlock();
    crash_place("note");
    if (auto done = stream_->force(*lsn); !done) return fail(std::move(done.error()));
    crash_place("noted");
    return lsn;
}

void Manager::drop(Lsn note) {
    Duties duties;
    std::lock_guard lock(mutex_);
    notes_.erase(note);
    (void)append_own(kDropped, encode(Dropped{note}), duties);
    leave_to_others(std::move(duties));
}

std::map<Lsn, std::vector<std::byte>> Manager::notes(uint16_t kind) {
    std::map<Lsn, std::vector<std::byte>> found;
    std::lock_guard lock(mutex_);
    for (const auto& [lsn, note] : notes_)
        if (note.kind == kind) found.emplace(lsn, note.bytes);
    return found;
}

// False: it is nothing of the kind.
bool Manager::recover_note(const Record& record) {
    if (record.kind == kBreadcrumb || record.kind == kAddress) {
        notes_[record.origin] = {record.kind, {record.payload.begin(), record.payload.end()}};
        return true;
    }
    const auto dropped = record.kind == kDropped ? decode_dropped(record.payload) : std::nullopt;
    if (dropped) notes_.erase(dropped->note);
    return dropped.has_value();
}

}  // namespace cinnabar::node
