// cinnabar backup POOL FOLDER [--follow | --check-lag TIME], backup --verify FOLDER, and
// backup --prune FOLDER --keep TIME.
#include <sys/resource.h>

#include <atomic>
#include <csignal>
#include <memory>
#include <thread>

#include "cinnabar/backup.hpp"
#include "jobs.hpp"
#include "option_checks.hpp"
#include "os/sandbox.hpp"
#include "output.hpp"
#include "partial_backup.hpp"
#include "pool_options.hpp"
#include "times.hpp"

namespace cinnabar::tool {

namespace {

using std::chrono::milliseconds;

std::atomic<bool> is_told_to_stop = false;

// The second signal ends the process, which harms no point.
void stop_following_on_signals() {
    for (const int number : {SIGINT, SIGTERM}) {
        struct sigaction handler = {};
        ::sigaction(number, nullptr, &handler);
        if (handler.sa_handler == SIG_IGN) continue;
        handler.sa_handler = [](int) { is_told_to_stop = true; };
        handler.sa_flags = static_cast<int>(SA_RESETHAND | SA_RESTART);
        ::sigaction(number, &handler, nullptr);
    }
}

// Compression would otherwise take the writer's core. An operator's own choice stays.
void yield_to_writer() {
    constexpr int kNiceness = 10;
    if (::getpriority(PRIO_PROCESS, 0) == 0 && !os::is_hardened())
        ::setpriority(PRIO_PROCESS, 0, kNiceness);
}

void pause_until(std::chrono::steady_clock::time_point time) {
    constexpr milliseconds kSlice{200};
    for (auto now = std::chrono::steady_clock::now(); now < time && !is_told_to_stop;
         now = std::chrono::steady_clock::now())
        std::this_thread::sleep_until(std::min(time, now + kSlice));
}

struct BackupVerb {
    std::string pool, folder, verify_folder, prune_folder;
    std::optional<milliseconds> interval, keep, lag_max;
    bool follow = false, dry_run = false, across_gaps = false, json = false;
    bool allow_partial = false;
    uint32_t lock_timeout_ms = 0;
    uint32_t jobs = 0;

    ExitCode run() const {
        if (!verify_folder.empty()) return verify();
        if (!prune_folder.empty()) return prune();
        if (lag_max) return check_lag(*lag_max);
        return follow ? keep_following() : back_up_once();
    }

    // The verb judges a partial backup itself, so that it can print the report.
    BackupOptions options_with(BulkRunner runner) const {
        return {.lock_timeout = milliseconds(lock_timeout_ms),
                .runner = std::move(runner),
                .allow_partial = true};
    }

    void put_point(const BackupReport& report) const {
        if (!json) return put_line(time_text(report.time));
        Json out = document();
        out.update({{"pool", pool},
                    {"folder", folder},
                    {"time", time_text(report.time)},
                    {"is_new", report.is_new},
                    {"is_base", report.is_base},
                    {"was_overtaken", report.was_overtaken},
                    {"bytes_copied", report.bytes_copied},
                    {"bytes_written", report.bytes_written},
                    {"left_out", report.left_out},
                    {"notes", report.notes}});
        put_json(out);
    }

    ExitCode back_up_once() const {
        auto report = back_up(pool, folder, options_with(Pipelines(jobs).runner()));
        if (!report) return end_with(report.error(), json);
        put_point(*report);
        for (const auto* sentences : {&report->notes, &report->left_out})
            for (const std::string& sentence : *sentences) say(sentence);
        say(report->is_new ? "backed up '" + pool + "' to '" + folder +
                                 "': " + size_text(report->bytes_copied) + " copied, " +
                                 size_text(report->bytes_written) + " written"
                           : "'" + folder + "' is up to date");
        return end_with(judge_left_out(report->left_out, allow_partial), json);
    }

