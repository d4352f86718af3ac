#include "crashkit/search/findings.hpp"

#include <unistd.h>

#include <algorithm>
#include <cmath>
#include <utility>

#include "crashkit/explain/image_file.hpp"
#include "crashkit/explain/page.hpp"
#include "crashkit/explain/violation.hpp"
#include "crashkit/search/thrown_by.hpp"

namespace cinnabar::crash {

namespace {

bool have_one_cause(const Explanation& one, const Explanation& other, Grouping grouping) {
    const Violation &first = one.violation, &second = other.violation;
    if (explain::is_same_cause(one.cause(), other.cause())) return true;
    if (grouping == Grouping::by_order && one.finding.lost_store &&
        one.finding.order.words.pattern == other.finding.order.words.pattern)
        return true;
    // If no lost store is to blame, nothing tells two hangs apart.
    const auto is_bare_hang = [](const Explanation& found) {
        return found.violation.kind == ViolationKind::hung && found.violation.crash_point != 0 &&
               found.violation.recovery_crash_point == 0 && !found.finding.lost_store;
    };
    if (is_bare_hang(one) && is_bare_hang(other)) return true;
    if (!first.replay.empty() && first.replay == second.replay) return true;
    return one.blamed_call && one.blamed_call == other.blamed_call &&
           is_same_failure({first.kind, first.what}, second);
}

}  // namespace

// An oracle may quote the whole digest.
Verdict ask_oracle(const Oracle& check, std::string_view digest, const History& history) {
    constexpr size_t kWordsMax = size_t{64} << 10;
    std::string what;
    const auto thrown = thrown_by([&] { what = check(digest, history); });
    if (thrown) what = *thrown;
    if (what.size() > kWordsMax)
        what = what.substr(0, kWordsMax - 64) + "... (" + size_text(what.size()) + " in all)";
    if (thrown) return {ViolationKind::oracle_threw, "the oracle threw: " + what};
    return {ViolationKind::wrong, what};
}

bool is_same_failure(const Verdict& verdict, const Violation& violation) {
    return verdict.kind == violation.kind &&
           explain::differ_in_data_alone(verdict.what, violation.what);
}

void Explanation::set_order(explain::Order order) {
    violation.order = order.words.text;
    finding.order = std::move(order);
}

void Explanation::count_image_at(uint64_t point) {
    ++violation.images;
    if (failing_points.insert(point).second) ++violation.crash_points;
}

size_t merge(std::vector<Explanation>& all, Explanation one, Grouping grouping) {
    const auto same = std::ranges::find_if(
        all, [&](const Explanation& known) { return have_one_cause(known, one, grouping); });
    if (same == all.end()) {
        all.push_back(std::move(one));
        return all.size() - 1;
    }
    if (one.violation.crash_point < same->violation.crash_point) std::swap(one, *same);
    same->violation.images += one.violation.images;
    same->violation.crash_points += one.violation.crash_points;
    same->failing_points.merge(one.failing_points);
    return static_cast<size_t>(same - all.begin());
}

Violation write_files(const Explanation& found, size_t index, const Options& options,
                      const char* ending, const std::string& replay) {
    Violation violation = found.violation;
    const auto new_path = [&](const std::string& folder, const char* suffix) {
        std::string path = folder + "/violation-" + std::to_string(index + 1) + suffix;
        ::unlink(path.c_str());  // The target of a link must not be overwritten.
        return path;
    };
    if (found.write_image && !options.image_folder.empty()) {
        const std::string path = new_path(options.image_folder, ending);
        explain::note_file(found.write_image(path), path, &Violation::image_file, violation);
    }
    if (found.trace && !options.page_folder.empty()) {
        Violation shown = violation;
        shown.replay = replay;
        const std::string path = new_path(options.page_folder, ".html");
        const std::string page = explain::page_of(shown, found.finding, *found.trace);
        explain::note_file(explain::write_file(path, std::as_bytes(std::span(page))), path,
                           &Violation::page_file, violation);
    }
    return violation;
}

void count_crashed_recovery(const Report& inside, Report& report) {
    report.recovery_crash_points += inside.crash_points;
    report.recovery_images += inside.images_distinct;
    // Both are logarithms of one more than a count, which may not fit into a double.
    const double least = std::min(report.recovery_not_tried_log10, inside.not_tried_log10);
    const double most = std::max(report.recovery_not_tried_log10, inside.not_tried_log10);
    report.recovery_not_tried_log10 =
        most + std::log10(1 + (std::pow(10, least - most) - std::pow(10, -most)));
}

void place_in_recovery(const Violation& crash, Violation& violation) {
    violation.recovery_crash_point = std::exchange(violation.crash_point, crash.crash_point);
    violation.where = crash.where + ", then during recovery: " + violation.where;
    violation.operations = crash.operations;
    violation.since = crash.since;
}

}  // namespace cinnabar::crash
