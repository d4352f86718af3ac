#include "crashkit/directory/run.hpp"

#include <sys/stat.h>

#include <algorithm>
#include <cstring>
#include <filesystem>
#include <optional>

#include "crashkit/directory/call_text.hpp"
#include "crashkit/directory/failures.hpp"
#include "crashkit/directory/paths.hpp"
#include "crashkit/directory/recorder.hpp"
#include "crashkit/directory/search.hpp"
#include "crashkit/explain/page.hpp"
#include "crashkit/explain/violation.hpp"

namespace cinnabar::crash::directory {

namespace {

class DirectoryRun {
  public:
    DirectoryRun(const Places& places, Subject& subject, const DirectoryOptions& options,
                 const GoesOn& goes_on)
        : places_(places),
          subject_(subject),
          options_(options),
          goes_on_([&goes_on, this] { return goes_on(progress_); }),
          recording_(options.sector_bytes) {
        recording_.root = places.directory;
    }

    Report run() {
        Ending ending;
        try {
            ending = record();
        } catch (const NotModelled& reason) {
            Violation& misuse = report_.violations.emplace_back();
            misuse.kind = ViolationKind::misuse;
            misuse.what = reason.what();
            return report_;
        }
        report_.stopped = ending.kind == Ending::Kind::stopped;
        if (!report_.stopped && !recording_.changes.empty()) search();
        report_.workload_end = text_of(ending);
        subject_.complete(recording_.output, report_);
        if (recording_.changes.empty() && report_.clean() && !report_.stopped)
            throw Failed(
                Errc::not_found,
                (report_.workload_end.empty() ? "the workload" : report_.workload_end + ", and") +
                    " changed nothing in " + in_quotes(recording_.root));
        return report_;
    }

  private:
    Ending record() {
        progress_ = [this] {
            return "recording: " + explain::count_text(recording_.calls.size(), "call");
        };
        CallRecorder recorder(recording_, options_.bytes_max);
        const Ending ending =
            tracer_.run({.body = [this](int output) { return subject_.work(output); },
                         .watched = recording_.root,
                         .filter = Filter(Traced::workload),
                         .time_max = options_.workload_time_max,
                         .waits_for_descendants = true,
                         .goes_on = goes_on_},
                        recorder);
        if (ending.kind != Ending::Kind::stopped) recorder.finish();
        return ending;
    }

    std::string text_of(Ending ending) const {
        switch (ending.kind) {
            case Ending::Kind::exited:
                return ending.number == 0
                           ? ""
                           : "the workload exited with code " + std::to_string(ending.number);
            case Ending::Kind::signalled:
                return std::string("the workload died: ") + ::strsignal(ending.number);
            case Ending::Kind::timed_out:
                return "the workload and its child processes did not finish within " +
                       std::to_string(options_.workload_time_max.count()) + " ms";
            case Ending::Kind::stopped: break;
        }
        return "the workload was interrupted";
    }

    void find_operations() {
        for (size_t call = 0; call < recording_.calls.size(); ++call)
            if (recording_.calls[call].action == Call::Action::print &&
                subject_.meaning_of(line_printed_by(recording_, call)).kind ==
                    sim::Trace::Kind::begin)
                recording_.operations.push_back(time_of(call));
    }

    void search() {
        const std::string spare = joined(places_.work, "spare");
        if (::mkdir(spare.c_str(), S_IRWXU) != 0)
            throw_system_error(in_quotes(spare) + " cannot be created");
        DirectoryImage image(recording_, joined(places_.work, "image"), spare);
        Recoveries recoveries(recording_, tracer_, subject_, image, options_.search, goes_on_);
        find_operations();
        const Timeline timeline(recording_, options_.model);
        Search search(timeline, recoveries, subject_, options_.search,
                      checksum_of(recording_, options_.model));
        progress_ = [&] { return search.progress(); };
        std::optional<Remark> cut_short;
        bool is_complete = false;
        try {
            search.run(options_.search_time_max);
            is_complete = true;
        } catch (const Stopped&) {
        } catch (const Failed& failure) {
            if (search.found().empty()) throw;
            cut_short = {failure.what(), "", 1};
        }
        report_ = search.report();
        report_.stopped = report_.stopped || !is_complete;
        if (cut_short) report_.remarks.push_back(*cut_short);
        if (is_complete) try_fixes(search, recoveries);
        report_.operations = recording_.operations.size();
        report_.recoveries = recoveries.count();
        add_remarks(recoveries);
        write_files(search);
    }

    // A fix is tried on the recording, so the workload does not run again.
    void try_fixes(const Search& search, Recoveries& recoveries) {
        std::map<size_t, explain::Fix> fixes;
        std::map<std::string, std::vector<Sync>> syncs;
        for (size_t index = 0; index < search.found().size(); ++index) {
            const Search::Found& found = search.found()[index];
            if (!found.has_fix) continue;
            SyncFix fix = fix_for(recording_, found.lost_change.value());
            fixes[index] = {.where = fix.text, .text = fix.text};
            syncs[fix.text] = std::move(fix.syncs);
        }
        Options without_pages = options_.search;
        without_pages.page_folder.clear();
        const auto search_with = [&](const explain::Fix& fix) -> Result<explain::Tried> {
            const Timeline timeline(recording_, options_.model, syncs.at(fix.text));
            Search again(timeline, recoveries, subject_, without_pages, 0);
            progress_ = [&] { return "with a fix, " + again.progress(); };
            again.run(search.time_for_a_fix());
            const Report left = again.report();
            return explain::Tried{.left = left.violations,
                                  .same_lines = UINT64_MAX,
                                  .same_values = UINT64_MAX,
                                  .all_tried = !left.stopped && left.not_tried_log10 == 0};
        };
        try {
            explain::try_fixes(fixes, options_.search.fixes_max, Domain::page, search_with,
                               report_.violations);
        } catch (const Stopped&) {
        } catch (const Failed& failure) {
            report_.remarks.push_back(
                {std::string("a fix was not tried: ") + failure.what(), "", 1});
        }
    }

