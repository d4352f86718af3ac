#include "crashkit/directory/search/recovery_crashes.hpp"

#include <fcntl.h>

#include <algorithm>

#include "crashkit/directory/record/recorder.hpp"
#include "crashkit/trace/failures.hpp"
#include "crashkit/trace/paths.hpp"

namespace cinnabar::crash::directory {

namespace {

constexpr uint64_t kImagesInRecoveryMax = 32;  // at each crash point
constexpr int kRecoveriesInBudget = 4;         // No recovery gets more of the time.

// The subject as a recovery sees it after one crash of the workload.
class AfterCrash final : public Subject {
  public:
    AfterCrash(const Context& context, Subject& subject, std::string_view printed)
        : context_(context), subject_(subject), printed_(printed) {}

    int work(std::string_view, int) override {
        confine_recovery(context_, 0);
        return subject_.repair(image_path(context_.places, 0), printed_,
                               ::open("/dev/null", O_WRONLY | O_CLOEXEC));
    }
    int recover(const std::string& image, std::string_view, int output) override {
        return subject_.recover(image, printed_, output);
    }
    bool recovery_reads_output() const override { return false; }
    Verdict judge(Ending ending, const std::string& said, std::string_view) override {
        return subject_.judge(std::move(ending), said, printed_);
    }
    OutputLine meaning_of(std::string_view) const override { return {}; }
    void complete(std::string_view, Report&) const override {}
    std::string replay_text(const std::string& token, size_t index) const override {
        return subject_.replay_text(token, index);
    }

  private:
    const Context& context_;
    Subject& subject_;
    const std::string_view printed_;
};

// It runs where the later recoveries run, so the paths that it stores stay valid. Throws
// NotModelled.
Recording record_recovery(Context& context, const Recording& of_workload,
                          const DirectoryState& state, AfterCrash& subject) {
    Recording recording(of_workload.store.sector_bytes());
    recording.root = image_path(context.places, 0);
    DirectoryImage(of_workload, recording.root).install(state);
    context.progress = [] { return "recording a recovery"; };
    CallRecorder recorder(recording, context.options);
    const Ending ending =
        context.tracer.run({.body = [&](int output) { return subject.work("", output); },
                            .watched = recording.root,
                            .filter = Filter(Traced::workload),
                            .time_max = context.options.search.recovery_time_max,
                            .goes_on = context.goes_on,
                            .follows_power_failure = true},
                           recorder);
    if (ending.kind == Ending::Kind::stopped) throw Stopped();
    recorder.finish();
    return recording;
}

// A command that leaves files or records of its own may fail on its own result, and a crash is then
// not to blame.
void require_repeatable(Context& context, const Recording& of_workload, Subject& subject,
                        bool may_refuse) {
    AfterCrash at_the_end(context, subject, of_workload.output);
    const Recording recording =
        record_recovery(context, of_workload, final_state_of(of_workload), at_the_end);
    if (recording.changes.empty()) return;
    const std::string what = Recoveries(context, recording, at_the_end, 1, may_refuse)
                                 .judge(final_state_of(recording), "")
                                 .what;
    if (!what.empty())
        throw NotModelled(
            "even without a crash, it fails when it runs a second time on the same directory: " +
            in_quotes(what.substr(0, what.find('\n'))));
}

Examined crash_one(Context& context, const Timeline& timeline, const RepairedImage& image,
                   Subject& subject, const Examined& examined) {
    const Recording& of_workload = timeline.recording();
    const Time time = timeline.crash_points()[image.point];
    AfterCrash after_crash(context, subject, timeline.output_before(time));
    const Recording recording = record_recovery(context, of_workload, image.state, after_crash);
    if (recording.changes.empty()) return {};
    Options options = context.options.search;
    if (!context.options.completes_rounds)
        options.images_per_crash_point_max =
            std::min(options.images_per_crash_point_max, kImagesInRecoveryMax);
    options.recovery_crashes_max = 0;
    Violation crash = crash_at(timeline, image.point);
    crash.since = "the calls below are those of the recovery";
    const auto annotate = [&](Violation& violation) { place_in_recovery(crash, violation); };
    return examine(context, {.recording = recording,
                             .subject = after_crash,
                             .options = options,
                             .scope = {.certain_points = 0,
                                       .time_max = examined.time_max / 2 / kRecoveriesInBudget +
                                                   std::chrono::milliseconds(1),
                                       .images_min = kSecondImagesMin,
                                       .circumstance = "during recovery"},
                             .may_refuse = examined.refusals > 0,
                             .stage = "during recovery, ",
                             .annotate = annotate,
                             .is_saved_with_violations = true});
}

}  // namespace

void crash_recoveries(Context& context, const Recording& recording, Subject& subject,
                      Examined& examined) {
    using Clock = std::chrono::steady_clock;
    if (examined.repaired.empty()) return;
    const Clock::time_point begin = Clock::now();
    const Timeline timeline(recording, context.options.model);
    Report& report = examined.report;
    uint64_t searched = 0, unfinished = 0;
    try {
        require_repeatable(context, recording, subject, examined.refusals > 0);
        const Clock::time_point first = Clock::now();
        for (const RepairedImage& image : examined.repaired) {
            Examined one = crash_one(context, timeline, image, subject, examined);
            Report& inside = one.report;
            ++searched;
            unfinished += one.has_completed_rounds ? 0 : 1;
            report.recoveries_crashed += inside.crash_points > 0 ? 1 : 0;
            report.recoveries += inside.recoveries + 1;
            count_crashed_recovery(inside, report);
            report.stopped = inside.stopped;
            const bool is_late = !context.options.completes_rounds &&
                                 std::chrono::duration_cast<std::chrono::milliseconds>(
                                     Clock::now() - first) > examined.time_max / 2;
            if (!context.violations.empty() || is_late || report.stopped ||
                report.recoveries_crashed == context.options.search.recovery_crashes_max)
                break;
        }
    } catch (const NotModelled& reason) {
        context.remark(std::string("the recovery is not itself crashed: ") + reason.what());
    } catch (const Stopped&) {
        report.stopped = true;
    }
    report.rounds +=
        text_of_stage("crashed recoveries", searched, examined.repaired_count, unfinished);
    report.recovery_seconds = std::chrono::duration<double>(Clock::now() - begin).count();
}

}  // namespace cinnabar::crash::directory
