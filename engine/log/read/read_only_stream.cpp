#include "log/read/read_only_stream.hpp"

#include <cstring>
#include <thread>

#include "base/shared_word.hpp"
#include "medium/pmem_medium.hpp"
#include "os/shared_futex.hpp"

namespace cinnabar::log {

ReadOnlyStream::ReadOnlyStream(const ReadOnlyPool& pool, const PoolScan& scan,
                               const ResolvedStream& stream)
    : ReadOnlyStream(pool, stream.entry) {
    uint64_t ordinal = stream.first_ordinal;
    for (const SegmentId& id : stream.segments) chain_[ordinal++] = scan.heads[id.segment];
    mark_ = stream.mark;
    end_ = stream.end;
    if (pool::trusts_durable_lsns(*pool.space(), pool.domain))
        known_durable_ = std::min(stream.durable_lsn, stream.end);
}

Result<void> ReadOnlyStream::usable() const {
    if (!pool_.is_own() || pool_.is_closed) return check_open(pool_.is_own(), true, name());
    if (is_removed_.load())
        return fail(Errc::not_found, "stream '" + name() + "' was removed while it was being read");
    return {};
}

uint64_t ReadOnlyStream::low_water() const {
    if (!pool_.is_moving()) return mark_.load();
    const auto space = pool_.space();
    // A writer that raises a mark twice during one look at it spoils both slots.
    const uint64_t mark =
        std::max(pool::lowest_mark(*space, number()), pool::lowest_mark(*space, number()));
    if (space->line_of(number()) != nullptr) mark_ = mark;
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
    const format::StreamLine* line = space.line_of(number());
    if (line == nullptr) is_removed_ = true;
    if (line == nullptr || load_shared(line->announced_for) != number()) return;
    const uint64_t announced = load_shared(line->announced);
    const uint64_t next_ordinal = load_shared(line->next_ordinal);
    if (load_shared(line->announced_for) != number()) return;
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
    if (has_news ||
        (known_durable_ < next_ordinal * span() && !find(space, known_durable_ / span())))
        read_chain(space);
    const bool must_flush =
        space.catalogue->medium.domain == static_cast<uint32_t>(Domain::cache_line);
    // Making one asks the processor for its features, which takes microseconds in a virtual
    // machine.
    static medium::PmemMedium medium(Domain::cache_line);
    for (uint64_t lsn = known_durable_; const auto life = find(space, lsn / span());) {
        uint64_t flushed = lsn;
        format::FrameCursor frame(*life, {lsn, UINT64_MAX});
        for (;
             frame->is_valid() && frame->header.forced() && frame->type() != format::FrameType::run;
             frame.next())
            flushed = std::max(flushed, format::testimony(frame->header));
        lsn = frame->lsn;
        if (must_flush && flushed < lsn) {
            medium.flush(Site::none, life->base + life->offset_of(flushed), lsn - flushed);
            medium.fence(Site::none);
        }
        known_durable_ = lsn;
        if (lsn < life->end_lsn()) return;
    }
}

// A head counts only if the writer has not reused its segment while it was read. On a disk, a head
// may have left the memory. Probing all heads of a large pool takes long, so that is repeated only
// after ten times as long, or when the pool has grown.
void ReadOnlyStream::read_chain(const pool::Space& space) const {
    const auto start = std::chrono::steady_clock::now();
    const bool probes = space.mirror != nullptr ||
                        (space.is_on_disk && (start >= probed_heads_.until ||
                                              space.segments.size() != probed_heads_.count));
    has_unreadable_head_ = false;
    std::vector<SegmentHead> heads;
    const auto read = [&](uint32_t segment, pool::Side side) {
        const std::byte* const base = space.in(side, space.offset_of(space.segments[segment]));
        if (probes &&
            !space.unreadable_in(base, format::kFramesOffset + format::kLineBytes).empty()) {
            has_unreadable_head_ = true;
            return;
        }
        format::LinkPayload link;  // Most segments may be of other streams, and need no checksum.
        std::memcpy(&link, base + format::kFramesOffset + format::kHeaderBytes, sizeof link);
        if (link.stream != number()) return;
        const SegmentHead head = read_head(space, segment, side);
        if (!head.linked || head.link.stream != number() ||
            !is_current({base, space.segment_bytes, segment, head.header.generation, 0, space.id}))
            return;
        heads.push_back(head);
        known_durable_ = std::max(known_durable_.load(), head.durable_lsn);
    };
    for (uint32_t segment = 0; segment < space.segments.size(); ++segment) {
        read(segment, pool::Side::pool);
        if (space.mirror != nullptr) read(segment, pool::Side::mirror);
    }
    chain_ = std::move(chains_of(heads, span())[number()]);
    if (!probes) return;
    const auto end = std::chrono::steady_clock::now();
    probed_heads_ = {has_unreadable_head_ ? 0 : space.segments.size(), end + 10 * (end - start)};
}

std::optional<format::SegmentLife> ReadOnlyStream::find(const pool::Space& space,
                                                        uint64_t ordinal) const {
    const auto found = chain_.find(ordinal);
    if (found == chain_.end() || found->second.segment >= space.segments.size()) return {};
    auto life =
        life_of(space, found->second.segment, found->second.id().generation, ordinal * span());
    if (!pool_.has_writer()) return life;
    if (space.is_on_disk) life.unreadable = space.unreadable_in(life.base, format::kFramesOffset);
    if (!is_current(life)) return {};
    return life;
}

Result<ResolvedStream> ReadOnlyStream::resolve(const StoredStream& stored) const {
    const std::lock_guard lock(mutex_);
    read_chain(*pool_.space());
    ResolvedStream found = resolve_stream({stored, chain_, span()}, Policy::follow);
    if (!found.holes.empty()) return fail(missing(found.holes.front().begin));
    return found;
}

// A segment that was released can be read until it is reused.
Result<Segment> ReadOnlyStream::pin(uint64_t lsn) {
    if (auto ok = usable(); !ok) return fail(std::move(ok.error()));
    const auto space = pool_.space();
    std::unique_lock lock(mutex_);
    auto life = find(*space, lsn / span());
    if (!life && pool_.has_writer()) {
        read_chain(*space);
        life = find(*space, lsn / span());
    }
    lock.unlock();
    Segment segment;
    // The pool may have been mapped anew meanwhile.
    if (life)
        segment = SegmentSource(*pool_.space())
                      .watched(number(), {life->segment, life->generation}, life->base_lsn);
    if (segment.is_watched()) return segment;
    if (!life && pool_.space()->line_of(number()) != nullptr) return fail(missing(lsn));
    is_removed_ = true;
    return fail(usable().error());
}

Error ReadOnlyStream::missing(uint64_t lsn) const {
    if (const uint64_t mark = low_water(); lsn / span() < mark / span())
        return about_lsn(Errc::below_low_water, lsn, name(),
                         "was released before it was read; read from the low-water mark " +
                             std::to_string(mark) + " on");
    if (has_unreadable_head_ && pool_.has_writer())
        return about_lsn(Errc::io, lsn, name(),
                         "cannot be found, because the header of a segment cannot be read; repair "
                         "the device or mount its file system again, and open the log again");
    return {Errc::corrupt,
            words_of(Hole{{lsn}}.as_damage(name())) + "; a check lists all corruption", Lsn{lsn},
            std::nullopt};
}

// On a disk, the writer wakes its readers with the first force after a pause.
void ReadOnlyStream::sleep_unless_above(uint64_t lsn, std::chrono::nanoseconds timeout) const {
    const format::StreamLine* const line = pool_.domain == Domain::page && pool_.is_moving()
                                               ? pool_.space()->line_of(number())
                                               : nullptr;
    if (line == nullptr) return std::this_thread::sleep_for(timeout);
    const uint64_t seen = load_shared(line->announced);
    if (seen <= lsn || durable() <= lsn) os::sleep_on_shared(line->announced, seen, timeout);
}

void ReadOnlyStream::wait_above(uint64_t lsn, Frontier, std::chrono::nanoseconds timeout) {
    using namespace std::chrono_literals;
    timeout = std::min<std::chrono::nanoseconds>(timeout, 250ms);  // The reader checks the file.
    const auto start = std::chrono::steady_clock::now();
    for (std::chrono::nanoseconds waited{0}; waited < timeout;
         waited = std::chrono::steady_clock::now() - start) {
        const auto pause = std::clamp<std::chrono::nanoseconds>(waited / 64, 200us, 1ms);
        sleep_unless_above(lsn, std::min(pause, timeout - waited));
        if (durable() > lsn || !usable()) return;
    }
}

// Everything that this process can see is durable.
Result<void> ReadOnlyStream::wait_durable(Lsn lsn, std::optional<std::chrono::nanoseconds>) {
    if (auto ok = usable(); !ok || lsn.value < durable()) return ok;
    return fail(about_lsn(Errc::never_appended, lsn.value, name(),
                          "is beyond the readable end " + std::to_string(durable()) +
                              "; a Reader can wait for later records"));
}

Result<void> ReadOnlyStream::on_durable(Lsn lsn, std::function<void(Result<Lsn>)> call) {
    if (auto ok = usable(); !ok) return ok;
    if (!call) return fail(Errc::invalid_argument, "on_durable: the callback is empty");
    return wait_durable(lsn, {}).map([&] { call(Lsn{durable()}); });
}

}  // namespace cinnabar::log
