#include "backup/live_pool.hpp"

#include <algorithm>

#include "base/shared_word.hpp"
#include "log/backup/copy_pool.hpp"

namespace cinnabar::backup {

namespace {

using format::FrameType;
using format::kLineBytes;

[[noreturn]] void throw_overtaken(const std::string& stream) {
    throw_error(Errc::below_low_water, "the writer of stream '" + stream +
                                           "' reused or truncated a segment before it was copied");
}

// Sets the piece's flags, and returns the end of the bytes that have a meaning.
uint64_t verify_frames(const log::Segment& segment, const std::string& stream, Piece& piece) {
    uint64_t end = piece.end;
    format::FrameCursor frame(segment.life, {piece.begin, piece.end});
    while (frame) {
        if (!frame->is_valid())
            throw segment.archived
                ? segment.corrupt_in_archive(stream, frame->lsn, frame->verdict,
                                             "remove that file, and the backup begins a new base")
                : log::nothing_copied(log::take_hole(segment, frame).as_damage(stream));
        const FrameType type = frame->type();
        if (type == FrameType::pad) end = frame->lsn + kLineBytes;
        if (type != FrameType::pad && type != FrameType::link && type != FrameType::close)
            piece.flags |= Piece::kHasRecords;
        if (piece.has_records())
            frame.skip_records();
        else
            frame.next();
    }
    if (frame->lsn != piece.end) throw_overtaken(stream);
    return end;
}

// The writer was killed in a truncation, or is in one.
void finish_truncation(const format::SegmentLife& life, uint64_t begin,
                       std::span<std::byte> bytes) {
    const uint64_t end = std::min(life.discarded.end, begin + bytes.size());
    for (uint64_t lsn = std::max({life.discarded.begin, begin, life.base_lsn + kLineBytes});
         lsn < end; lsn += kLineBytes) {
        struct {
            format::FrameHeader header;
            std::array<std::byte, kLineBytes - format::kHeaderBytes> zeros;
        } line{format::discarded_line(life.generation, lsn), {}};
        const Bytes frame = std::as_bytes(std::span(&line, 1));
        line.header.checksum = format::frame_sum(life.seed, frame.data(), kLineBytes);
        std::ranges::copy(frame, &bytes[lsn - begin]);
    }
}

}  // namespace

bool SegmentView::holds(const Piece& piece) const {
    const format::SegmentLife& life = segment.life;
    const std::byte* const bytes = life.base + life.offset_of(piece.begin);
    return (piece.end <= life.discarded.begin || piece.begin >= life.discarded.end) &&
           life.readable(bytes, piece.bytes) && hash_of({bytes, piece.bytes}) == piece.hash;
}

std::optional<uint64_t> SegmentView::corruption_in(const Piece& piece, Bytes stored) const {
    const format::SegmentLife& life = segment.life;
    if (life.generation != piece.generation ||
        (piece.end > life.discarded.begin && piece.begin < life.discarded.end))
        return {};
    std::optional<uint64_t> first;
    for (format::FrameCursor frame(life, {piece.begin, piece.begin + piece.bytes}); frame;
         frame.next()) {
        if (!frame->is_valid()) {
            first = first.value_or(frame->lsn);
            continue;
        }
        const Bytes own(frame->bytes,
                        frame->type() == FrameType::pad ? kLineBytes : frame->end() - frame->lsn);
        const Bytes rest = stored.subspan(frame->lsn - piece.begin);
        if (!std::ranges::equal(own, rest.first(std::min(own.size(), rest.size())))) return {};
    }
    return first;
}

void SegmentView::require_unchanged() const {
    if (segment.was_reused() || segment.was_truncated())
        throw_error(Errc::below_low_water,
                    "the writer reused or truncated a segment before it was copied");
}

void SegmentView::unmap() const {
    if (!segment.archived) space->unmap(space->segments[segment.life.segment]);
}

LivePool::LivePool(const std::filesystem::path& path, std::chrono::milliseconds lock_timeout)
    : path_(path),
      lock_timeout_(lock_timeout),
      source_(value_of(log::PoolSource::open(path, lock_timeout))) {}

// After an error the next snapshot tries again.
void LivePool::reopen(const log::StreamEnds& known_durable) {
    run_ = UINT64_MAX;
    auto opened = value_of(log::PoolSource::open(path_, lock_timeout_, known_durable));
    if (opened->view().space()->id != source_->view().space()->id)
        throw_error(Errc::replaced, quoted(path_) + " was replaced by another pool");
    source_ = std::move(opened);
    ++reopenings_;
    run_ = 0;
    announced_.clear();
}

format::Superblock LivePool::superblock() const {
    return format::superblock_of(*source_->view().space()->catalogue);
}

std::optional<log::Archive> LivePool::archive() const {
    return log::Archive::of_pool(*source_->view().space()).value_or(std::nullopt);
}

// An older state of the same pool was written over the file. A view believes in its old ends.
bool LivePool::has_gone_back() {
    const uint64_t run = source_->view().run_id();
    bool has = run < std::exchange(run_, run);
    const auto space = source_->view().space();
    for (const pool::StreamInfo& stream : pool::streams_in(*space)) {
        const format::StreamLine* const line = space->line_of(stream.stream);
        if (line == nullptr || load_shared(line->announced_for) != stream.stream) continue;
        const uint64_t announced = load_shared(line->announced);
        has |= announced < std::exchange(announced_[stream.stream], announced);
    }
    return has;
}

Snapshot LivePool::take_snapshot(const PoolState* saved) {
    // A writer may cause the copy-up between these checks.
    const bool is_same_file = source_->view().check_not_replaced(true).has_value();
    const bool is_copied_up = source_->view().maps_lower_layer();
    if (!is_same_file && !is_copied_up)
        throw_error(Errc::replaced, "the pool " + quoted(path_) +
                                        " was removed or replaced; restore it, or start the backup "
                                        "again for the new file");
    if (is_copied_up || run_ == UINT64_MAX || has_gone_back()) reopen();
    auto snapshot = caught([this] { return read_snapshot(); });
    if (snapshot || snapshot.error().code != Errc::corrupt || saved == nullptr)
        return value_of(std::move(snapshot));
    log::StreamEnds ends;
    for (const StreamEntry& stream : saved->streams) ends[stream.number()] = stream.end;
    reopen(ends);
    return read_snapshot();
}

Snapshot LivePool::read_snapshot() {
    Snapshot snapshot;
    snapshot.epoch = {reopenings_, source_->view().run_id(), {}};
    const log::PoolSurvey survey = value_of(source_->survey_ends());
    const auto space = source_->view().space();
    const format::Superblock block = format::superblock_of(*space->catalogue);
    archive_ = archive();
    snapshot.is_skewed = survey.is_skewed;
    snapshot.pool = {space->id,
                     space->segment_bytes,
                     source_->view().file_bytes(),
                     block.max_pool_bytes,
                     survey.last_stream,
                     archive_.has_value(),
                     (block.incompatible_features & format::kMirrorFeature) != 0};
    for (const log::ResolvedStream& stream : survey.streams) {
        snapshot.pool.streams.push_back({stream.entry, stream.row, stream.mark, stream.end});
        snapshot.epoch.truncations[stream.number()] = stream.truncations;
    }
    std::ranges::sort(snapshot.pool.streams, {}, &StreamEntry::row);
    for (uint32_t row = 0; row < format::kServiceRows; ++row)
        if (pool::in_use(survey.services[row]))
            snapshot.pool.services.push_back(
                {survey.services[row], row, Outside::nowhere, survey.marks[row]});
    return snapshot;
}

void LivePool::require_not_truncated(const Snapshot& snapshot) const {
    const auto space = source_->view().space();
    order_loads();
    for (const StreamEntry& stream : snapshot.pool.streams) {
        const format::StreamLine* const line = space->line_of(stream.number());
        if (line == nullptr ||
            load_shared(line->truncations) != snapshot.epoch.truncations.at(stream.number()))
            throw_overtaken(pool::name_in(stream.entry));
    }
}

std::optional<SegmentView> LivePool::find(const StreamEntry& stream, uint64_t lsn) const {
    const std::string name = pool::name_in(stream.entry);
    const auto readable = source_->stream(name);
    if (!readable || readable->number() != stream.number()) throw_overtaken(name);
    auto segment = readable->pin(lsn);
    const auto space = source_->view().space();
    if (segment)
        return SegmentView{log::SegmentSource(*space).repaired(std::move(*segment), stream.end),
                           space};
    if (segment.error().code == Errc::not_found) throw_overtaken(name);
    if (segment.error().code != Errc::below_low_water) throw segment.error();
    if (!archive_) return {};
    segment = log::SegmentSource(*space, &*archive_)
                  .in_archive(stream.number(), lsn / space->span() * space->span());
    if (segment) return SegmentView{std::move(*segment), space};
    // An archive that cannot be read may be readable later, so the records are not given up.
    if (segment.error().code == Errc::not_found || segment.error().code == Errc::corrupt) return {};
    throw segment.error();
}

// The hash and the compressor must see the same bytes, so they get a copy.
CompressedPiece LivePool::copy(const StreamEntry& stream, format::LsnRange range) const {
    const std::string name = pool::name_in(stream.entry);
    for (;;) {
        const std::optional<SegmentView> view = find(stream, range.begin);
        if (!view) throw_overtaken(name);
        const format::SegmentLife& life = view->segment.life;
        Piece piece{stream.number(), 0, range.begin, range.end, life.generation, life.segment};
        std::vector<std::byte> bytes;
        const auto copied = caught([&] {
            const std::byte* const from = life.base + life.offset_of(range.begin);
            const uint64_t length = verify_frames(view->segment, name, piece) - range.begin;
            if (!life.readable(from, length))
                throw_error(Errc::corrupt, "a page of stream '" + name + "' cannot be read");
            bytes.assign(from, from + length);
        });
        if (view->segment.was_reused()) continue;  // The archive may have it.
        view->require_unchanged();
        view->unmap();
        if (!copied) throw copied.error();
        finish_truncation(life, range.begin, bytes);
        return compress(piece, bytes);
    }
}

}  // namespace cinnabar::backup
