#include "crashkit/directory/search/fixes.hpp"

#include <algorithm>
#include <set>

#include "crashkit/directory/model/call_text.hpp"
#include "crashkit/directory/search/execution.hpp"
#include "crashkit/trace/paths.hpp"

namespace cinnabar::crash::directory {

namespace {

constexpr size_t kSyncsTogetherMax = 4;

// The calls that make one version of a file or directory, as if a rename had published them.
class Replacements {
  public:
    // All paths with a name like this one are replaced.
    Replacements(const Recording& recording, const std::string& path) : recording_(recording) {
        const SimilarNames names(recording.calls);
        const std::string pattern = names.pattern_of_path(path);
        const auto replaced_above = [&](std::string below) {
            while (!below.empty() && names.pattern_of_path(below) != pattern)
                below = parent_of(below);
            return below;
        };
        uint32_t change = 0;
        for (uint32_t number = 0; number < recording.calls.size(); ++number) {
            const Call& call = recording.calls[number];
            std::string own = replaced_above(call.path);
            if (own.empty()) own = replaced_above(call.source);
            if (call.action == Call::Action::print) publish_all();
            for (; change < recording.changes.size() && recording.changes[change].call == number;
                 ++change)
                if (!own.empty()) open_[own].push_back(change);
            if (call.action == Call::Action::sync && own == call.path) publish(open_[own]);
        }
        publish_all();
        std::ranges::stable_sort(syncs_, {}, &Sync::time);
    }

    Timeline timeline(FileModel model) const {
        Timeline timeline(recording_, model, syncs_);
        for (const auto& [change, time] : published_) timeline.hide_until(change, time);
        return timeline;
    }

  private:
    void publish_all() {
        for (auto& [path, changes] : open_) publish(changes);
        open_.clear();
    }

    void publish(std::vector<uint32_t>& changes) {
        if (changes.empty()) return;
        const Change& last = recording_.changes[changes.back()];
        const Time time = time_of(last.call) + 1;
        syncs_.push_back({Sync::Kind::file, time, changes.back() + uint64_t{1}, last.node});
        for (const uint32_t change : std::exchange(changes, {})) published_[change] = time;
    }

    const Recording& recording_;
    std::map<std::string, std::vector<uint32_t>> open_;
    std::map<uint32_t, Time> published_;
    std::vector<Sync> syncs_;
};

struct Attempt {
    std::string text;
    std::optional<Explanation> left;  // the same failure, if it remains
};
using SearchAgain = std::function<Attempt(const Timeline&, const Explanation& target)>;

Attempt try_syncs(const Recording& recording, FileModel model, const Explanation& found,
                  const SearchAgain& search) {
    Explanation target = found;
    std::vector<Sync> syncs;
    std::set<Time> fixed;  // the times of the syncs
    std::string with = "with ";
    for (size_t count = 1;; ++count) {
        const SyncFix fix = fix_for(recording, target.finding.lost_store.value().sequence);
        with += (count == 1 ? "" : " and ") + fix.text;
        for (const Sync& sync : fix.syncs)
            if (fixed.insert(sync.time).second) syncs.push_back(sync);
        std::ranges::sort(syncs, {}, &Sync::time);
        auto [text, left] = search(Timeline(recording, model, syncs), target);
        const auto is_new = [&](const Sync& sync) { return !fixed.contains(sync.time); };
        if (!left || count == kSyncsTogetherMax || !left->finding.fix ||
            std::ranges::none_of(
                fix_for(recording, left->finding.lost_store.value().sequence).syncs, is_new))
            return {with + text, std::move(left)};
        target = *std::move(left);
    }
}

}  // namespace

std::string outcome_of_fix(Context& context, const Recording& recording, Recoveries& recoveries,
                           const Subject& subject, const Explanation& found,
                           std::chrono::milliseconds time) {
    const FileModel model = context.options.model;
    Options options = context.options.search;
    options.page_folder.clear();
    options.violations_max = 1;
    options.recovery_crashes_max = 0;
    const SearchAgain search_again = [&](const Timeline& timeline, const Explanation& target) {
        TimelineExecution again(context, timeline, recoveries, subject, options,
                                {.time_max = time, .target = &target});
        Search& search = again.search();
        context.progress = [&search] { return "with a fix, " + search.progress(); };
        search.run();
        if (search.found().empty()) {
            const Report report = search.report();
            const std::string& other = search.other_failure();
            return Attempt{explain::text_of_success(
                               report.not_tried_log10 == 0 && !report.stopped,
                               other.empty() ? "" : in_quotes(other.substr(0, other.find('\n')))),
                           {}};
        }
        const std::string& order = search.found()[0].violation.order;
        return Attempt{
            " the violation remains" + (order == found.violation.order ? "" : ": " + order),
            search.found()[0]};
    };
    const auto [text, left] =
        found.finding.fix ? try_syncs(recording, model, found, search_again) : Attempt{"", found};
    if (!left || left->finding.fix || left->replaced.empty()) return text;
    return (text.empty() ? "with " : text + "; with ") + in_quotes(left->replaced) +
           " written under a temporary name, synced and renamed, and its directory synced," +
           search_again(Replacements(recording, left->replaced).timeline(model), *left).text;
}

}  // namespace cinnabar::crash::directory
