#include "log/read/read_only_engine.hpp"

#include <cstring>

#include "base/shared_word.hpp"
#include "format/node_names.hpp"
#include "log/read/check_pool.hpp"
#include "log/space/segment_pool.hpp"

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
                               std::function<Result<void>(bool)> check_not_replaced,
                               const StreamEnds& known_durable)
    : pool_{std::move(space), std::move(has_writer), domain, std::move(check_not_replaced)} {
    const auto first = pool_.space();
    const PoolScan scan =
        pool_.has_writer() ? PoolScan() : scan_pool(*first, parallel_for, false, known_durable);
    report.has_writer = pool_.has_writer();
    if (!report.has_writer) {
        report_scan(scan, *first, report);
        scanned_ = scan.streams;
        for (const ResolvedStream& stream : scanned_)
            streams_[stream.number()] = std::make_shared<ReadOnlyStream>(pool_, scan, stream);
        return;
    }
    for (const pool::StreamInfo& row : pool::streams_in(*pool_.space())) {
        const auto stream = stream_of(row);
        const uint64_t mark = stream->low_water(), end = stream->durable();
        const format::LsnRange ordinals = retained_ordinals(mark, end, stream->span());
        ResolvedStream now{{0, row.entry(), mark, end}, ordinals.begin};
        now.end = end;
        StreamReport& about = report.streams.emplace_back(report_of(now, stream->span()));
        about.segments = static_cast<uint32_t>(ordinals.end - ordinals.begin);
        about.end_verdict = "durable frontier";
    }
}

std::shared_ptr<ReadOnlyStream> ReadOnlyEngine::stream_of(const pool::StreamInfo& row) const {
    const std::lock_guard lock(mutex_);
    auto& stream = streams_[row.stream];
    if (!stream) stream = std::make_shared<ReadOnlyStream>(pool_, row.entry());
    return stream;
}

std::shared_ptr<ReadableStream> ReadOnlyEngine::stream(const std::string& name) {
    for (const pool::StreamInfo& row : pool::streams_in(*pool_.space()))
        if (row.name == name) return stream_of(row);
    return nullptr;
}

uint32_t ReadOnlyEngine::segments_free() const {
    uint64_t used = 0;
    for (const pool::StreamInfo& row : pool::streams_in(*pool_.space())) {
        const auto stream = stream_of(row);
        const uint64_t mark = stream->low_water();
        const format::LsnRange ordinals =
            retained_ordinals(mark, stream->durable(), stream->span());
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

Result<std::vector<Damage>> ReadOnlyEngine::check(const BulkRunner& runner) const {
    CheckedPool checked{
        {}, [this] { return *pool_.space(); }, pool_.has_writer, [](const auto& look) { look(); }};
    for (const pool::StreamInfo& row : pool::streams_in(*pool_.space()))
        checked.streams.push_back(stream_of(row).get());
    return check_pool(checked, runner);
}

Result<PoolSurvey> ReadOnlyEngine::survey(const std::string& pool_name) const {
    auto survey = survey_ends(pool_name);
    if (!survey || !survey->has_writer) return survey;
    for (ResolvedStream& stream : survey->streams) {
        auto resolved = stream_of({stream.number(), stream.name()})->resolve(stream);
        if (!resolved) return fail(std::move(resolved.error()));
        stream = std::move(*resolved);
    }
    return survey;
}

// Ends only rise. So if one is read, and all others are the same before and after, they are of one
// moment. Busy streams may never allow that. Then the node's stream is read first, because its
// records refer to those of the others.
void ReadOnlyEngine::read_ends(PoolSurvey& survey) const {
    constexpr std::chrono::milliseconds kPatience{100};
    constexpr int kRoundsMin = 100;  // The time may pass while this thread is not running.
    std::vector<std::pair<ReadOnlyStream*, ResolvedStream*>> all;
    for (ResolvedStream& stream : survey.streams)
        all.emplace(stream.name() == format::kNodeStream ? all.begin() : all.end(),
                    stream_of({stream.number(), stream.name()}).get(), &stream);
    const auto has_moved = [&](size_t index) {
        const uint64_t end = all[index].first->durable();
        return std::exchange(all[index].second->end, end) != end;
    };
    for (size_t index = 0; index < all.size(); ++index) has_moved(index);
    const auto deadline = std::chrono::steady_clock::now() + kPatience;
    int rounds = 0;
    for (size_t index = 0, still = 0; still + 1 < all.size(); index = (index + 1) % all.size()) {
        survey.is_skewed =
            index == 0 && ++rounds > kRoundsMin && std::chrono::steady_clock::now() > deadline;
        if (survey.is_skewed) return;
        still = has_moved(index) ? 0 : still + 1;
    }
}

Result<PoolSurvey> ReadOnlyEngine::survey_ends(const std::string& pool_name) const {
    const auto space = pool_.space();
    const auto catalogue = snapshot_of(*space->catalogue);
    if (!catalogue) return fail(Errc::below_low_water, "the low-water marks change all the time");
    pool::Space tables;
    tables.id = space->id;
    tables.catalogue = catalogue.get();
    tables.base =
        reinterpret_cast<std::byte*>(catalogue.get()) - space->offset_of(space->catalogue);
    if (auto sound = pool::check_tables(tables, pool_name); !sound)
        return fail(std::move(sound.error()));

    PoolSurvey survey;
    survey.has_writer = pool_.has_writer();
    survey.services = catalogue->services;
    for (uint32_t row = 0; row < format::kServiceRows; ++row)
        survey.marks[row] = pool::mark_of(tables, row).value_or(0);
    survey.last_stream = pool::last_stream_of(tables).value_or(0);
    if (!survey.has_writer) {
        survey.streams = scanned_;
        return survey;
    }
    for (const pool::StreamInfo& info : pool::streams_in(tables)) {
        const uint32_t row = *pool::find_named(catalogue->streams, info.name);
        // The count of truncations is read before the end, which a later one may reach below.
        survey.streams.push_back({stored_stream(*pool_.space(), row, catalogue->streams[row],
                                                pool::lowest_mark(tables, info.stream))});
        stream_of(info);  // Later calls then need only its number.
    }
    read_ends(survey);
    for (ResolvedStream& stream : survey.streams) {
        stream.durable_lsn = stream.end;
        if (stream.end < stream.mark)
            return fail(Errc::below_low_water, "the writer has not recovered the log yet");
    }
    // A record must not be newer than the stream or the service that it names.
    const auto number = &format::StreamRow::stream;
    if (catalogue->services != space->catalogue->services ||
        !std::ranges::equal(catalogue->streams, space->catalogue->streams, {}, number, number))
        return fail(Errc::below_low_water, "the streams or services change all the time");
    return survey;
}

}  // namespace cinnabar::log
