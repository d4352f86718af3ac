// The verbs that make a new pool file of old data: copy OLD NEW, salvage OLD NEW, restore BACKUP
// ARCHIVE NEW, and restore --from FOLDER NEW.
#include "cinnabar/copy.hpp"

#include <algorithm>
#include <memory>

#include "gaps.hpp"
#include "jobs.hpp"
#include "option_checks.hpp"
#include "output.hpp"
#include "partial_backup.hpp"
#include "pool_options.hpp"
#include "times.hpp"

namespace cinnabar::tool {

namespace {

struct CopyVerb {
    decltype(&copy_pool) work = nullptr;
    const char* done = "";  // "copied"
    std::string from;
    std::string archive;  // Only a restore has one.
    std::string to;
    uint64_t pool_bytes = 0;
    uint32_t lock_timeout_ms = 0;
    uint32_t jobs = 0;
    bool overwrite = false;
    bool json = false;
};

Json json_of_old(const Gap& gap) {
    const bool missing = gap.range.length_bytes == 0;
    return {{"begin_lsn", gap.begin.value},
            {"end_lsn", gap.end.value},
            {"old_offset_bytes", missing ? Json() : Json(gap.range.offset_bytes)},
            {"old_length_bytes", missing ? Json() : Json(gap.range.length_bytes)}};
}

size_t gaps_in(const CopyReport& report) {
    size_t count = 0;
    for (const StreamCopy& stream : report.streams) count += stream.gaps.size();
    return count;
}

Json json_of(const CopyVerb& verb, const CopyReport& report) {
    Json out = document();
    out["from"] = verb.from;
    if (!verb.archive.empty()) out["from_archive"] = verb.archive;
    out["pool"] = verb.to;
    out["pool_bytes"] = report.pool_bytes;
    out["segments_used"] = report.segments_used;
    out["gaps"] = gaps_in(report);
    out["old_bytes_missing"] = report.bytes_missing;
    out["streams"] = Json::array();
    for (const StreamCopy& stream : report.streams) {
        Json gaps = Json::array();
        for (const Gap& gap : stream.gaps) gaps.push_back(json_of_old(gap));
        out["streams"].push_back({{"name", stream.name},
                                  {"begin_lsn", stream.begin.value},
                                  {"end_lsn", stream.end.value},
                                  {"records", stream.records},
                                  {"payload_bytes", stream.payload_bytes},
                                  {"gaps", std::move(gaps)}});
    }
    out["notes"] = report.notes;
    return out;
}

std::string cell(std::string text, size_t width) {
    return std::string(width - std::min(width, text.size()), ' ') + text;
}

// The streams in columns, each with its gaps below it.
void put_table(const CopyReport& report, const std::string& from) {
    size_t names = 6;
    for (const StreamCopy& stream : report.streams) names = std::max(names, stream.name.size());
    const auto line = [&](const std::string& name, const std::string& records,
                          const std::string& bytes, const std::string& begin,
                          const std::string& end, const std::string& gaps) {
        put_line(name + std::string(names - name.size(), ' ') + cell(records, 12) +
                 cell(bytes, 15) + cell(begin, 13) + cell(end, 13) + cell(gaps, 6));
    };
    line("stream", "records", "bytes", "from LSN", "to LSN", "gaps");
    for (const StreamCopy& stream : report.streams) {
        line(stream.name, std::to_string(stream.records), std::to_string(stream.payload_bytes),
             std::to_string(stream.begin.value), std::to_string(stream.end.value),
             std::to_string(stream.gaps.size()));
        for (const Gap& gap : stream.gaps) put_line("  " + text_of(gap, stream.name, from));
    }
}

// `further` has more keys for the JSON. Returns whether records were lost.
bool put_copy(const CopyVerb& verb, const CopyReport& report, const Json& further) {
    Json out = json_of(verb, report);
    out.update(further);
    if (say_if_volatile(verb.to)) out["may_be_volatile"] = true;
    if (verb.json)
        put_json(out);
    else
        put_table(report, verb.from);
    for (const std::string& note : report.notes) say(note);
    say(verb.done + (" '" + verb.from) + "' to '" + verb.to + "', " + size_text(report.pool_bytes) +
        (report.gaps() ? "; " + gaps_text(gaps_in(report)) : ""));
    return report.gaps() || report.bytes_missing != 0;
}

ExitCode tell(const CopyVerb& verb, Result<CopyReport> report) {
    if (!report) return end_with(with_lock_timeout(std::move(report.error())), verb.json);
    const bool lost = put_copy(verb, *report, Json::object());
    return end_with(lost ? ExitCode::salvaged_with_gaps : ExitCode::ok, verb.json);
}

ExitCode run(const CopyVerb& verb) {
    auto report = verb.work(verb.from, verb.to,
                            {.pool_bytes = verb.pool_bytes,
                             .lock_timeout = std::chrono::milliseconds(verb.lock_timeout_ms),
                             .runner = Pipelines(verb.jobs).runner(),
                             .overwrite_device = verb.overwrite});
    return tell(verb, std::move(report));
}

struct RestoreVerb {
    static constexpr const char* kNoArchive = "the new pool has no archive";

