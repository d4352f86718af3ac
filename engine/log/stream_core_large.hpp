// StreamCore: records that are longer than a frame. Included by stream_core.hpp.
//
// A large record is a run (stream_core_run.hpp) of a run frame and pieces. The run frame holds the
// record's length, so it is stored last. Its LSN is the record's.
#pragma once

#include "log/stream_core.hpp"

namespace cinnabar::log {

// The payload of the next piece, if `left` bytes remain and the segment has `room` lines.
template <World W>
uint64_t StreamCore<W>::piece_bytes(uint64_t left, uint64_t room) const {
    const uint64_t most = std::min(left, record_bytes_max_);
    return room == 0 ? most : std::min(most, room * format::kLineBytes - format::kHeaderBytes);
}

template <World W>
void StreamCore<W>::fit_large(Fit& fit, uint64_t head_lines, uint64_t size) const {
    fit_frame(fit, head_lines);
    while (size != 0) {
        const uint64_t bytes = piece_bytes(size, fit.room);
        fit_frame(fit, format::padded_bytes(bytes) / format::kLineBytes);
        size -= bytes;
    }
}

template <World W>
Result<typename StreamCore<W>::Frame> StreamCore<W>::frame_of_large(
    const AppendOptions& options) const {
    if (options.reservation != nullptr)
        return fail(Errc::invalid_argument,
                    "a record of more than " + std::to_string(record_bytes_max_) +
                        " bytes (a quarter segment) cannot use a reservation");
    return draw_for(0, options).map([&](const Draw&) {
        return Frame{.forced = options.durability == Durability::forced,
                     .service = options.service.value,
                     .kind = options.kind};
    });
}

// Sets the back distance of the record that begins the run.
template <World W>
Result<void> StreamCore<W>::link_back(Frame& frame, std::optional<Lsn> previous) {
    if (!previous) return {};
    return back_to(*previous, run_.begin).map([&](uint32_t lines) { frame.back_lines = lines; });
}

// `prefix` is empty, or the CarriedPrefix of a copy.
template <World W>
Result<Lsn> StreamCore<W>::append_large(std::span<const Bytes> parts, const Frame& frame,
                                        std::optional<Lsn> previous, Bytes prefix) {
    const uint64_t head_lines = prefix.empty() ? 1 : 2;
    auto begun =
        begin_run(head_lines, [&](Fit& fit) { fit_large(fit, head_lines, frame.payload_bytes); });
    if (!begun) return fail(std::move(begun.error()));
    Frame linked = frame;
    auto lsn =
        link_back(linked, previous).and_then([&] { return write_large(parts, linked, prefix); });
    if (!lsn) return fail(abandon_run(std::move(lsn.error())));
    const bool is_copy = !prefix.empty();
    run_.work.records = is_copy ? 0 : 1;
    run_.work.payload_bytes = is_copy ? 0 : frame.payload_bytes;
    run_.crossed &= !is_copy;  // The caller knows that space is low.
    return commit_run(frame.forced && !is_copy).map([&] { return *lsn; });
}

template <World W>
Result<Lsn> StreamCore<W>::write_large(std::span<const Bytes> parts, Frame frame, Bytes prefix) {
    if (auto used = medium_.use_feature(format::kRunsFeature); !used)
        return fail(std::move(used.error()));
    const auto head = place_in_run(prefix.empty() ? 1 : 2);
    if (!head) return fail(head.error());
    if (auto done = write_pieces(parts, frame.payload_bytes); !done)
        return fail(std::move(done.error()));
    store_run_frame(*head, run_.end, frame, prefix, Site::run_store, StoreKind::non_temporal);
    return Lsn{head->lsn};
}

// `size` is the sum of the parts.
template <World W>
Result<void> StreamCore<W>::write_pieces(std::span<const Bytes> parts, uint64_t size) {
    std::vector<Bytes> of_piece;
    Bytes rest;
    for (auto part = parts.begin(); size != 0;) {
        const Frame frame{format::FrameType::piece, piece_bytes(size, room_in_run())};
        of_piece.clear();
        for (uint64_t missing = frame.payload_bytes; missing != 0;) {
            while (rest.empty()) rest = *part++;
            of_piece.push_back(rest.first(std::min<uint64_t>(missing, rest.size())));
            rest = rest.subspan(of_piece.back().size());
            missing -= of_piece.back().size();
        }
        const auto place =
            place_in_run(format::padded_bytes(frame.payload_bytes) / format::kLineBytes);
        if (!place) return fail(place.error());
        store(*place, frame, of_piece, Site::run_store, StoreKind::non_temporal);
        size -= frame.payload_bytes;
    }
    return {};
}

// `frame` describes the large record. Its length is 0 for an atomic batch.
template <World W>
[[gnu::noinline]] void StreamCore<W>::store_run_frame(const Place& head, uint64_t end, Frame frame,
                                                      Bytes prefix, Site site, StoreKind kind) {
    const format::RunPayload payload{end, frame.payload_bytes};
    const Bytes parts[] = {std::as_bytes(std::span(&payload, 1)), prefix};
    frame.type = format::FrameType::run;
    frame.payload_bytes = sizeof payload + prefix.size();
    store(head, frame, parts, site, kind);
}

// --- a record that is written in several calls --------------------------------------------------

template <World W>
Result<void> StreamCore<W>::begin_record(const AppendOptions& options) {
    if (auto ok = writable(); !ok) return ok;
    const auto frame = frame_of_large(options);
    if (!frame) return fail(frame.error());
    if (auto begun = begin_run(1, [&](Fit& fit) { fit_frame(fit, 1); }); !begun) return begun;
    run_.frame = *frame;
    auto done = link_back(run_.frame, options.previous).and_then([&] {
        return medium_.use_feature(format::kRunsFeature);
    });
    if (!done) return fail(abandon_run(std::move(done.error())));
    run_.head = *place_in_run(1);  // begin_run() has made room for it.
    return {};
}

template <World W>
Result<void> StreamCore<W>::continue_record(Bytes bytes) {
    Result<void> done = writable();
    if (done && run_.frame.payload_bytes + bytes.size() > kLargeRecordBytesMax)
        done = fail(too_large(run_.frame.payload_bytes + bytes.size()));
    if (!done) return fail(abandon_run(std::move(done.error())));
    run_owner_.store(thread_token(), std::memory_order_seq_cst);
    run_.frame.payload_bytes += bytes.size();
    done = write_pieces({&bytes, 1}, bytes.size());
    // Only this thread's fence covers its stores, and the next call may come from another thread.
    if (!page_domain_ && !M::mutant(Mutant::pieces_not_fenced)) {
        raw_.fence(Site::run_fence);
        ++run_.work.fences;
    }
    return done ? done : fail(abandon_run(std::move(done.error())));
}

template <World W>
Result<Lsn> StreamCore<W>::finish_record() {
    if (auto ok = writable(); !ok) return fail(abandon_run(std::move(ok.error())));
    const Lsn lsn{run_.begin};
    store_run_frame(run_.head, run_.end, run_.frame, {}, Site::run_store, StoreKind::non_temporal);
    run_.work.records = 1;
    run_.work.payload_bytes = run_.frame.payload_bytes;
    return commit_run(run_.frame.forced).map([&] { return lsn; });
}

template <World W>
void StreamCore<W>::abandon_record() {
    abandon_run({});
}

}  // namespace cinnabar::log
