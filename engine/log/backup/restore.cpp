#include "log/backup/restore.hpp"

#include "format/node_names.hpp"
#include "log/backup/same_history.hpp"
#include "log/parallel.hpp"
#include "pool/pool.hpp"

namespace cinnabar::log {

namespace {

// A salvage makes the streams 'segment-N' of segments that other streams wrote.
StreamEnds ends_of(const PoolSurvey& survey) {
    StreamEnds ends;
    for (const ResolvedStream& stream : survey.streams)
        if (!stream.name().starts_with("segment-")) ends[stream.number()] = stream.end;
    return ends;
}

class Restorer {
  public:
    Restorer(const pool::Space& backup, const Archive& archive, const RestoreOptions& options,
             PoolSurvey& survey, StreamEnds archived_ends, WriterRuns runs)
        : backup_(backup),
          archive_(archive),
          options_(options),
          survey_(survey),
          span_(backup.span()),
          archived_ends_(std::move(archived_ends)),
          lineage_(std::move(runs), format::superblock_of(*backup.catalogue).run, ends_of(survey)) {
    }

    Result<void> run() {
        const auto tables = archive_.read_tables();
        if (!tables) return fail(tables.error());
        auto listing = archive_.list();
        if (!listing) return fail(listing.error());
        listing_ = std::move(*listing);
        for (const auto& [number, end] : archived_ends_) listing_.try_emplace(number);
        if (auto added = add_later_streams(*tables); !added) return added;
        if (*tables)
            if (auto added = add_later_services(**tables); !added) return added;
        bool has_target = !options_.until;
        for (ResolvedStream& stream : survey_.streams) {
            const bool is_target =
                options_.until && (stream.name() == options_.stream ||
                                   (options_.stream.empty() && survey_.streams.size() == 1));
            has_target |= is_target;
            if (auto done = restore(stream, is_target ? options_.until : std::nullopt); !done)
                return done;
        }
        if (is_unproved_) {
            const std::string doubt =
                "nothing proves that the archive continues this backup: one of them is from an "
                "earlier release or from before the archive was set, the backup was opened for "
                "writing, or the archive's file 'runs' is incomplete. If the pool was ever rolled "
                "back or cloned, the new pool may mix two histories";
            if (!options_.allow_unproved)
                return fail(Errc::invalid_argument,
                            doubt +
                                "; if it never was, restore with --allow-unproved "
                                "(in a program: allow_unproved)");
            survey_.notes.push_back(doubt + "; check its records");
        }
        if (has_target) return {};
        if (options_.stream.empty())
            return fail(Errc::invalid_argument, "an LSN belongs to one stream, and the pool has " +
                                                    std::to_string(survey_.streams.size()) +
                                                    ": name the stream");
        return fail(Errc::not_found, "neither the backup nor the archive has a stream named '" +
                                         options_.stream + "'");
    }

  private:
    Result<void> add_later_streams(const std::optional<ArchivedTables>& tables) {
        const uint64_t last_of_backup = survey_.last_stream;
        const auto rows = tables.value_or(ArchivedTables()).streams;
        for (const format::StreamRow& entry : rows) {
            // A salvage may have named the stream.
            if (const ResolvedStream* own = survey_.stream_of(entry.stream);
                own != nullptr && own->entry.name != entry.name &&
                own->name() != numbered_name(entry.stream))
                return fail(other_history("the backup's stream '" + own->name() + "' is '" +
                                          pool::name_in(entry) + "' in the archive"));
            if (entry.stream > last_of_backup) add_stream(entry);
        }
        if (!tables && !listing_.empty())
            survey_.notes.emplace_back(
                "the archive has lost its file 'tables', so services that were added after the "
                "backup are not restored; their records are");
        for (const auto& [number, lsns] : listing_) {
            if (number <= last_of_backup || survey_.stream_of(number) != nullptr) continue;
            survey_.notes.push_back(
                "the archive has " + std::to_string(lsns.size()) + " segments of a stream that " +
                "was added after the backup, but not its name; it is restored as '" +
                numbered_name(number) + "'");
            add_stream(pool::StreamInfo{number, numbered_name(number), true}.entry());
        }
        return {};
    }