    CopyVerb copy;
    std::optional<uint64_t> until;
    std::string stream;
    bool with_released = false;
    bool allow_unproved = false;
    std::string folder;
    std::optional<PointTime> until_time;
    bool allow_partial = false;

    // Like a salvage, it makes a pool of what there is, and tells of a loss by its exit code.
    ExitCode run_from_folder() const {
        auto report = restore_point(folder, copy.to,
                                    {.until = until_time,
                                     .with_released = with_released,
                                     .pool_bytes = copy.pool_bytes,
                                     .runner = Pipelines(copy.jobs).runner(),
                                     .overwrite_device = copy.overwrite,
                                     .allow_partial = true,
                                     .allow_loss = true});
        if (!report) return end_with(report.error(), copy.json);
        Json further{{"time", time_text(report->time)},
                     {"points_skipped", report->points_skipped},
                     {"segments_added", report->segments_added},
                     {"segments_left_out", report->segments_left_out},
                     {"has_loss", report->has_loss},
                     {"regions", Json::array()},
                     {"left_out", report->left_out}};
        for (const RestoredRegion& region : report->regions) {
            further["regions"].push_back({{"participant", region.participant},
                                          {"original", region.original.native()},
                                          {"path", region.path.native()}});
            say("the region '" + region.original.native() + "' of participant '" +
                region.participant + "' is now '" + region.path.native() + "'");
        }
        for (const std::string& sentence : report->left_out) say(sentence);
        const std::string done =
            "restored the point of " + time_text(report->time) +
            (report->segments_added == 0 ? "" : ", and newer archived records,") + " from";
        CopyVerb told = copy;
        told.from = folder;
        told.done = done.c_str();
        const bool has_gaps = put_copy(told, report->pool, further);
        if (report->has_loss)
            say("the new pool lacks records, because files of the backup are missing or corrupt");
        const ExitCode code = judge_left_out(report->left_out, allow_partial);
        return end_with(has_gaps || report->has_loss ? ExitCode::salvaged_with_gaps : code,
                        copy.json);
    }