    // A clean result means little if the recovery had nothing to look at or to compare with.
    void add_remarks(const Recoveries& recoveries) {
        if (const auto& path = recoveries.original_opened())
            report_.remarks.push_back({"the recovery reads " + in_quotes(*path) +
                                           " in the tested directory instead of its image: is an "
                                           "absolute path stored somewhere?",
                                       "", 1});
        if (!report_.clean() || recoveries.count() == 0) return;
        if (recoveries.refusals() == recoveries.count() && !report_.stopped)
            throw Failed(Errc::invalid_argument,
                         "the recovery command refused every image with exit code 2, so nothing "
                         "was checked; run it on the directory to see why");
        if (recoveries.refusals() > 0)
            report_.remarks.push_back(
                {"the recovery command refused " +
                     explain::count_text(recoveries.refusals(), "image") +
                     " with exit code 2, which is accepted before the first output",
                 "", 1});
        if (!recoveries.has_opened_an_image())
            report_.remarks.push_back(
                {"the recovery never opened a file of its image: does it use "
                 "the path that it is given?",
                 "", 1});
        const auto is_print = [](const Call& call) { return call.action == Call::Action::print; };
        const auto first = std::ranges::find_if(recording_.calls, is_print);
        if (first == recording_.calls.end())
            report_.remarks.push_back(
                {"the workload acknowledged nothing, so no image was checked "
                 "against an acknowledgement",
                 "", 1});
        else if (recording_.calls.end() - first > 1 &&
                 std::all_of(first, recording_.calls.end(), is_print))
            report_.remarks.push_back(
                {"all output of the workload came after its last file call: "
                 "is its output buffered? (fflush; python3 -u; stdbuf -oL)",
                 "", 1});
    }

    void write_files(const Search& search) {
        const std::string &images = options_.search.image_folder,
                          &pages = options_.search.page_folder;
        if (report_.clean()) return;
        const auto saved = caught<void>([&] {
            if (!images.empty()) save(recording_, options_.model, joined(images, kRecordingFile));
        });
        for (size_t index = 0; index < report_.violations.size(); ++index) {
            const Search::Found& found = search.found()[index];
            Violation& violation = report_.violations[index];
            const std::string name = "violation-" + std::to_string(index + 1);
            if (!saved) explain::note(saved.error().message, violation);
            if (!images.empty()) {
                const std::string path = joined(images, name + ".dir");
                explain::note_file(
                    caught<void>([&] { DirectoryImage(recording_, path).install(found.state); }),
                    path, &Violation::image_file, violation);
            }
            if (!found.page) continue;
            Violation shown = violation;
            shown.replay = subject_.replay_text(violation.replay, index);
            const std::string path = joined(pages, name + ".html");
            explain::note_file(
                explain::write_page(
                    path, explain::page_of(shown, found.page->finding, found.page->trace)),
                path, &Violation::page_file, violation);
        }
    }

    const Places& places_;
    Subject& subject_;
    const DirectoryOptions& options_;
    const Tracer tracer_;
    std::function<std::string()> progress_;
    const std::function<bool()> goes_on_;
    Recording recording_;
    Report report_;
};

Result<void> restore(const std::string& image_folder, std::string_view token,
                     const std::string& destination) {
    const auto replay = explain::parse_replay(token);
    if (!replay) return fail(replay.error());
    const auto [recording, model] = load(joined(image_folder, kRecordingFile));
    if (replay->workload != checksum_of(recording, model))
        return fail(Errc::invalid_argument,
                    "the replay token is from another run than the last one "
                    "in " +
                        in_quotes(image_folder));
    const Timeline timeline(recording, model);
    if (replay->crash_point == 0 || replay->crash_point > timeline.crash_points().size())
        return fail(Errc::invalid_argument, "the replay token names no crash point of that run");
    CrashPoint point(timeline, timeline.crash_points()[replay->crash_point - 1]);
    if (!explain::put_replayed(*replay, replay->workload, point.newest(), point.lines(),
                               point.image()))
        return fail(Errc::invalid_argument, "the replay token names no image of that run");
    if (::mkdir(destination.c_str(), S_IRWXU) != 0)
        return fail(errno == EEXIST ? Errc::already_exists : Errc::io,
                    in_quotes(destination) + " cannot be created: " + std::strerror(errno) +
                        "; name a new directory");
    DirectoryImage(recording, std::filesystem::canonical(destination)).install(point.state());
    return {};
}

}  // namespace

Report run_here(const Places& places, Subject& subject, const DirectoryOptions& options,
                const GoesOn& goes_on) {
    return DirectoryRun(places, subject, options, goes_on).run();
}

}  // namespace cinnabar::crash::directory

namespace cinnabar::crash {

Result<void> restore_directory(const std::string& image_folder, std::string_view replay,
                               const std::string& destination) {
    return directory::caught<void>(
        [&] { return directory::restore(image_folder, replay, destination); });
}

}  // namespace cinnabar::crash
