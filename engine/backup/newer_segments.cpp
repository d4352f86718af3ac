#include "backup/newer_segments.hpp"

#include <algorithm>

#include "format/node_names.hpp"
#include "log/backup/restore.hpp"

namespace cinnabar::backup {

namespace {

// An archive that has lost its file 'pool-id' is still found, so that its segments are mentioned.
// So is one that cannot be examined, whose listing then gives the error.
std::optional<log::Archive> archive_in(const Folder& folder, const format::PoolId& pool) {
    const std::filesystem::path own = log::Archive::place_in(folder.root(), pool);
    if (const auto found = os::look_up(own); !found || *found) return log::Archive(own, pool);
    const auto first = log::Archive::in_folder(folder.root());
    if (first && first->pool() != pool) return {};
    return log::Archive(folder.root(), pool);
}

// The last segment of a stream that was removed may end early.
uint64_t count_newer(const log::Archive& archive, const log::Archive::Listing& archived,
                     log::PoolSurvey& survey, uint64_t span) {
    uint64_t count = 0;
    for (const auto& [number, lsns] : archived) {
        const log::ResolvedStream* const stream = survey.stream_of(number);
        if (stream == nullptr && number <= survey.last_stream) continue;
        const uint64_t end = stream == nullptr ? 0 : stream->end;
        const auto first = std::ranges::lower_bound(lsns, end / span * span);
        if (first == lsns.end()) continue;
        const auto segment = archive.open(number, *first);
        const bool has_no_more = segment && (*segment)->end_lsn <= end;
        count += static_cast<uint64_t>(lsns.end() - first) - (has_no_more ? 1 : 0);
    }
    return count;
}

// After a rollback the archive still has the abandoned records, which may continue the point.
Result<bool> was_rolled_back(const Folder& folder, const PoolState& point, Time time) {
    const auto before = caught([&] {
        const Time base = folder.read_manifest(time).history;
        return folder.read_manifest(folder.read_manifest(base).previous).pool;
    });
    if (!before && !is_missing_or_corrupt(before.error())) return fail(before.error());
    return before && before->id == point.id &&
           std::ranges::any_of(point.streams, [&](const StreamEntry& stream) {
               const StreamEntry* const earlier = before->stream_of(stream.number());
               return earlier != nullptr && earlier->end > stream.end;
           });
}

// A participant that was added after the point may have regions.
bool has_new_participants(const log::PoolSurvey& before, const log::PoolSurvey& after) {
    const auto name = &format::ServiceRow::name;
    return after.streams.front().name() == format::kNodeStream &&
           !std::ranges::equal(before.services, after.services, {}, name, name);
}

// Returns why segments are left out, or nothing if the survey has got all of them. It sets
// `has_loss` if the cause is a missing or corrupt file.
std::optional<std::string> continue_survey(const log::Archive& archive, const pool::Space& old,
                                           const BulkRunner& runner, log::PoolSurvey& survey,
                                           bool& has_loss) {
    const std::string by_hand = ". To add them nevertheless: cinnabar restore NEW " +
                                quoted(archive.folder()) + " NEWER --allow-unproved";
    std::string of_several = "the streams would not end at one moment" + by_hand;
    if (survey.streams.size() > 1) return of_several;
    const auto continued = [&](std::optional<Lsn> until, bool allow_unproved = false) {
        log::PoolSurvey longer = survey;
        auto done = log::continue_from_archive(
            old, archive.folder(),
            {.until = until, .runner = runner, .allow_unproved = allow_unproved}, longer);
        const auto is_about_archive = [](const Error& error) {
            return error.code != Errc::aborted && error.code != Errc::no_memory &&
                   error.code != Errc::no_resource;
        };
        if (!done && !is_about_archive(done.error())) throw done.error();
        return done.map([&] { return std::move(longer); });
    };
    auto longer = continued({});
    std::optional<std::string> why;
    if (!longer) {
        const Error error = longer.error();
        if (error.code == Errc::invalid_argument) {  // It is or may be of another history.
            const auto unproved = continued({}, true);
            if (!unproved) return error.message;
            return unproved->streams.size() != 1
                       ? of_several
                       : "nothing proves that they continue the point" + by_hand;
        }
        why = error.message;
        has_loss = true;
        const uint64_t sound_below = error.lsn.value_or(Lsn{0}).value / old.span() * old.span();
        if (error.code != Errc::corrupt || survey.streams.empty() ||
            sound_below <= survey.streams.front().end)
            return why;
        longer = continued(Lsn{sound_below - format::kLineBytes});
        if (!longer) return why;
    }
    if (longer->streams.size() != 1) return of_several;
    if (has_new_participants(survey, *longer)) return "the node has had other participants since";
    survey = std::move(*longer);
    return why;
}

// A pool that was restored from the folder archives into it, even if it is never backed up.
void note_other_archives(const Folder& folder, const Listing& listing, log::PoolSurvey& survey) {
    std::error_code error;
    for (std::filesystem::directory_iterator entry(folder.root(), error), end;
         !error && entry != end; entry.increment(error)) {
        if (!entry->path().filename().native().starts_with("archive-")) continue;
        const auto archive = log::Archive::in_folder(entry->path());
        const auto is_own = [&](const Manifest& one) { return one.pool.id == archive->pool(); };
        if (!archive || archive->list().value_or(log::Archive::Listing()).empty()) continue;
        const auto own = caught([&] { return folder.find_newest(listing.points, is_own); });
        if (!own.value_or(std::nullopt))
            survey.notes.push_back(quoted(entry->path()) +
                                   " has archived segments of a restored pool that has no "
                                   "readable point here; they are not restored");
    }
}

}  // namespace

void add_newer_segments(const Folder& folder, const Listing& listing, const PoolState& point,
                        const pool::Space& old, const RestorePointOptions& options,
                        log::PoolSurvey& survey, RestorePointReport& report) {
    note_other_archives(folder, listing, survey);
    const std::optional<log::Archive> archive = archive_in(folder, point.id);
    if (!archive) return;
    const auto archived = archive->list();
    const auto time = static_cast<Time>(report.time.time_since_epoch().count());
    const auto refuse = [&](const Error& error) {
        throw_error(error.code,
                    "cannot tell whether archived segments continue the point: " + error.message +
                        ". To restore the point alone, give its time, " + text_of(time));
    };
    const bool could_add = !options.until && point.regions.empty();
    if (!archived) {
        if (could_add) refuse(archived.error());
        survey.notes.push_back("newer archived segments may be missing: " +
                               archived.error().message);
        return;
    }
    const uint64_t newer = count_newer(*archive, *archived, survey, point.span());
    if (newer == 0) return;
    const Result<bool> is_rolled_back = could_add ? was_rolled_back(folder, point, time) : false;
    if (!is_rolled_back) refuse(is_rolled_back.error());
    const std::optional<std::string> why =
        options.until            ? "their times are unknown; restore without a time to get them"
        : !point.regions.empty() ? "the node's regions would not match them"
        : *is_rolled_back        ? "the pool was rolled back, and they may be from before that"
                          : continue_survey(*archive, old, options.runner, survey, report.has_loss);
    if (why) report.segments_left_out = count_newer(*archive, *archived, survey, point.span());
    report.segments_added = newer - std::min(newer, report.segments_left_out);
    const auto segments = [&](uint64_t count) {
        return "the archive " + quoted(archive->folder()) + " has " + std::to_string(count) +
               (count == 1 ? " segment" : " segments") + " with records after the point";
    };
    if (report.segments_added != 0)
        survey.notes.push_back(segments(newer) + ", so stream '" + survey.streams.front().name() +
                               "' is restored up to LSN " +
                               std::to_string(survey.streams.front().end));
    if (why)
        survey.notes.push_back((report.segments_added == 0 ? segments(newer) + ". Those records"
                                                           : "the archive's later records") +
                               " are not restored: " + *why);
}

}  // namespace cinnabar::backup
