#include "crashkit/directory/run.hpp"

#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <cstring>
#include <filesystem>

#include "crashkit/directory/search/endings.hpp"
#include "crashkit/directory/search/recovery_crashes.hpp"
#include "crashkit/directory/search/reruns.hpp"
#include "crashkit/explain/explain.hpp"
#include "crashkit/explain/violation.hpp"
#include "crashkit/search/reply_remarks.hpp"
#include "crashkit/search/tracing_remarks.hpp"
#include "crashkit/trace/failures.hpp"
#include "crashkit/trace/paths.hpp"

namespace cinnabar::crash::directory {

namespace {

WorkloadRun load_workload(const Context& context) {
    const std::string path = recording_path(context.options.search.image_folder, 1);
    Recording recording = load(path);
    if (recording.root != context.places.directory ||
        recording.store.sector_bytes() != context.options.sector_bytes)
        throw_error(Errc::invalid_argument, in_quotes(path) + " was recorded in " +
                                                in_quotes(recording.root) + " with sectors of " +
                                                std::to_string(recording.store.sector_bytes()) +
                                                " bytes; give the same directory and sector size");
    return {std::move(recording)};
}

// A clean result means little if the recovery had nothing to look at or to compare with.
void remark_on_a_clean_search(Context& context, const Recording& recording,
                              const Examined& examined) {
    if (examined.refusals == examined.report.recoveries && !examined.report.stopped)
        throw_error(Errc::invalid_argument,
                    "the recovery command refused every image with exit code 2, so nothing "
                    "was checked; run it on the directory to see why");
    if (examined.refusals > 0)
        context.remark("the recovery command refused " +
                       explain::count_text(examined.refusals, "image") +
                       " with exit code 2, which is accepted before the first output");
    if (!examined.has_opened_an_image)
        context.remark(
            "the recovery never opened a file of its image: does it use the path that it is "
            "given?");
    if (recording.may_hide_early_reply) context.remark(kHiddenReplyRemark);
    const auto is_print = [](const Call& call) { return call.action == Call::Action::print; };
    const auto first = std::ranges::find_if(recording.calls, is_print);
    if (first == recording.calls.end())
        context.remark(
            "the workload acknowledged nothing, so no image was checked against an "
            "acknowledgement");
    else if (recording.calls.end() - first > 1 &&
             std::all_of(first, recording.calls.end(), is_print))
        context.remark(
            "all output of the workload came after its last file call: "
            "is its output buffered? (fflush; python3 -u; stdbuf -oL)");
}

Report test_recording(Context& context, const WorkloadRun& run, Subject& subject) {
    const DirectoryOptions& options = context.options;
    const Recording& recording = run.recording;
    if (const std::string& folder = options.search.image_folder;
        !folder.empty() && !options.uses_recording)
        if (const auto saved = caught_any([&] { save(recording, recording_path(folder, 1)); });
            !saved)
            context.remark("nothing can be replayed: " + saved.error().message);
    const Examination examination{.recording = recording,
                                  .subject = subject,
                                  .options = options.search,
                                  .scope = {.time_max = options.search_time_max,
                                            .checks_recovery = true,
                                            .keeps_restart_images = options.failing_calls.restarts},
                                  .jobs = options.jobs};
    Examined examined = examine(context, examination);
    Report& report = examined.report;
    const auto goes_on = [&] { return context.violations.empty() && !report.stopped; };
    if (context.violations.empty() && report.recoveries > 0)
        remark_on_a_clean_search(context, recording, examined);
    if (!context.violations.empty() && recording.has_output_dated_back)
        context.remark(kDatedBackRemark);
    if (!context.violations.empty() && !std::ranges::all_of(recording.syncs, [](const Sync& sync) {
            return sync.too_late.empty();
        }))
        context.remark(
            "a sync began before the program had collected the completion of a direct write of "
            "Linux AIO, so it does not cover that write");
    for (const std::string& death : recording.unnoticed_faults)
        add_finding(context, examination, {fault_of_workload(death)});
    for (const Death& death : run.ending.deaths)
        if (recording.workload_end.empty() && !death.is_fault())
            context.remark("the workload has ended well, but a process of it died: " +
                           death.text());
    if (goes_on()) crash_recoveries(context, recording, subject, examined);
    if (reruns_workload(options) && goes_on() && recording.workload_end.empty())
        rerun_workload(context, run, subject, examined);
    else if (options.failing_calls.any())
        context.remark("no call was made to fail, because the run without failures is not clean");
    else if (options.failing_calls.restarts)
        context.remark("the workload was not restarted, because its first run is not clean");
    if (std::ranges::any_of(context.violations, [](const Violation& one) {
            return !one.bounded_cause.empty() && one.source.empty();
        }))
        context.remark(text_of(Limit::source_lines));
    report.operations = recording.operations.size();
    // After a violation, the searches may have ended before an accepted one.
    if (goes_on()) report.unmatched = context.accepted_causes.unmatched_by(context.accepted);
    report.violations = std::exchange(context.violations, {});
    report.accepted = std::move(context.accepted);
    return std::move(report);
}

Report test_workload(Context& context, Subject& subject) {
    const WorkloadRun run =
        context.options.uses_recording
            ? load_workload(context)
            : record_workload(context, subject, context.options.workload_time_max);
    const Recording& recording = run.recording;
    if (recording.asks_for_io_uring)
        context.remark(
            "io_uring_setup was made to fail with ENOSYS, so the program's use of io_uring is not "
            "tested");
    context.remark_on_limits_of(recording);
    const bool may_have_failed_of_tracing = run.has_stray_signal && !recording.workload_end.empty();
    if (may_have_failed_of_tracing) context.remark(kInterruptedWaitRemark);
    Report report;
    report.stopped = run.ending.kind == Ending::Kind::stopped;
    if (!report.stopped && !recording.changes.empty())
        report = test_recording(context, run, subject);
    report.workload_end = recording.workload_end;
    subject.complete(recording.output, report);
    if (recording.changes.empty() && report.clean() && !report.stopped)
        throw_error(
            Errc::not_found,
            (report.workload_end.empty() ? "the workload" : report.workload_end + ", and") +
                " changed nothing in " + in_quotes(recording.root) +
                (recording.asks_for_io_uring
                     ? "; it asked for io_uring, which fails here with ENOSYS"
                     : "") +
                (recording.limits.contains(Limit::other_root)
                     ? "; a chroot or another mount namespace is not supported"
                     : "") +
                (may_have_failed_of_tracing ? std::string("; ") + kInterruptedWaitRemark : ""));
    return report;
}

// A token names its recording and the model by one checksum.
std::pair<Recording, FileModel> recording_of(const std::string& image_folder,
                                             const explain::Replay& replay) {
    for (size_t number = 1;; ++number) {
        const std::string path = recording_path(image_folder, number);
        if (number > 1 && !std::filesystem::exists(path)) break;
        Recording recording = load(path);
        for (const FileModel model : {FileModel::posix, FileModel::ext4})
            if (replay.workload == checksum_of(recording, model))
                return {std::move(recording), model};
    }
    throw_error(
        Errc::invalid_argument,
        "the replay token is from another run than the last one in " + in_quotes(image_folder));
}

Result<void> restore(const std::string& image_folder, std::string_view token,
                     const std::string& destination) {
    const auto replay = explain::parse_replay(token);
    if (!replay) return fail(replay.error());
    const auto [recording, model] = recording_of(image_folder, *replay);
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

Report run_here(Context& context, Subject& subject) {
    Report report;
    try {
        report = test_workload(context, subject);
    } catch (const NotModelled& reason) {
        report.violations = std::move(context.violations);
        Violation& misuse = report.violations.emplace_back();
        misuse.kind = ViolationKind::misuse;
        misuse.what = reason.what();
    }
    const std::vector<Remark> on_accepted = context.accepted_causes.remarks_on(report);
    report.remarks.insert(report.remarks.begin(), on_accepted.begin(), on_accepted.end());
    report.remarks.insert(report.remarks.end(), context.remarks.begin(), context.remarks.end());
    return report;
}

}  // namespace cinnabar::crash::directory

namespace cinnabar::crash {

Result<void> restore_directory(const std::string& image_folder, std::string_view replay,
                               const std::string& destination) {
    return caught_any(
        [&] { return value_of(directory::restore(image_folder, replay, destination)); });
}

}  // namespace cinnabar::crash