    // A signal is followed by one more point, so a writer that was stopped before loses nothing.
    ExitCode keep_following() const {
        yield_to_writer();
        Pipelines pipelines(jobs, Pipelines::Signals::leave_alone);
        auto backup = Backup::open(pool, folder, options_with(pipelines.runner()));
        if (!backup) return end_with(backup.error(), json);
        stop_following_on_signals();
        std::vector<std::string> said;
        for (bool is_first = true;;) {
            const bool is_last = is_told_to_stop;
            const auto began = std::chrono::steady_clock::now();
            const Result<BackupReport> report = backup->update();
            if (!report && (is_last || report.error().code != Errc::below_low_water))
                return end_with(report.error(), json);
            if (!report) {
                say("no point was made: " + report.error().message);
            } else if (std::exchange(is_first, false) || report->is_new) {
                put_point(*report);
                if (auto flushed = flush_output(); !flushed)
                    return end_with(flushed.error(), false);
                for (const std::string& note : report->notes) say(note);
                if (std::exchange(said, report->left_out) != report->left_out)
                    for (const std::string& sentence : said) say(sentence);
                if (const ExitCode code = judge_left_out(report->left_out, allow_partial);
                    code != ExitCode::ok)
                    return end_with(code, json);
            }
            if (is_last) return end_with(ExitCode::ok, json);
            pause_until(began + interval.value_or(std::chrono::seconds(1)));
        }
    }

    ExitCode check_lag(milliseconds limit) const {
        const auto report = examine_backup(pool, folder, milliseconds(lock_timeout_ms));
        if (!report) return end_with(report.error(), json);
        const std::optional<std::chrono::microseconds> lag = report->lag;
        const bool is_late = !lag || *lag > limit;
        Json out = document();
        out.update({{"pool", pool},
                    {"folder", folder},
                    {"time", time_text(report->newest_point)},
                    {"is_behind", report->is_behind},
                    {"lag_s", lag ? Json(std::chrono::duration<double>(*lag).count()) : Json()},
                    {"is_late", is_late},
                    {"left_out", report->left_out}});
        if (json) put_json(out);
        for (const std::string& sentence : report->left_out) say(sentence);
        std::string verdict =
            "the newest point of '" + folder + "', " + time_text(report->newest_point) + ", ";
        if (!report->is_behind)
            verdict += "has all of the pool; --verify checks its files";
        else if (!lag)
            verdict += "is behind the pool, and the clock was set back since the last backup";
        else
            verdict += "is behind the pool, and was last up to date " +
                       duration_text(std::chrono::floor<std::chrono::seconds>(*lag)) + " ago";
        say(verdict + (is_late ? "; the limit is " + duration_text(limit) +
                                     ", so check that the backup is running"
                               : ""));
        return end_with(
            is_late ? ExitCode::violation : judge_left_out(report->left_out, allow_partial), json);
    }

    ExitCode verify() const {
        const auto report = verify_backup(verify_folder, Pipelines(jobs).runner());
        if (!report) return end_with(report.error(), json);
        Json out = document();
        out["folder"] = verify_folder;
        out["ranges"] = out["faults"] = Json::array();
        uint64_t points = 0;
        for (const RestorableRange& range : report->ranges) {
            points += range.points;
            out["ranges"].push_back({{"history", time_text(range.history)},
                                     {"first", time_text(range.first)},
                                     {"last", time_text(range.last)},
                                     {"points", range.points}});
            if (!json)
                put_line("restorable " + time_text(range.first) + " to " + time_text(range.last) +
                         ", " + count_text(range.points, "point") + " of the history that began " +
                         time_text(range.history));
        }
        for (const FaultyFile& fault : report->faults) {
            out["faults"].push_back({{"file", fault.path.native()},
                                     {"code", name_of(fault.error.code)},
                                     {"message", fault.error.message}});
            if (!json) put_line("faulty     " + fault.error.message);
        }
        out["bytes_verified"] = report->bytes_verified;
        out["left_out"] = report->left_out;
        out["notes"] = report->notes;
        if (json) put_json(out);
        for (const auto* sentences : {&report->notes, &report->left_out})
            for (const std::string& sentence : *sentences) say(sentence);
        std::string verdict =
            "'" + verify_folder + "' has " + count_text(points, "restorable point");
        if (points != 0) verdict += ", the newest from " + age_text(report->ranges.back().last);
        const bool is_sound = report->faults.empty() && points != 0;
        say(verdict + (is_sound ? "; no file is missing or corrupt"
                                : ", and " + count_text(report->faults.size(), "faulty file") +
                                      "; put back a good copy of each, or else remove it and run a "
                                      "backup, which copies again what the pool still has"));
        return end_with(
            is_sound ? judge_left_out(report->left_out, allow_partial) : ExitCode::corrupt, json);
    }

