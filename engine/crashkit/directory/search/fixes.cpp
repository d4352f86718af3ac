#include "crashkit/directory/search/fixes.hpp"

#include <algorithm>
#include <set>

#include "crashkit/directory/model/call_text.hpp"
#include "crashkit/directory/paths.hpp"
#include "crashkit/directory/search/search.hpp"

namespace cinnabar::crash::directory {

namespace {

constexpr size_t kSyncsTogetherMax = 4;

std::string text_of_success(const Search& search) {
    const Report report = search.report();
    const std::string among =
        report.not_tried_log10 == 0 && !report.stopped ? "" : " among the images tried";
    const std::string& other = search.other_failure();
    if (other.empty()) return " no violation is found" + among;
    return (among.empty() ? " this violation is gone" : " this violation is not found" + among) +
           ", but another is found: " + in_quotes(other.substr(0, other.find('\n')));
}

}  // namespace

std::string try_fix(Context& context, const Recording& recording, Recoveries& recoveries,
                    const Subject& subject, const Explanation& found,
                    std::chrono::milliseconds time) {
    Options options = context.options.search;
    options.page_folder.clear();
    options.violations_max = 1;
    options.recovery_crashes_max = 0;
    Explanation target = found;
    std::vector<Sync> syncs;
    std::set<Time> fixed;  // the times of the syncs
    std::string with = "with ";
    for (size_t count = 1;; ++count) {
        const SyncFix fix = fix_for(recording, target.blamed_change.value());
        with += (count == 1 ? "" : " and ") + fix.text;
        for (const Sync& sync : fix.syncs)
            if (fixed.insert(sync.time).second) syncs.push_back(sync);
        std::ranges::sort(syncs, {}, &Sync::time);
        const Timeline timeline(recording, context.options.model, syncs);
        Search search(timeline, recoveries, subject, options, {.time_max = time, .target = &target},
                      0);
        context.progress = [&search] { return "with a fix, " + search.progress(); };
        search.run();
        if (search.found().empty()) return with + text_of_success(search);
        const Explanation& left = search.found()[0];
        const auto is_new = [&](const Sync& sync) { return !fixed.contains(sync.time); };
        if (count == kSyncsTogetherMax || !left.has_fix ||
            std::ranges::none_of(fix_for(recording, left.blamed_change.value()).syncs, is_new))
            return with + " the violation remains" +
                   (left.violation.order == found.violation.order ? ""
                                                                  : ": " + left.violation.order);
        target = left;
    }
}

}  // namespace cinnabar::crash::directory
