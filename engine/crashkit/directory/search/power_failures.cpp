#include "crashkit/directory/search/power_failures.hpp"

#include <algorithm>

#include "crashkit/directory/search/endings.hpp"
#include "crashkit/explain/violation.hpp"
#include "crashkit/trace/paths.hpp"

namespace cinnabar::crash::directory {

namespace {

class PowerFailures {
  public:
    explicit PowerFailures(Reruns& reruns)
        : reruns_(reruns),
          context_(reruns.context()),
          first_(reruns.first().recording),
          timeline_(first_, context_.options.model),
          checksum_(checksum_of(first_, context_.options.model)) {}

    void run() {
        const RestartImages& candidates = reruns_.examined().restart_images;
        const std::vector<RestartImage> images = candidates.in_order();
        const auto runs =
            std::min<uint64_t>(images.size(), context_.options.failing_calls.runs_max);
        reruns_.require_second_run();
        reruns_.unless_stopped(
            [&] { may_refuse_ = Recoveries(context_, first_, reruns_.subject(), 1).may_refuse(); });
        while (restarts_ < runs && reruns_.goes_on()) restart_from(images[restarts_], runs);
        Report& report = reruns_.examined().report;
        report.rounds += text_of_stage("restarts after a power failure", restarts_,
                                       candidates.count(), unfinished_) +
                         (runs < candidates.count() ? " (see --fail-runs)" : "");
        if (reruns_.is_interrupted() || restarts_ < runs) report.stopped = true;
    }

  private:
    void restart_from(const RestartImage& image, uint64_t runs) {
        CrashPoint point(timeline_, timeline_.crash_points()[image.point]);
        point.select(image.selection);
        const WorkloadRun run =
            reruns_.record_restart(point.state(), timeline_.output_before(point.time()));
        if (reruns_.is_interrupted()) return;
        const Restart& restart = run.restart.value();
        const Violation crash = crash_at(timeline_, image.point);
        const std::string token = token_of(point, image.point, checksum_);
        const std::string failure =
            "a power failure at " + crash.where + " that lost " + text_of_loss(first_, image);
        Examination examination = reruns_.examination_of(run, restart.call, runs);
        examination.scope.circumstance = "after a power failure";
        examination.may_refuse = may_refuse_;
        examination.stage = "restart " + std::to_string(++restarts_) + ", ";
        examination.annotate = [&](Violation& violation) {
            violation.where += " in a restart, after " + failure;
            violation.operations += crash.operations;
            if (violation.lost.empty() && violation.survived.empty() &&
                explain::is_reduced(violation))
                violation.order =
                    "no ordering helps: every image fails; does the restart build on what the "
                    "power failure has left, such as a torn tail?";
            violation.since =
                "the calls below are those of the restart, which began with the "
                "image of --replay " +
                in_quotes(token);
        };
        unfinished_ += reruns_.search(examination) ? 0 : 1;
        std::vector<Violation> all = faults_of_restart(restart);
        if (const auto failed = reruns_.failure_of_restart(run)) all.push_back(*failed);
        if (all.empty()) return reruns_.remark_on_restart(run, "a power failure", failure);
        examination.is_saved_with_violations = false;
        examination.annotate = [&](Violation& violation) {
            violation.where += ", after " + failure;
            violation.operations = crash.operations;
        };
        // The image of these violations is the one that the restart began with.
        for (Violation& violation : all) {
            violation.replay = token;
            reruns_.add_ending(examination, {.violation = std::move(violation),
                                             .write_image = image_writer(first_, point.state())});
        }
    }

    Reruns& reruns_;
    Context& context_;
    const Recording& first_;
    const Timeline timeline_;
    const uint32_t checksum_;
    bool may_refuse_ = false;
    uint64_t restarts_ = 0;
    uint64_t unfinished_ = 0;
};

}  // namespace

void restart_after_power_failures(Reruns& reruns) {
    PowerFailures(reruns).run();
}

}  // namespace cinnabar::crash::directory