    static std::string numbered_name(uint32_t stream) { return "stream-" + std::to_string(stream); }

    // A stream that was added after the backup may have taken the row or the name of a removed one,
    // which is restored too.
    void add_stream(format::StreamRow entry) {
        survey_.last_stream = std::max<uint64_t>(survey_.last_stream, entry.stream);
        const std::string name = pool::name_in(entry);
        const bool is_taken = std::ranges::count(survey_.streams, name, &ResolvedStream::name) != 0;
        entry.kept_from = 0;
        if (is_taken) entry.name = pool::StreamInfo{0, numbered_name(entry.stream)}.entry().name;
        if (survey_.add_stream(entry) == nullptr)
            survey_.notes.push_back("stream '" + name +
                                    "' is not restored: the stream table is full");
        else if (is_taken)
            survey_.notes.push_back(
                "stream '" + name +
                "' was removed and added again after the backup; the new one is restored as '" +
                pool::name_in(entry) + "'");
    }

    // Records name their service by its row, so a service cannot move to another one.
    Result<void> add_later_services(const ArchivedTables& tables) {
        for (uint32_t row = 0; row < format::kServiceRows; ++row) {
            const format::ServiceRow& later = tables.services[row];
            format::ServiceRow& service = survey_.services[row];
            const ResolvedStream* stream = survey_.stream_of(later.stream);
            if (stream == nullptr || !is_newer_than_backup(*stream)) continue;
            if (service.stream == later.stream && service.name == later.name) {
                service.lives = std::max(service.lives, later.lives);
            } else if (service.stream == 0 &&
                       !pool::find_named(survey_.services, pool::name_in(later))) {
                service = later;
                survey_.marks[row] = stream->mark;
            } else {
                const std::string conflict =
                    "service '" + pool::name_in(later) +
                    "' took the number or the name of a service that was removed after the backup";
                if (stream->name() == format::kNodeStream)
                    return fail(Errc::invalid_argument,
                                conflict +
                                    ", so a participant would get the records of another; restore "
                                    "from a newer backup");
                survey_.notes.push_back(conflict + ", and is not restored; its records are");
            }
        }
        return {};
    }

    bool is_newer_than_backup(const ResolvedStream& stream) {
        const std::vector<uint64_t>& lsns = listing_[stream.number()];
        return stream.end == 0 || (!lsns.empty() && lsns.back() + span_ >= stream.end);
    }

    // A backup that reaches `until` is not extended, because a truncation came after that LSN.
    Result<void> restore(ResolvedStream& stream, std::optional<Lsn> until) {
        const std::vector<uint64_t>& lsns = listing_[stream.number()];
        if (options_.with_released)
            if (auto same =
                    compare_with_archive(backup_, survey_, stream, lsns, false, options_.runner);
                !same)
                return fail(std::move(same.error()));
        std::optional<uint64_t> discarded;
        if (!lsns.empty() && (!until || until->value >= stream.end))
            if (auto extended = extend(stream, lsns, discarded); !extended) return extended;
        if (!until || until->value >= stream.end)
            if (auto reached = check_reaches_archived_end(stream); !reached) return reached;
        if (!lsns.empty() && options_.with_released) lower_marks(stream, lsns.front() / span_);
        const auto end = find_end(stream, until, discarded);
        if (!end) return fail(end.error());
        const std::string name = "stream '" + stream.name() + "'";
        if (until && until->value >= stream.end)
            return fail({Errc::never_appended,
                         "the backup and the archive have " + name + " only below LSN " +
                             std::to_string(stream.end) +
                             "; later records are archived when they are released",
                         until, std::nullopt});
        uint64_t highest_mark = stream.mark;
        for (const uint64_t mark : survey_.marks_of(stream))
            highest_mark = std::max(highest_mark, mark);
        if (*end < highest_mark)
            return fail({Errc::below_low_water,
                         "the backup has a low-water mark of " + name + " at LSN " +
                             std::to_string(highest_mark) +
                             ": restore from an older backup, or with the released records",
                         until, std::nullopt});
        stream.end = *end;
        stream.segments.resize((*end + span_ - 1) / span_ - stream.first_ordinal);
        return {};
    }