    ExitCode prune() const {
        const auto span = std::chrono::ceil<std::chrono::seconds>(keep.value_or(milliseconds(0)));
        const auto report =
            prune_backup(prune_folder, span, {dry_run, Pipelines(jobs).runner(), across_gaps});
        if (!report) return end_with(report.error(), json);
        const std::vector<std::string> files(report->deleted.begin(), report->deleted.end());
        Json out = document();
        out.update({{"folder", prune_folder},
                    {"dry_run", dry_run},
                    {"first_kept", time_text(report->first_kept)},
                    {"points_kept", report->points_kept},
                    {"deleted", files},
                    {"bytes_deleted", report->bytes_deleted},
                    {"keep_s", span.count()},
                    {"counted_from", time_text(report->counted_from)},
                    {"is_stopped_by_gap", report->is_stopped_by_gap},
                    {"notes", report->notes}});
        if (json) put_json(out);
        if (dry_run && !json)
            for (const std::string& file : files) put_line(file);
        for (const std::string& note : report->notes) say(note);
        say((dry_run ? "would delete " : "deleted ") + count_text(files.size(), "file") + " with " +
            size_text(report->bytes_deleted) + "; '" + prune_folder + "' keeps " +
            count_text(report->points_kept, "point") + " from " + time_text(report->first_kept) +
            " on, to restore the " + duration_text(span) + " before " +
            time_text(report->counted_from));
        return end_with(ExitCode::ok, json);
    }
};

}  // namespace

void add_backup(CLI::App& program, Chosen& chosen) {
    auto* app = program.add_subcommand(
        "backup",
        "Add a restore point to a folder, which alone can restore the pool; works beside a writer. "
        "Or monitor, verify or prune such a folder");
    auto verb = std::make_shared<BackupVerb>();
    CLI::Option* pool =
        app->add_option("pool", verb->pool, "The pool file; it is not modified")->type_name("POOL");
    CLI::Option* folder =
        app->add_option("folder", verb->folder, "The backup, created if it is missing")
            ->check(not_empty())
            ->type_name("FOLDER");
    CLI::Option* follow = app->add_flag(
        "--follow", verb->follow,
        "Go on until SIGINT or SIGTERM, and add a point whenever the pool has changed");
    add_parsed_option(*app, "--interval", verb->interval, parse_duration,
                      "Time between the points of --follow, such as 500ms or 1m [1s]")
        ->type_name("DURATION")
        ->needs(follow);
    CLI::Option* verify =
        app->add_option("--verify", verb->verify_folder,
                        "Read a whole backup; list what can be restored, and each faulty file")
            ->check(not_empty())
            ->type_name("FOLDER")
            ->excludes(pool, follow);
    CLI::Option* prune = app->add_option("--prune", verb->prune_folder,
                                         "Delete the files of a backup that no kept point needs")
                             ->check(not_empty())
                             ->type_name("FOLDER")
                             ->excludes(pool, follow, verify);
    add_parsed_option(*app, "--keep", verb->keep, parse_duration,
                      "How far before the newest point --prune keeps the pool restorable, such as "
                      "7d, 12h or 30m (minutes)")
        ->type_name("DURATION")
        ->needs(prune);
    app->add_flag("--dry-run", verb->dry_run, "List what --prune would delete, and change nothing")
        ->needs(prune);
    app->add_flag("--across-gaps", verb->across_gaps,
                  "Prune even if two points are further apart than --keep, as after a clock jump")
        ->needs(prune);
    add_parsed_option(*app, "--check-lag", verb->lag_max, parse_duration,
                      "Make no point, but exit with 8 if the newest one has been behind the pool "
                      "for longer than this")
        ->type_name("DURATION")
        ->excludes(follow, verify, prune);
    add_allow_partial_option(*app, verb->allow_partial)->excludes(prune);
    add_lock_timeout_option(*app, verb->lock_timeout_ms);
    add_jobs_option(*app, verb->jobs);
    add_json_option(*app, verb->json);
    app->callback([=, &chosen] {
        if (*prune && !verb->keep) throw CLI::RequiredError("--keep");
        if (!*prune && !*verify && !*folder) throw CLI::RequiredError(*pool ? "folder" : "pool");
        if (verb->interval == milliseconds(0))
            throw CLI::ValidationError("--interval", "must be at least 1ms");
        chosen = [verb] { return verb->run(); };
    });
}

}  // namespace cinnabar::tool
