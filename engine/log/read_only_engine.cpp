#include "log/read_only_engine.hpp"

#include <algorithm>
#include <cstring>

#include "base/shared_word.hpp"
#include "log/segment_pool.hpp"
#include "pool/tables.hpp"

namespace cinnabar::log {

namespace {

// Copies the catalogue at a moment in which its tables and marks do not change.
std::unique_ptr<format::Catalogue> snapshot_of(const format::Catalogue& catalogue) {
    auto copy = std::make_unique<format::Catalogue>();
    constexpr size_t kTables = offsetof(format::Catalogue, streams);
    constexpr int kAttempts = 10'000;
    for (int attempt = 0; attempt < kAttempts; ++attempt) {
        *copy = catalogue;
        // The marks come last, and change most often.
        copy->marks = catalogue.marks;
        order_loads();
        if (std::memcmp(&copy->marks, &catalogue.marks, sizeof catalogue.marks) == 0 &&
            std::memcmp(&copy->streams, &catalogue.streams,
                        offsetof(format::Catalogue, marks) - kTables) == 0)
            return copy;
    }
    return nullptr;
}

}  // namespace

ReadOnlyEngine::ReadOnlyEngine(std::function<std::shared_ptr<const pool::Space>()> space,
                               std::function<bool()> has_writer, Domain domain,
                               const ParallelFor& parallel_for, OpenReport& report,
                               std::function<Result<void>(bool)> check_not_replaced)
    : pool_{std::move(space), std::move(has_writer), domain, std::move(check_not_replaced)} {
    const auto first = pool_.space();
    const PoolScan scan = pool_.has_writer() ? PoolScan() : scan_pool(*first, parallel_for);
    report.has_writer = pool_.has_writer();
    if (!report.has_writer) {
        report_scan(scan, *first, report);
        for (const StreamScan& stream : scan.streams)
            streams_[stream.stream] = std::make_shared<ReadOnlyStream>(pool_, scan, stream);
        return;
    }
    for (const pool::StreamInfo& row : pool::streams_in(*pool_.space())) {
        const auto stream = stream_of(row);
        StreamReport& about = report.streams.emplace_back();
        about.name = row.name;
        about.low_water = Lsn{stream->low_water()};
        about.testified = about.end = Lsn{stream->durable()};
        const format::LsnRange ordinals = stream->ordinals(about.low_water.value, about.end.value);
        about.segments = static_cast<uint32_t>(ordinals.end - ordinals.begin);
        about.begin = Lsn{ordinals.begin * format::frame_space(first->segment_bytes)};
        about.end_verdict = "durable frontier";
    }
}

std::shared_ptr<ReadOnlyStream> ReadOnlyEngine::stream_of(const pool::StreamInfo& row) const {
    const std::lock_guard lock(mutex_);
    auto& stream = streams_[row.stream];
    if (!stream) stream = std::make_shared<ReadOnlyStream>(pool_, row);
    return stream;
}

std::shared_ptr<StreamCoreBase> ReadOnlyEngine::stream(const std::string& name) {
    for (const pool::StreamInfo& row : pool::streams_in(*pool_.space()))
        if (row.name == name) return stream_of(row);
    return nullptr;
}

Lsn ReadOnlyEngine::mark(ServiceId service) const {
    return Lsn{mark_of(*pool_.space(), service.value - 1U)};
}

uint32_t ReadOnlyEngine::segments_free() const {
    uint64_t used = 0;
    for (const pool::StreamInfo& row : pool::streams_in(*pool_.space())) {
        const auto stream = stream_of(row);
        const uint64_t mark = stream->low_water();
        const format::LsnRange ordinals = stream->ordinals(mark, stream->durable());
        used += mark <= stream->durable() ? ordinals.end - ordinals.begin : 0;
    }
    const uint32_t total = segments_total();
    return total - static_cast<uint32_t>(std::min<uint64_t>(used, total));
}

uint32_t ReadOnlyEngine::segments_kept_back() const {
    const auto with_reserve =
        std::ranges::count_if(pool::streams_in(*pool_.space()), &pool::StreamInfo::reserve);
    return std::min(segments_free(), kept_back_for(static_cast<uint32_t>(with_reserve)));
}

Result<void> ReadOnlyEngine::close() {
    pool_.is_closed = true;
    return {};
}

std::vector<Damage> ReadOnlyEngine::check() const {
    std::vector<Damage> of_frames;
    std::vector<CheckedStream> streams;
    for (const pool::StreamInfo& row : pool::streams_in(*pool_.space()))
        streams.push_back(check_stream(*stream_of(row), of_frames));
    std::vector<Damage> damage = check_metadata(streams);
    if (!damage.empty() && pool_.has_writer())
        damage = lasting_findings([&] {
            for (CheckedStream& stream : streams)
                std::erase_if(stream.segments, [](const auto& life) { return !is_current(life); });
            return check_metadata(streams);
        });
    check_mirror(*pool_.space(), streams, damage);
    damage.insert(damage.end(), of_frames.begin(), of_frames.end());
    return damage;
}

std::vector<Damage> ReadOnlyEngine::check_metadata(
    const std::vector<CheckedStream>& streams) const {
    const auto space = pool_.space();
    std::vector<Damage> damage = check_tables(*space);
    check_headers(*space, streams, damage);
    return damage;
}

// Returns the segments that were checked. Those that a writer releases first are left out.
CheckedStream ReadOnlyEngine::check_stream(ReadOnlyStream& stream,
                                           std::vector<Damage>& damage) const {
    const uint64_t span = format::frame_space(pool_.space()->segment_bytes);
    const uint64_t mark = stream.low_water();
    CheckedStream checked{stream.name(), {}, stream.durable(), stream.known_durable()};
    const format::LsnRange ordinals = stream.ordinals(mark, checked.end);
    for (uint64_t ordinal = ordinals.begin; ordinal < ordinals.end;) {
        const auto pinned = stream.pin(ordinal * span);
        if (!pinned) {
            // Without a writer, the open has reported that.
            if (pinned.error().code == Errc::corrupt && pool_.has_writer())
                damage.push_back({stream.name(), "missing_segment", Lsn{ordinal * span}, {}});
            ++ordinal;
            continue;
        }
        std::vector<Damage> found;
        check_frames(*pool_.space(), pinned->life, checked, found);
        if (load_shared(*pinned->truncations) != pinned->truncations_then) continue;
        ++ordinal;
        if (!is_current(pinned->life)) continue;
        damage.insert(damage.end(), found.begin(), found.end());
        checked.segments.push_back(pinned->life);
    }
    return checked;
}

Result<PoolSurvey> ReadOnlyEngine::survey() const {
    const auto space = pool_.space();
    const auto catalogue = snapshot_of(*space->catalogue);
    if (!catalogue) return fail(Errc::below_low_water, "the low-water marks change all the time");
    pool::Space tables;
    tables.id = space->id;
    tables.catalogue = catalogue.get();
    tables.base =
        reinterpret_cast<std::byte*>(catalogue.get()) - space->offset_of(space->catalogue);
    if (auto sound = pool::check_tables(tables, tables.id, "the pool"); !sound)
        return fail(std::move(sound.error()));

    PoolSurvey survey;
    survey.has_writer = true;
    survey.services = catalogue->services;
    for (uint32_t row = 0; row < format::kServiceRows; ++row)
        survey.marks[row] = mark_of(tables, row);
    survey.last_stream =
        format::read_register(tables.id, format::register_key(format::RegisterRole::last_stream),
                              catalogue->last_stream)
            ->value;
    for (const pool::StreamInfo& row : pool::streams_in(tables)) {
        auto stream = survey_stream(tables, row);
        if (!stream) return fail(std::move(stream.error()));
        survey.streams.push_back(std::move(*stream));
    }
    return survey;
}

Result<StreamSurvey> ReadOnlyEngine::survey_stream(const pool::Space& tables,
                                                   const pool::StreamInfo& row) const {
    const auto stream = stream_of(row);
    const uint64_t span = format::frame_space(pool_.space()->segment_bytes);
    StreamSurvey survey;
    survey.row = static_cast<uint32_t>(*pool::find_named(tables.catalogue->streams, row.name));
    survey.entry = tables.catalogue->streams[survey.row];
    survey.mark = lowest_mark(tables, row.stream);
    // The count is read first: a later truncation may reach below the end.
    survey.truncations = load_shared(pool_.space()->catalogue->stream_line(survey.row).truncations);
    survey.discarded = unfinished_truncation(*pool_.space(), row.stream);
    survey.testified = survey.end = stream->durable();
    if (survey.end < survey.mark)
        return fail(Errc::below_low_water, "the writer has not recovered the log yet");
    const format::LsnRange ordinals = stream->ordinals(survey.mark, survey.end);
    survey.first_ordinal = ordinals.begin;
    for (uint64_t ordinal = ordinals.begin; ordinal < ordinals.end; ++ordinal) {
        const auto life = stream->segment_at(ordinal * span);
        if (!life) return fail(life.error());
        survey.segments.emplace_back(OldSegment{life->segment, life->generation});
    }
    return survey;
}

}  // namespace cinnabar::log
