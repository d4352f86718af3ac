// cinnabar check POOL: reads and verifies everything. Only --repair changes a file.
#include <algorithm>
#include <memory>

#include "archive_state.hpp"
#include "cinnabar/mirror.hpp"
#include "gaps.hpp"
#include "jobs.hpp"
#include "output.hpp"
#include "pool_options.hpp"

namespace cinnabar::tool {

namespace {

// Says how much is corrupt, and what to do first.
std::string advice_on(const std::vector<Damage>& places) {
    if (places.size() == 1 && places[0].verdict == "missing_mirror")
        return "has no corruption, but no partner that matches it; the warning above says why";
    const std::string count = "is corrupt in " + count_text(places.size(), "place");
    if (std::ranges::all_of(places, &Damage::repairable))
        return count + ", but nothing is lost; restore it with: cinnabar check --repair";
    if (std::ranges::any_of(places, &Damage::repairable))
        return count + "; restore what the other file has intact with: cinnabar check --repair";
    return count + "; save the intact records with: cinnabar salvage";
}

// Says what it comes to. Gaps are what an earlier salvage could not save: no damage of this pool.
ExitCode verdict_on(const Log& log, const std::string& path, size_t gaps,
                    const std::vector<Damage>& places) {
    if (gaps != 0) say("'" + path + "' has " + gaps_text(gaps));
    if (places.empty()) {
        say(labelled(log, "'" + path + "': everything else is intact"));
        return ExitCode::salvaged_with_gaps;
    }
    say(labelled(log, "'" + path + "' " + advice_on(places)));
    return ExitCode::corrupt;
}

Json json_of(const Gap& gap) {
    return {{"begin_lsn", gap.begin.value},
            {"end_lsn", gap.end.value},
            {"offset_bytes", gap.range.offset_bytes},
            {"length_bytes", gap.range.length_bytes}};
}

Json json_of(const StreamReport& stream, const std::vector<Gap>& gaps) {
    Json out{{"name", stream.name},
             {"begin_lsn", stream.begin.value},
             {"low_water_lsn", stream.low_water.value},
             {"testified_lsn", stream.testified.value},
             {"end_lsn", stream.end.value},
             {"end_verdict", stream.end_verdict},
             {"gaps", Json::array()}};
    for (const Gap& gap : gaps) out["gaps"].push_back(json_of(gap));
    return out;
}

// Tells of everything, in text or in JSON, and what it comes to.
ExitCode tell(const PoolOptions& options, const Log& log, const std::vector<Damage>& damage,
              const Json& repairs) {
    const OpenReport& report = log.report();
    Json out = document(log);
    out["pool"] = options.path;
    out["has_writer"] = report.has_writer;
    put_mirror(out, log);
    const ArchiveState archive(options, log);
    archive.put_into(out);
    out.update(repairs);
    out["gaps"] = 0;
    out["streams"] = out["damage"] = Json::array();
    out["notes"] = report.notes;
    size_t gap_count = 0;
    std::vector<Damage> places;
    for (const Damage& one : damage) {
        out["damage"].push_back(tool::json_of(one));
        if (one.verdict == "gap") continue;
        places.push_back(one);
        if (!options.json) put_line(text_of(one));
    }
    for (const StreamReport& stream : report.streams) {
        const std::vector<Gap> gaps = gaps_of(damage, stream.name);
        gap_count += gaps.size();
        out["streams"].push_back(json_of(stream, gaps));
        for (const Gap& gap : gaps)
            if (!options.json) put_line(text_of(gap, stream.name, options.path));
    }
    out["gaps"] = gap_count;
    if (options.json) put_json(out);
    for (const std::string& note : report.notes)
        if (!report.mirror_error || note != report.mirror_error->message) say(note);
    if (!log.archive().empty()) say("the archive " + archive.text());
    if (!damage.empty()) return verdict_on(log, options.path, gap_count, places);
    say(labelled(log, "'" + options.path + "': no corruption found" +
                          (archive.is_gone() ? ", but its archive cannot be used" : "")));
    return archive.is_gone() ? ExitCode::not_found_or_io : ExitCode::ok;
}

// Says what was repaired, and returns the same as the keys "repaired" and "rebuilt".
Result<Json> repair(const PoolOptions& options) {
    auto report = repair_pool(options.path, {options.lock_timeout()});
    if (!report) return fail(with_lock_timeout(std::move(report.error())));
    Json out{{"repaired", Json::array()}, {"rebuilt", json_or_null(report->rebuilt)}};
    for (Damage& one : report->repaired) {
        out["repaired"].push_back(tool::json_of(one));
        one.repairable = false;  // The line would otherwise end with that word.
        if (!options.json) put_line("repaired " + text_of(one));
    }
    if (report->rebuilt.empty()) return out;
    if (!options.json) put_line("rebuilt '" + report->rebuilt.string() + "'");
    say_if_on_one_device(options.path, report->rebuilt);
    return out;
}

ExitCode check(const PoolOptions& options, bool with_repair, uint32_t jobs) {
    const Result<Json> repairs = with_repair ? repair(options) : Result<Json>(Json::object());
    if (!repairs) return end_with(repairs.error(), options.json);
    auto log = options.open(true);
    if (!log) return end_with(log.error(), options.json);
    auto found = log->check(Pipelines(jobs).runner());
    if (!found) return end_with(found.error(), options.json);
    return end_with(tell(options, *log, *found, *repairs), options.json);
}

}  // namespace

void add_check(CLI::App& program, Chosen& chosen) {
    auto* app = program.add_subcommand(
        "check",
        "Verify every record, segment header, table row and low-water mark; works beside a writer");
    auto options = std::make_shared<PoolOptions>();
    add_pool_options(*app, *options);
    auto with_repair = std::make_shared<bool>(false);
    app->add_flag(
        "--repair", *with_repair,
        "First restore the pool and its mirror from each other, also a missing file; this locks "
        "the pool as a writer does");
    auto jobs = std::make_shared<uint32_t>(0);
    add_jobs_option(*app, *jobs);
    run_when_chosen(*app, chosen, [=] { return check(*options, *with_repair, *jobs); });
}

}  // namespace cinnabar::tool