    Result<void> check_reaches_archived_end(const ResolvedStream& stream) const {
        const auto archived = archived_ends_.find(stream.number());
        if (archived == archived_ends_.end() || archived->second <= stream.end) return {};
        Error error = archive_.missing(stream.name(), stream.number(), stream.end / span_ * span_);
        error.message += ". The stream was archived up to LSN " + std::to_string(archived->second) +
                         "; to restore only what is left, remove the archive's file 'ends'";
        return fail(std::move(error));
    }

    // The records alone are proof enough if there is one stream, and none of them was discarded.
    Result<void> check_run(const ResolvedStream& stream, const ArchivedSegment& segment,
                           std::optional<uint64_t> discarded) {
        const bool truncates = discarded && *discarded < segment.end_lsn;
        const Kinship kinship =
            lineage_.of_segment(segment.run, {{stream.number(), segment.end_lsn}}, truncates);
        if (kinship == Kinship::other_history)
            return fail(other_history(quoted(segment.path) +
                                          " and the backup were written by runs of the pool of "
                                          "which neither continued the other",
                                      Lsn{segment.life.base_lsn}));
        is_unproved_ |= kinship == Kinship::unproved && (truncates || survey_.streams.size() > 1);
        return {};
    }

    // An archive that reaches the backup's last segment is newer than the backup. Its segments are
    // preferred, because a truncation may have changed them.
    Result<void> extend(ResolvedStream& stream, const std::vector<uint64_t>& lsns,
                        std::optional<uint64_t>& discarded) {
        const uint64_t first = stream.first_ordinal;
        const uint64_t next = lsns.back() / span_ + 1;
        if (next < first + stream.segments.size() || next <= first) return {};
        const auto compared =
            compare_with_archive(backup_, survey_, stream, lsns, true, options_.runner);
        if (!compared) return fail(compared.error());
        discarded = *compared;
        if (discarded)
            survey_.notes.push_back("stream '" + stream.name() +
                                    "' was truncated after the backup, so the backup's records "
                                    "from LSN " +
                                    std::to_string(*discarded) + " on are not restored");
        const size_t complete = stream.end / span_ - first;
        // A hole ends the search before the list can outgrow the files that exist.
        stream.segments.resize(
            std::min<uint64_t>(next - first, stream.segments.size() + lsns.size() + 1));
        for (size_t i = 0; i < stream.segments.size(); ++i)
            if (i >= complete || std::ranges::binary_search(lsns, (first + i) * span_))
                stream.segments[i] = kInArchive;
        stream.end = next * span_;
        return {};
    }

    void lower_marks(ResolvedStream& stream, uint64_t ordinal) {
        ordinal = std::min(ordinal, stream.first_ordinal);
        stream.segments.insert(stream.segments.begin(), stream.first_ordinal - ordinal, kInArchive);
        stream.first_ordinal = ordinal;
        stream.mark = stream.entry.kept_from = ordinal * span_;
        for (uint32_t row = 0; row < format::kServiceRows; ++row)
            if (survey_.services[row].stream == stream.number()) survey_.marks[row] = stream.mark;
    }

    struct Verified {
        Segment segment;
        SegmentSummary summary;
    };

