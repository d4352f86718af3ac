#include "backup/continuation.hpp"

#include <algorithm>

namespace cinnabar::backup {

namespace {

using Kind = Continuation::Kind;

// A truncation turns every line up to the stream's end into a close frame, except links.
bool is_truncated(const LivePool& pool, const StreamEntry& stream, uint64_t stored_end,
                  uint64_t span) {
    uint64_t lsn = stored_end - format::kLineBytes;
    if (lsn % span == 0 && lsn != 0) lsn -= format::kLineBytes;
    const auto view = pool.find(stream, lsn);
    if (!view) return false;
    const format::Frame frame = format::frame_in(view->segment.life, lsn);
    view->require_unchanged();
    return frame.is_valid() && frame.type() == format::FrameType::close;
}

struct Compared {
    enum class Found : uint8_t { gone, same, different };
    Found found = Found::gone;
    std::optional<uint64_t> corrupt_at = {};
};
using Found = Compared::Found;

// A piece counts as the same if the pool has only lost some of its frames to corruption.
Compared compare_piece(const Folder& folder, const SegmentView& view, const Piece& piece) {
    if (view.holds(piece)) return {Found::same};
    std::vector<std::byte> stored(piece.bytes);
    const bool is_sound = caught([&] { folder.read_piece(piece, stored); }).has_value();
    const auto corrupt_at = is_sound ? view.corruption_in(piece, stored) : std::nullopt;
    return {corrupt_at ? Found::same : Found::different, corrupt_at};
}

// The pool may have reused the segments of the first pieces. No truncation has reached those if a
// later piece still has its records.
Continuation compare(const Folder& folder, const LivePool& pool, const StreamEntry& stream,
                     const Pieces& stored, uint64_t span, const BulkRunner& runner) {
    const uint64_t first = stored.front().begin / span;
    const auto compare_segment = [&](size_t item) {
        const uint64_t base_lsn = (first + item) * span;
        const auto opened = caught([&] { return pool.find(stream, base_lsn); });
        if (!opened && opened.error().code != Errc::corrupt) throw opened.error();
        const std::optional<SegmentView> view = opened.value_or(std::nullopt);
        const Compared gone{Found::gone, opened ? std::nullopt : std::optional(base_lsn)};
        std::vector<Compared> all;
        for (auto piece = std::ranges::lower_bound(stored, base_lsn, {}, &Piece::begin);
             piece != stored.end() && piece->begin < base_lsn + span; ++piece)
            all.push_back(view ? compare_piece(folder, *view, *piece) : gone);
        if (view) view->require_unchanged();
        if (view) view->unmap();
        return all;
    };
    auto next = stored.begin();
    bool differs = false, is_proved = true;
    std::optional<uint64_t> corrupt_at;
    run_job(runner, "comparing stream '" + pool::name_in(stream.entry) + "'",
            stored.back().begin / span - first + 1, compare_segment,
            [&](size_t, const std::vector<Compared>& all) {
                for (const Compared& one : all) {
                    differs |= one.found == Found::different;
                    if (differs) return;
                    is_proved = one.found == Found::same && (is_proved || next->has_records());
                    if (!corrupt_at) corrupt_at = one.corrupt_at;
                    ++next;
                }
            });
    if (differs && !is_truncated(pool, stream, stored.back().end, span))
        return {Kind::other_history};
    if (!is_proved) return {Kind::overtaken};
    return {Kind::same_history, differs ? next->begin : stored.back().end, corrupt_at};
}

}  // namespace

Continuation find_continuation(const Folder& folder, const LivePool& pool, const PoolState& now,
                               const StreamEntry& stream, const Pieces& stored, bool must_compare,
                               const BulkRunner& runner) {
    const uint64_t span = now.span(), retained = now.begin_of(stream);
    Continuation next{Kind::same_history, stored.empty() ? 0 : stored.back().end};
    if (stream.end < next.from || (!stored.empty() && retained < stored.front().begin))
        next.kind = Kind::other_history;
    else if (must_compare && !stored.empty())
        next = compare(folder, pool, stream, stored, span, runner);
    for (uint64_t lsn = next.from / span * span; lsn < retained && next.kind == Kind::same_history;
         lsn += span)
        if (!pool.find(stream, lsn)) next.kind = Kind::overtaken;
    return next.kind == Kind::same_history ? next : Continuation{next.kind, retained};
}

// A full segment becomes one piece. Before that, a piece is merged only with at least half as many
// later bytes, so each byte is copied a logarithmic number of times.
uint64_t merge_from(const LivePool& pool, const StreamEntry& stream, const Pieces& stored,
                    uint64_t from, uint64_t span, bool is_always_full) {
    constexpr ptrdiff_t kManyPieces = 16, kFewPieces = 3;
    const uint64_t base_lsn = from / span * span;
    const bool is_complete = stream.end >= base_lsn + span;
    const auto first = std::ranges::lower_bound(stored, base_lsn, {}, &Piece::begin);
    auto piece = std::ranges::lower_bound(stored, from, {}, &Piece::begin);
    if (from == stream.end || (!is_complete && !is_always_full) ||
        piece - first < (is_complete && is_always_full ? kFewPieces : kManyPieces))
        return from;
    // What has become corrupt in the pool cannot be copied again.
    const std::optional<SegmentView> view = pool.find(stream, base_lsn);
    while (view && piece != first && view->holds(*--piece) &&
           (is_complete || piece->end - piece->begin <= 2 * (stream.end - from)))
        from = piece->begin;
    return from;
}

}  // namespace cinnabar::backup
