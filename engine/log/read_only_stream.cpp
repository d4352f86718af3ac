#include "log/read_only_stream.hpp"

#include <algorithm>
#include <cstring>
#include <thread>

#include "base/shared_word.hpp"
#include "medium/pmem_medium.hpp"

namespace cinnabar::log {

ReadOnlyStream::ReadOnlyStream(const ReadOnlyPool& pool, const pool::StreamInfo& row)
    : StreamCoreBase(row.name, row.shared ? Writers::many : Writers::one),
      pool_(pool),
      stream_(row.stream),
      span_(format::frame_space(pool.space()->segment_bytes)) {}

ReadOnlyStream::ReadOnlyStream(const ReadOnlyPool& pool, const PoolScan& scan,
                               const StreamScan& stream)
    : ReadOnlyStream(pool, {stream.stream, stream.name, stream.writers == Writers::many}) {
    uint64_t ordinal = stream.first_ordinal;
    for (const uint32_t segment : stream.kept)
        chain_[ordinal++] = {segment, scan.segments[segment].header.generation};
    mark_ = stream.mark;
    end_ = stream.cut;
    if (testimony_counts(*pool.space(), pool.domain))
        known_durable_ = std::min(stream.testified, stream.cut);
}

// A full last segment is retained whatever the mark is.
format::LsnRange ReadOnlyStream::ordinals(uint64_t mark, uint64_t end) const {
    const uint64_t next = (end + span_ - 1) / span_;
    return {std::min(mark / span_, next - std::min<uint64_t>(next, 1)), next};
}

Result<void> ReadOnlyStream::usable() const {
    if (!pool_.is_own())
        return fail(Errc::forked, "the log was opened before fork: the child must open it again");
    if (pool_.is_closed.load())
        return fail(Errc::failed, "stream '" + name() + "': the log was closed; open it again");
    if (is_removed_.load())
        return fail(Errc::not_found, "stream '" + name() + "' was removed while it was being read");
    return {};
}

tl::unexpected<Error> ReadOnlyStream::refuse() const {
    if (auto ok = usable(); !ok) return fail(std::move(ok.error()));
    return fail(Errc::read_only,
                "stream '" + name() + "': the log was opened read-only; open it for writing");
}

uint64_t ReadOnlyStream::low_water() const {
    if (!pool_.is_moving()) return mark_.load();
    const auto space = pool_.space();
    // A writer that raises a mark twice during one look at it spoils both slots.
    const uint64_t mark = std::max(lowest_mark(*space, stream_), lowest_mark(*space, stream_));
    if (space->line_of(stream_) != nullptr) mark_ = mark;
    return mark_.load();
}

uint64_t ReadOnlyStream::durable() const {
    if (pool_.is_moving()) {
        const std::lock_guard lock(mutex_);
        follow(*pool_.space());
    }
    return end_.load();
}

void ReadOnlyStream::follow(const pool::Space& space) const {
    const format::StreamLine* line = space.line_of(stream_);
    if (line == nullptr) is_removed_ = true;
    if (line == nullptr || load_shared(line->announced_for) != stream_) return;
    const uint64_t announced = load_shared(line->announced);
    const uint64_t next_ordinal = load_shared(line->next_ordinal);
    if (load_shared(line->announced_for) != stream_) return;
    known_durable_ = std::max(known_durable_.load(), announced);
    if (space.catalogue->medium.domain != static_cast<uint32_t>(Domain::page))
        step_over_forced_frames(space, next_ordinal);
    end_ = std::max(end_.load(), known_durable_.load());
}

// On persistent memory a forced append is not announced. A valid frame at the durable frontier will
// be accepted by recovery once its lines are durable, and this process can flush them itself.
void ReadOnlyStream::step_over_forced_frames(const pool::Space& space,
                                             uint64_t next_ordinal) const {
    const bool has_news = next_ordinal != 0 && !chain_.contains(next_ordinal - 1);
    if (has_news || (known_durable_ < next_ordinal * span_ && !find(space, known_durable_ / span_)))
        read_links(space);
    const bool must_flush =
        space.catalogue->medium.domain == static_cast<uint32_t>(Domain::cache_line);
    medium::PmemMedium medium(Domain::cache_line);
    for (uint64_t lsn = known_durable_; const auto life = find(space, lsn / span_);) {
        uint64_t flushed = lsn;
        while (lsn < life->end_lsn()) {
            const format::Seen seen = format::look(*life, life->offset_of(lsn), false);
            if (seen.verdict != format::Verdict::valid || !seen.header.forced() ||
                seen.header.type() == format::FrameType::run)
                break;
            flushed = std::max(flushed, format::testimony(seen.header));
            lsn += seen.frame_bytes;
        }
        if (must_flush && flushed < lsn) {
            medium.flush(Site::none, life->base + life->offset_of(flushed), lsn - flushed);
            medium.fence(Site::none);
        }
        known_durable_ = lsn;
        if (lsn < life->end_lsn()) return;
    }
}

void ReadOnlyStream::read_links(const pool::Space& space) const {
    chain_.clear();
    read_links(space, pool::Side::pool);
    if (space.mirror != nullptr) read_links(space, pool::Side::mirror);
}

void ReadOnlyStream::read_links(const pool::Space& space, pool::Side side) const {
    for (uint32_t segment = 0; segment < space.segments.size(); ++segment) {
        const std::byte* const base = space.in(side, space.offset_of(space.segments[segment]));
        if (space.mirror != nullptr &&
            !space.unreadable_in(base, format::kFramesOffset + format::kLineBytes).empty())
            continue;
        format::LinkPayload link;
        std::memcpy(&link, base + format::kFramesOffset + format::kHeaderBytes, sizeof link);
        if (link.stream != stream_) continue;
        const uint64_t generation = format::read_segment_header(space.id, segment, base).generation;
        const uint64_t lsn = link.predecessor_end_lsn;
        format::SegmentLife life = life_of(space, segment, generation, lsn);
        life.base = base;
        const format::Seen seen = format::look(life, format::kFramesOffset, false);
        if (seen.verdict != format::Verdict::valid || seen.header.type() != format::FrameType::link)
            continue;
        Linked& linked = chain_[lsn / span_];
        if (linked.generation < generation) linked = {segment, generation};
        known_durable_ = std::max(known_durable_.load(), format::testimony(seen.header));
    }
}

std::optional<format::SegmentLife> ReadOnlyStream::find(const pool::Space& space,
                                                        uint64_t ordinal) const {
    const auto found = chain_.find(ordinal);
    if (found == chain_.end() || found->second.segment >= space.segments.size()) return {};
    auto life = life_of(space, found->second.segment, found->second.generation, ordinal * span_);
    if (pool_.has_writer() && !is_current(life)) return {};
    return life;
}

Result<StreamCoreBase::Pinned> ReadOnlyStream::pin(uint64_t lsn) {
    if (auto ok = usable(); !ok) return fail(std::move(ok.error()));
    auto life = segment_at(lsn);
    const auto space = pool_.space();
    const format::StreamLine* line = space->line_of(stream_);
    if (line == nullptr) {
        is_removed_ = true;
        return fail(usable().error());
    }
    if (!life) return fail(std::move(life.error()));
    // The pool may have been mapped anew meanwhile.
    Pinned pinned{lsn / span_, life_of(*space, life->segment, life->generation, life->base_lsn)};
    pinned.file_offset = space->offset_of(pinned.life.base);
    pinned.truncations = &line->truncations;
    pinned.truncations_then = load_shared(line->truncations);
    pinned.life.discarded = unfinished_truncation(*space, stream_);
    pinned.life.unreadable = space->unreadable_in(pinned.life.base, pinned.life.segment_bytes);
    return pinned;
}

Result<format::SegmentLife> ReadOnlyStream::segment_at(uint64_t lsn) const {
    const auto space = pool_.space();
    const uint64_t ordinal = lsn / span_;
    std::unique_lock lock(mutex_);
    auto life = find(*space, ordinal);
    if (!life && pool_.has_writer()) {
        read_links(*space);
        life = find(*space, ordinal);
    }
    lock.unlock();
    // A segment that was released can be read until it is reused.
    if (life) return std::move(*life);
    if (const uint64_t mark = low_water(); ordinal < mark / span_)
        return fail({Errc::below_low_water,
                     "LSN " + std::to_string(lsn) + " of stream '" + name() +
                         "' was released before it was read; read from the low-water mark " +
                         std::to_string(mark) + " on",
                     Lsn{lsn}, std::nullopt});
    return fail({Errc::corrupt,
                 "missing_segment in stream '" + name() + "' at LSN " + std::to_string(lsn) +
                     "; a check lists all corruption",
                 Lsn{lsn}, std::nullopt});
}

// The writer wakes no other process, which would cost it a system call for each force.
void ReadOnlyStream::wait_above(uint64_t lsn, Frontier, std::chrono::nanoseconds timeout) {
    using namespace std::chrono_literals;
    timeout = std::min<std::chrono::nanoseconds>(timeout, 250ms);  // The reader checks the file.
    const auto start = std::chrono::steady_clock::now();
    for (std::chrono::nanoseconds waited{0}; waited < timeout;
         waited = std::chrono::steady_clock::now() - start) {
        const auto pause = std::clamp<std::chrono::nanoseconds>(waited / 64, 200us, 1ms);
        std::this_thread::sleep_for(std::min(pause, timeout - waited));
        if (durable() > lsn || !usable()) return;
    }
}

// Everything that this process can see is durable.
Result<void> ReadOnlyStream::wait_durable(Lsn lsn, std::optional<std::chrono::nanoseconds>) {
    if (auto ok = usable(); !ok || lsn.value < durable()) return ok;
    return fail({Errc::never_appended,
                 "LSN " + std::to_string(lsn.value) + " of stream '" + name() +
                     "' is beyond the readable end " + std::to_string(durable()) +
                     "; a Reader can wait for later records",
                 lsn, std::nullopt});
}

Result<void> ReadOnlyStream::on_durable(Lsn lsn, std::function<void(Result<Lsn>)> call) {
    if (auto ok = usable(); !ok) return ok;
    if (!call) return fail(Errc::invalid_argument, "on_durable: the callback is empty");
    return wait_durable(lsn, {}).map([&] { call(Lsn{durable()}); });
}

}  // namespace cinnabar::log