    // Verifies the frames up to the first record after `until`. A run is never cut.
    Result<uint64_t> find_end(ResolvedStream& stream, std::optional<Lsn> until,
                              std::optional<uint64_t> discarded) {
        const uint64_t first = stream.first_ordinal;
        uint64_t lsn = first * span_, end = stream.end;
        LastRun run;
        std::shared_ptr<const ArchivedSegment> previous;
        const auto goes_on = [&] {
            return lsn < end && (!until || lsn <= until->value || run.contains(lsn));
        };
        const auto prepare = [&](size_t i) {
            return open_segment(backup_, survey_, stream, stream.segments[i], (first + i) * span_)
                .map([&](const Segment& segment) {
                    const uint64_t stop =
                        std::min({stream.end, until ? until->value : UINT64_MAX,
                                  segment.archived ? segment.archived->end_lsn : UINT64_MAX});
                    return Verified{segment, summarize(segment, {0, stop})};
                });
        };
        const auto finish = [&](size_t, const Result<Verified>& verified) -> Result<bool> {
            if (!goes_on()) return false;
            if (!verified) return fail(verified.error());
            const auto& [segment, summary] = *verified;
            if (auto same = check_history(stream, previous.get(), segment, discarded); !same)
                return fail(std::move(same.error()));
            previous = segment.archived;
            if (previous && previous->end_lsn < segment.life.end_lsn()) end = previous->end_lsn;
            for (const Hole& hole : summary.holes)
                if (!hole.is_gap()) return fail(nothing_copied(stream, segment, hole));
            run.see(summary.run);
            for (format::FrameCursor frame(segment.life, {lsn = summary.end, end});
                 frame && goes_on(); frame.next()) {
                if (!frame->is_valid())
                    return fail(nothing_copied(stream, segment, take_hole(segment, frame)));
                const format::FrameType type = frame->type();
                // Here the LSN is within an atomic batch, which is left out.
                if (until < Lsn{lsn} &&
                    (type == format::FrameType::record || type == format::FrameType::run))
                    return false;
                if (until == Lsn{lsn} && type == format::FrameType::close)
                    survey_.notes.push_back("LSN " + std::to_string(lsn) +
                                            " holds no record; if it did, a truncation has "
                                            "discarded it, and perhaps earlier ones");
                run.see(*frame);
                lsn = frame->end();
            }
            return true;
        };
        const auto done = run_in_order(options_.runner, "verifying stream '" + stream.name() + "'",
                                       stream.segments.size(), prepare, finish);
        stream.end = end;
        return done.map([&] { return run.contains(lsn) ? run.begin : lsn; });
    }

    Result<void> check_history(const ResolvedStream& stream, const ArchivedSegment* previous,
                               const Segment& segment, std::optional<uint64_t> discarded) {
        // A backup that shares this segment with the archive was compared, and may be shorter.
        const bool is_compared =
            !segment.archived &&
            std::ranges::binary_search(listing_[stream.number()], segment.life.base_lsn);
        if (previous != nullptr && !is_compared && !can_follow(*previous, segment.life, stream.end))
            return fail(
                other_history((segment.archived ? quoted(segment.archived->path) : "the backup") +
                                  " does not continue " + quoted(previous->path),
                              Lsn{segment.life.base_lsn}));
        return segment.archived ? check_run(stream, *segment.archived, discarded) : Result<void>();
    }

    const pool::Space& backup_;
    const Archive& archive_;
    const RestoreOptions& options_;
    PoolSurvey& survey_;
    const uint64_t span_;
    const StreamEnds archived_ends_;
    Lineage lineage_;
    Archive::Listing listing_;
    bool is_unproved_ = false;
};

}  // namespace

Result<void> continue_from_archive(const pool::Space& backup, const std::filesystem::path& folder,
                                   const RestoreOptions& options, PoolSurvey& survey) {
    auto archive = Archive::in_folder(folder);
    if (!archive) return fail(std::move(archive.error()));
    const format::PoolId original = format::superblock_of(*backup.catalogue).copied_from;
    const auto fits = [&] { return archive->pool() == backup.id || archive->pool() == original; };
    // In a backup's folder, a pool that was restored earlier has its archive in a directory.
    for (const format::PoolId& id : {backup.id, original})
        if (!fits())
            if (auto within = Archive::in_folder(Archive::place_in(folder, id)))
                archive = std::move(within);
    if (!fits())
        return fail(Errc::invalid_argument, quoted(folder) +
                                                " is the archive of another pool: the backup is "
                                                "neither that pool nor a direct copy of it");
    auto ends = archive->read_ends();
    if (!ends) return fail(ends.error());
    auto runs = archive->read_runs();
    if (!runs) return fail(runs.error());
    const Archive& kept = survey.archive.emplace(std::move(*archive));
    return Restorer(backup, kept, options, survey, std::move(*ends), std::move(*runs)).run();
}

}  // namespace cinnabar::log
