#include "crashkit/directory/search/examination.hpp"

#include "crashkit/directory/failures.hpp"
#include "crashkit/directory/paths.hpp"
#include "crashkit/directory/search/fixes.hpp"
#include "crashkit/explain/page.hpp"
#include "crashkit/explain/violation.hpp"

namespace cinnabar::crash::directory {

namespace {

void try_fixes(Context& context, const Examination& examination, const Search& search,
               Recoveries& recoveries, std::vector<Violation>& violations) {
    uint64_t tried = 0;
    try {
        for (size_t index = 0; index < violations.size(); ++index)
            if (const Explanation& found = search.found()[index];
                found.has_fix && tried++ < examination.options.fixes_max)
                violations[index].fix =
                    try_fix(context, examination.recording, recoveries, examination.subject, found,
                            search.time_for_a_fix());
    } catch (const Stopped&) {
    } catch (const Failed& failure) {
        context.remark(std::string("a fix was not tried: ") + failure.what());
    }
}

void write_files(const Examination& examination, const Search& search,
                 std::vector<Violation>& violations) {
    const std::string &images = examination.options.image_folder,
                      &pages = examination.options.page_folder;
    const auto saved = caught<void>([&] {
        if (!images.empty() && !violations.empty() && examination.annotate)
            save(examination.recording, joined(images, kSecondRecordingFile));
    });
    for (size_t index = 0; index < violations.size(); ++index) {
        const Explanation& found = search.found()[index];
        Violation& violation = violations[index];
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
    Search search(timeline, recoveries, examination.subject, examination.options, examination.scope,
                  checksum_of(recording, model));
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
    if (is_complete) try_fixes(context, examination, search, recoveries, report.violations);
    report.recoveries = recoveries.count();
    write_files(examination, search, report.violations);
    examined.time_max = search.time_max();
    examined.repaired = search.repaired_images();
    examined.repaired_count = search.repaired_count();
    examined.has_completed_rounds = search.has_completed_rounds();
    examined.refusals = recoveries.refusals();
    examined.has_opened_an_image = recoveries.has_opened_an_image();
    return examined;
}

}  // namespace cinnabar::crash::directory
