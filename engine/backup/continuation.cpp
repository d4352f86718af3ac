#include "backup/continuation.hpp"

#include <algorithm>

namespace cinnabar::backup {

namespace {

using Kind = Continuation::Kind;

// A segment that was stored in so many pieces is stored again when it is full. That bounds the size
// of a manifest, and the files that a slow writer's segment keeps from being pruned.
constexpr ptrdiff_t kPiecesPerSegmentMax = 16;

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

// The pool may have reused the segments of the first pieces. No truncation has reached those if a
// later piece still has its records.
Continuation compare(const LivePool& pool, const StreamEntry& stream, const Pieces& stored,
                     uint64_t span, const BulkRunner& runner) {
    enum class Found : uint8_t { gone, same, different };
    const uint64_t first = stored.front().begin / span;
    const auto compare_segment = [&](size_t item) {
        const uint64_t base_lsn = (first + item) * span;
        const auto view = pool.find(stream, base_lsn);
        std::vector<Found> found;
        for (auto piece = std::ranges::lower_bound(stored, base_lsn, {}, &Piece::begin);
             piece != stored.end() && piece->begin < base_lsn + span; ++piece)
            found.push_back(!view                 ? Found::gone
                            : view->holds(*piece) ? Found::same
                                                  : Found::different);
        if (view) view->require_unchanged();
        if (view) view->unmap();
        return found;
    };
    auto next = stored.begin();
    bool differs = false, is_proved = true;
    run_job(runner, "comparing stream '" + pool::name_in(stream.entry) + "'",
            stored.back().begin / span - first + 1, compare_segment,
            [&](size_t, const std::vector<Found>& found) {
                for (const Found one : found) {
                    differs |= one == Found::different;
                    if (differs) return;
                    is_proved = one == Found::same && (is_proved || next->has_records());
                    ++next;
                }
            });
    if (differs && !is_truncated(pool, stream, stored.back().end, span))
        return {Kind::other_history};
    if (!is_proved) return {Kind::overtaken};
    return {Kind::same_history, differs ? next->begin : stored.back().end};
}

}  // namespace

Continuation find_continuation(const LivePool& pool, const PoolState& now,
                               const StreamEntry& stream, const Pieces& stored, bool must_compare,
                               const BulkRunner& runner) {
    const uint64_t span = now.span(), retained = now.begin_of(stream);
    Continuation next{Kind::same_history, stored.empty() ? 0 : stored.back().end};
    if (stream.end < next.from || (!stored.empty() && retained < stored.front().begin))
        next.kind = Kind::other_history;
    else if (must_compare && !stored.empty())
        next = compare(pool, stream, stored, span, runner);
    const uint64_t base_lsn = next.from / span * span;
    for (uint64_t lsn = base_lsn; lsn < retained && next.kind == Kind::same_history; lsn += span)
        if (!pool.find(stream, lsn)) next.kind = Kind::overtaken;
    if (next.kind != Kind::same_history) return {next.kind, retained};
    const auto in_segment = std::ranges::lower_bound(stored, base_lsn, {}, &Piece::begin);
    if (stream.end >= base_lsn + span && stored.end() - in_segment >= kPiecesPerSegmentMax)
        next.from = base_lsn;
    return next;
}

}  // namespace cinnabar::backup
