#include "node/log/last_checkpoint.hpp"

#include <utility>

namespace cinnabar::node {

Result<LastCheckpoint> LastCheckpoint::find(NodePool& pool, ServiceId service,
                                            std::span<const Lsn> records) {
    LastCheckpoint last(StateStream(pool.log(), service));
    const Lsn low_water = pool.low_water_of(service);
    // A checkpoint below the low-water mark may be of a removed participant that had the same id.
    for (auto lsn = records.rbegin(); lsn != records.rend() && *lsn >= low_water; ++lsn) {
        const auto is_finished = last.try_record(pool.stream(), *lsn, low_water);
        if (!is_finished) return fail(is_finished.error());
        if (*is_finished) break;
        last.is_followed_by_unfinished_ = true;
    }
    return last;
}

Result<bool> LastCheckpoint::try_record(const Stream& stream, Lsn lsn, Lsn low_water) {
    auto reader = stream.read(lsn);
    if (!reader) return fail(std::move(reader.error()));
    const auto record = reader->at(lsn);
    if (!record) return fail(record.error());
    auto header = decode_checkpoint(record->payload);
    if (!header) return fail(not_of_a_node(lsn, "is not a checkpoint"));
    const Bytes state = std::exchange(header->state, {});
    if (record->kind == kCheckpoint) {
        whole_.emplace(state.begin(), state.end());
    } else {
        const auto id = decode_state_id(state);
        if (!id) return fail(not_of_a_node(lsn, "is not a checkpoint"));
        auto found = states_.find(*id);
        if (!found) return fail(std::move(found.error()));
        // Only a finished checkpoint raises the mark. Without that, the previous one is intact.
        if (!*found && low_water <= id->low_water) return false;
        if (!*found)
            return fail({Errc::corrupt,
                         "the state of the checkpoint at LSN " + std::to_string(lsn.value) +
                             " is missing from the pool: restore the pool from a backup",
                         lsn, std::nullopt});
        id_ = *id;
        large_ = std::move(*found);
    }
    if (header->rest_from.value == 0) header->rest_from = lsn;
    header_ = std::move(header);
    return true;
}

std::optional<Lsn> LastCheckpoint::large_state() const {
    return large_ ? std::optional(large_->lsn) : std::nullopt;
}

std::optional<uint64_t> LastCheckpoint::state_bytes() const {
    if (large_) return large_->bytes;
    return whole_ ? std::optional<uint64_t>(whole_->size()) : std::nullopt;
}

const std::optional<std::vector<std::byte>>& LastCheckpoint::whole_state() {
    if (large_ && !whole_ && status_) status_ = load_large_state();
    return whole_;
}

// It has a reader of its own, and does not disturb next_piece().
Result<void> LastCheckpoint::load_large_state() {
    auto found = states_.find(id_);
    if (!found) return fail(std::move(found.error()));
    StateStream::Found& state = found->value();
    std::vector<std::byte> bytes;
    bytes.reserve(state.bytes);
    bytes.assign(state.first_piece.begin(), state.first_piece.end());
    while (bytes.size() < state.bytes) {
        const auto piece = state.reader.next_piece();
        if (!piece) return fail(piece.error());
        bytes.insert(bytes.end(), piece->begin(), piece->end());
    }
    whole_ = std::move(bytes);
    return {};
}

Result<Bytes> LastCheckpoint::next_piece() {
    if (!status_) return fail(status_.error());
    const bool is_first = !std::exchange(has_given_piece_, true);
    if (!large_) return is_first && whole_ ? Bytes(*whole_) : Bytes();
    if (is_first && !large_->first_piece.empty()) return large_->first_piece;
    auto piece = large_->reader.next_piece();
    if (!piece) status_ = fail(piece.error());
    return piece;
}

}  // namespace cinnabar::node
