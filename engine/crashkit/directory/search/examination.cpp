#include "crashkit/directory/search/examination.hpp"

#include <filesystem>

#include "crashkit/explain/violation.hpp"
#include "crashkit/trace/failures.hpp"
#include "crashkit/trace/paths.hpp"

namespace cinnabar::crash::directory {

namespace {

// Returns false if the violation has a new cause.
bool count_if_known(std::vector<Violation>& known, const Violation& violation) {
    const auto same = std::ranges::find(known, violation.cause, &Violation::cause);
    if (same == known.end()) return false;
    same->images += violation.images;
    same->crash_points += violation.crash_points;
    if (size_of(violation) > size_of(*same)) same->bounded_cause = violation.bounded_cause;
    return true;
}

void add_violations(Context& context, const Examination& examination,
                    std::vector<Explanation>& all) {
    const std::string& images = examination.options.image_folder;
    std::optional<Result<void>> saved;
    for (Explanation& found : all) {
        if (!examination.scope.circumstance.empty() &&
            count_if_known(context.violations, found.violation))
            continue;
        if (examination.annotate) examination.annotate(found.violation);
        if (examination.is_saved_with_violations && !found.violation.replay.empty() &&
            !images.empty() && !saved) {
            size_t number = 2;
            while (std::filesystem::exists(recording_path(images, number))) ++number;
            saved =
                caught_any([&] { save(examination.recording, recording_path(images, number)); });
        }
        if (saved && !*saved) explain::note(saved->error().message, found.violation);
        const size_t index = context.violations.size();
        context.violations.push_back(
            write_files(found, index, examination.options, ".dir",
                        examination.subject.replay_text(found.violation.replay, index)));
    }
}

void add_accepted(Context& context, const Examination& examination, const Violation& violation) {
    if (count_if_known(context.accepted, violation)) return;
    context.accepted.emplace_back(violation).replay.clear();
    if (examination.annotate) examination.annotate(context.accepted.back());
}

}  // namespace

void add_finding(Context& context, const Examination& examination, Explanation found) {
    if (context.accepted_causes.accepts(found.violation))
        return add_accepted(context, examination, found.violation);
    std::vector<Explanation> all{std::move(found)};
    add_violations(context, examination, all);
}

std::string recording_path(const std::string& image_folder, size_t number) {
    return joined(image_folder, "cinnabar-recording") +
           (number == 1 ? "" : "." + std::to_string(number));
}

std::string text_of_stage(const char* name, uint64_t searched, uint64_t all, uint64_t unfinished) {
    return std::string("; ") + name + ": " + std::to_string(searched) + " of " +
           std::to_string(all) +
           (unfinished == 0
                ? ""
                : ", " + std::to_string(unfinished) + " of them with unfinished rounds");
}

Examined examine(Context& context, const Examination& examination) {
    const Recording& recording = examination.recording;
    Recoveries recoveries(context, recording, examination.subject, examination.jobs,
                          examination.may_refuse);
    const Timeline timeline(recording, context.options.model);
    TimelineExecution execution(context, timeline, recoveries, examination.subject,
                                examination.options, examination.scope);
    Search& search = execution.search();
    context.progress = [&] { return examination.stage + search.progress(); };
    Examined examined;
    // Returns false if the step was cut short.
    const auto complete = [&](void (Search::*step)(), const std::string& remark) {
        try {
            (search.*step)();
            return true;
        } catch (const Stopped&) {
        } catch (const Error& failure) {
            if (search.found().empty()) throw;
            context.remark(remark + failure.message);
        }
        return false;
    };
    examined.is_interrupted = !complete(&Search::run, "");
    Report& report = examined.report = execution.report();
    report.stopped = report.stopped || examined.is_interrupted;
    if (!examined.is_interrupted) complete(&Search::try_fixes, "a fix was not tried: ");
    report.recoveries = recoveries.count();
    reconcile_orders(recording, search.found());
    add_violations(context, examination, search.found());
    for (const Explanation& one : execution.accepted())
        add_accepted(context, examination, one.violation);
    examined.time_max = search.time().time_max();
    examined.repaired = execution.repaired_images();
    examined.restart_images = std::move(execution.restart_images());
    examined.repaired_count = execution.repaired_count();
    examined.has_completed_rounds = execution.has_completed_rounds();
    examined.refusals = recoveries.refusals();
    examined.has_opened_an_image = recoveries.has_opened_an_image();
    return examined;
}

}  // namespace cinnabar::crash::directory