    ExitCode run() const {
        if (!folder.empty()) return run_from_folder();
        auto report = restore_pool(copy.from, copy.archive, copy.to,
                                   {.until = until ? std::optional(Lsn{*until}) : std::nullopt,
                                    .stream = stream,
                                    .with_released = with_released,
                                    .pool_bytes = copy.pool_bytes,
                                    .lock_timeout = std::chrono::milliseconds(copy.lock_timeout_ms),
                                    .runner = Pipelines(copy.jobs).runner(),
                                    .overwrite_device = copy.overwrite,
                                    .allow_unproved = allow_unproved});
        // The library says so only if the backup has an archive, which a copy has not.
        const auto is_said = [](const std::string& note) { return note.starts_with(kNoArchive); };
        if (report && std::ranges::none_of(report->notes, is_said))
            report->notes.push_back(kNoArchive + ("; to set one: cinnabar archive " + copy.to) +
                                    " NEW_FOLDER");
        return tell(copy, std::move(report));
    }
};

void add(CLI::App& program, Chosen& chosen, CopyVerb words, const char* name, const char* help) {
    auto* app = program.add_subcommand(name, help);
    auto verb = std::make_shared<CopyVerb>(std::move(words));
    app->add_option("old", verb->from, "The source pool file; it is not modified")
        ->required()
        ->type_name("OLD");
    app->add_option("new", verb->to, "A file that does not exist, or a DAX device")
        ->required()
        ->type_name("NEW");
    add_size_option(*app, "--size", verb->pool_bytes, "Size of the new file [same as the source]");
    add_overwrite_option(*app, verb->overwrite);
    add_lock_timeout_option(*app, verb->lock_timeout_ms);
    add_jobs_option(*app, verb->jobs);
    add_json_option(*app, verb->json);
    run_when_chosen(*app, chosen, [verb] { return run(*verb); });
}

}  // namespace

void add_copy(CLI::App& program, Chosen& chosen) {
    CopyVerb words;
    words.work = copy_pool;
    words.done = "copied";
    add(program, chosen, words, "copy",
        "Copy an intact pool's file, also into a larger or smaller one; works beside a writer");
}

void add_restore(CLI::App& program, Chosen& chosen) {
    auto* app = program.add_subcommand(
        "restore",
        "Build a pool from the folder of cinnabar backup (--from FOLDER NEW), or from a copy and "
        "the segments that were archived since (BACKUP ARCHIVE NEW)");
    auto verb = std::make_shared<RestoreVerb>();
    CopyVerb& copy = verb->copy;
    copy.done = "restored";
    CLI::Option* first =
        app->add_option("backup", copy.from,
                        "The pool's own file, or a direct copy of it; it is not modified")
            ->type_name("BACKUP");
    CLI::Option* second =
        app->add_option("archive", copy.archive, "The pool's archive folder; it is not modified")
            ->check(not_empty())
            ->type_name("ARCHIVE");
    CLI::Option* third =
        app->add_option("new", copy.to, "The new pool file; it must not exist")->type_name("NEW");
    CLI::Option* from =
        app->add_option("--from", verb->folder,
                        "The folder of cinnabar backup, in place of BACKUP and ARCHIVE; it is not "
                        "modified")
            ->check(not_empty())
            ->type_name("FOLDER");
    add_parsed_option(*app, "--until-time", verb->until_time, parse_time,
                      "Restore the last point at or before this time, as date or date -Is prints "
                      "it [the newest]")
        ->type_name("TIME")
        ->needs(from);
    add_allow_partial_option(*app, verb->allow_partial)->needs(from);
    CLI::Option* until = add_lsn_option(
        *app, "--until", verb->until,
        "LSN of the last record to restore; an atomic batch is never cut [all that was archived]");
    until->excludes(from);
    app->add_option("--stream", verb->stream,
                    "The stream that --until refers to, if the pool has several")
        ->check(not_empty())
        ->type_name("NAME")
        ->needs(until);
    app->add_flag("--with-released", verb->with_released,
                  "Start with the oldest archived segment, and lower all low-water marks to it");
    app->add_flag("--allow-unproved", verb->allow_unproved,
                  "Restore although nothing proves that the archive continues the copy; a pool "
                  "that was rolled back or cloned may then mix two histories")
        ->excludes(from);
    add_size_option(*app, "--size", copy.pool_bytes,
                    "Size of the new file [as the backup, or enough to leave a quarter free]");
    add_overwrite_option(*app, copy.overwrite);
    add_lock_timeout_option(*app, copy.lock_timeout_ms);
    add_jobs_option(*app, copy.jobs);
    add_json_option(*app, copy.json);
    app->callback([=, &chosen] {
        if (*from) {
            if (!*first) throw CLI::RequiredError("new");
            if (*second) throw CLI::ValidationError("--from", "only NEW may follow the folder");
            verb->copy.to = verb->copy.from;
        }
        for (const CLI::Option* word : {first, second, third})
            if (!*from && !*word) throw CLI::RequiredError(word->get_name());
        chosen = [verb] { return verb->run(); };
    });
}

void add_salvage(CLI::App& program, Chosen& chosen) {
    CopyVerb words;
    words.work = salvage_pool;
    words.done = "salvaged";
    add(program, chosen, words, "salvage",
        "Copy the intact records of a corrupt pool into a new one; lost ranges become gaps");
}

}  // namespace cinnabar::tool
