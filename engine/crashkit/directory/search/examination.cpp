#include "crashkit/directory/search/examination.hpp"

#include <filesystem>

#include "crashkit/directory/failures.hpp"
#include "crashkit/directory/paths.hpp"
#include "crashkit/directory/search/fixes.hpp"
#include "crashkit/explain/page.hpp"
#include "crashkit/explain/violation.hpp"

namespace cinnabar::crash::directory {

namespace {

void try_fixes(Context& context, const Examination& examination, std::chrono::milliseconds time,
               Recoveries& recoveries, std::vector<Explanation>& all) {
    uint64_t tried = 0;
    try {
        for (Explanation& found : all)
            if (found.blamed_change && tried++ < examination.options.fixes_max)
                found.violation.fix = try_fix(context, examination.recording, recoveries,
                                              examination.subject, found, time);
    } catch (const Stopped&) {
    } catch (const Failed& failure) {
        context.remark(std::string("a fix was not tried: ") + failure.what());
    }
}

// Returns false if the violation has a new cause.
bool count_if_known(std::vector<Violation>& known, const Violation& violation) {
    const auto same = std::ranges::find(known, violation.cause, &Violation::cause);
    if (same == known.end()) return false;
    same->images += violation.images;
    same->crash_points += violation.crash_points;
    return true;
}

void add_violations(Context& context, const Examination& examination,
                    const std::vector<Explanation>& all) {
    const std::string &images = examination.options.image_folder,
                      &pages = examination.options.page_folder;
    const auto saved = caught<void>([&] {
        if (images.empty() || all.empty() || !examination.annotate) return;
        size_t number = 2;
        while (std::filesystem::exists(recording_path(images, number))) ++number;
        save(examination.recording, recording_path(images, number));
    });
    for (const Explanation& found : all) {
        if (!examination.scope.circumstance.empty() &&
            count_if_known(context.violations, found.violation))
            continue;
        const size_t index = context.violations.size();
        Violation& violation = context.violations.emplace_back(found.violation);
        if (examination.annotate) examination.annotate(violation);
        const std::string name = "violation-" + std::to_string(index + 1);
        if (!saved) explain::note(saved.error().message, violation);
        if (!images.empty()) {
            const std::string path = joined(images, name + ".dir");
            explain::note_file(caught<void>([&] {
                                   DirectoryImage(examination.recording, path).install(found.state);
                               }),
                               path, &Violation::image_file, violation);
        }
        if (!found.page) continue;
        Violation shown = violation;
        shown.replay = examination.subject.replay_text(violation.replay, index);
        const std::string path = joined(pages, name + ".html");
        explain::note_file(explain::write_page(path, explain::page_of(shown, found.page->finding,
                                                                      found.page->trace)),
                           path, &Violation::page_file, violation);
    }
}

}  // namespace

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
    const FileModel model = context.options.model;
    Recoveries recoveries(context, recording, examination.subject, examination.jobs,
                          examination.may_refuse);
    const Timeline timeline(recording, model);
    Search search(context.options, timeline, recoveries, examination.subject, examination.options,
                  examination.scope, checksum_of(recording, model));
    context.progress = [&] { return examination.stage + search.progress(); };
    bool is_complete = false;
    Examined examined;
    try {
        search.run();
        is_complete = true;
    } catch (const Stopped&) {
    } catch (const Failed& failure) {
        if (search.found().empty()) throw;
        context.remark(failure.what());
    }
    Report& report = examined.report = search.report();
    report.stopped = report.stopped || !is_complete;
    examined.is_interrupted = !is_complete;
    std::vector<Explanation> found;
    for (const Explanation& one : search.found())
        if (!count_if_known(context.violations, one.violation)) found.push_back(one);
    if (is_complete) try_fixes(context, examination, search.time_for_a_fix(), recoveries, found);
    report.recoveries = recoveries.count();
    reconcile_orders(recording, found);
    add_violations(context, examination, found);
    for (const Explanation& one : search.accepted()) {
        if (count_if_known(context.accepted, one.violation)) continue;
        context.accepted.emplace_back(one.violation).replay.clear();
        if (examination.annotate) examination.annotate(context.accepted.back());
    }
    examined.time_max = search.time_max();
    examined.repaired = search.repaired_images();
    examined.repaired_count = search.repaired_count();
    examined.has_completed_rounds = search.has_completed_rounds();
    examined.refusals = recoveries.refusals();
    examined.has_opened_an_image = recoveries.has_opened_an_image();
    return examined;
}

}  // namespace cinnabar::crash::directory
