// A figure has changed if the two medians are further apart than the noise of both sides together.
//
// A test of significance on the rounds would be too eager: they share a process, files and a moment
// in time, so they agree better than two runs do. The noise of a side is therefore the whole
// distance between its quartiles, and more if it has few rounds. If it has several runs, it is at
// least twice the distance from their median to the run that is nearest to the other side.
// A figure has stayed the same only if the noise is too small to hide a change above the threshold.
// Distances are logarithms of ratios, so that swapping the sides only swaps better and worse.
#include "compare/compare.hpp"

#include <algorithm>
#include <cmath>

namespace cinnabar::bench {

namespace {

constexpr size_t kSamplesMin = 3;     // Fewer rounds or runs say nothing about the noise.
constexpr double kSteadyRounds = 12;  // The quartiles of fewer rounds are often close by chance.

struct Estimate {
    double median = 0;
    std::optional<double> noise_below, noise_above;
};

Estimate estimate_of(const Figure& figure) {
    std::vector<double> medians, spreads;
    for (const auto& [value, rounds] : figure.runs) {
        medians.push_back(value.median);
        if (rounds >= kSamplesMin)
            spreads.push_back(std::log(value.q3 / value.q1) *
                              std::max(kSteadyRounds / static_cast<double>(rounds), 1.0));
    }
    Estimate estimate = {quartiles(medians).median, {}, {}};
    const auto [least, most] = std::ranges::minmax(medians);
    // The median of several runs is steadier than that of one.
    const double within = quartiles(spreads).median / std::sqrt(medians.size());
    if (spreads.empty() && medians.size() < kSamplesMin) return estimate;
    estimate.noise_below = std::max(within, 2 * std::log(estimate.median / least));
    estimate.noise_above = std::max(within, 2 * std::log(most / estimate.median));
    return estimate;
}

struct Change {
    std::string row;
    const Figure* figure;
    double before, after;
    std::optional<double> noise_percent;
    std::string verdict;  // It is worse, better, same, noisy or unknown.

    double percent() const { return 100 * (after / before - 1); }
};

Change change_of(const std::string& row, const Figure& before, const Figure& after,
                 double threshold_percent) {
    const Estimate from = estimate_of(before), to = estimate_of(after);
    Change change = {row, &after, from.median, to.median, {}, "unknown"};
    if (!from.noise_below || !from.noise_above || !to.noise_below || !to.noise_above) return change;
    // Both limits are compared with the change as it is printed.
    const double hidden_fall = -100 * std::expm1(-(*from.noise_below + *to.noise_above));
    const double hidden_rise = 100 * std::expm1(*from.noise_above + *to.noise_below);
    change.noise_percent = to.median < from.median ? hidden_fall : hidden_rise;
    if (std::abs(change.percent()) > std::max(*change.noise_percent, threshold_percent)) {
        change.verdict = (to.median > from.median) == after.is_higher_better ? "better" : "worse";
    } else {
        change.noise_percent = std::max(hidden_fall, hidden_rise);
        change.verdict = *change.noise_percent > threshold_percent ? "noisy" : "same";
    }
    return change;
}

struct Comparison {
    std::vector<Change> changes;
    std::vector<std::string> failed, missing, added;  // These are names of rows.

    size_t count(std::string_view verdict) const {
        return static_cast<size_t>(std::ranges::count(changes, verdict, &Change::verdict));
    }
    size_t unjudged() const { return count("noisy") + count("unknown"); }
};

Comparison pair_rows(const Results& before, const Results& after, const CompareOptions& options) {
    const auto is_wanted = [&](const ResultRow& row) {
        return options.only.empty() || std::ranges::any_of(options.only, [&](const auto& part) {
                   return row.name.find(part) != std::string::npos;
               });
    };
    std::map<std::string, const ResultRow*> unpaired;
    for (const ResultRow& row : before.rows)
        if (is_wanted(row) && !row.figures.empty()) unpaired[row.name] = &row;
    Comparison all;
    for (const ResultRow& row : after.rows) {
        if (!is_wanted(row) || (row.figures.empty() && !row.has_failed)) continue;
        const auto old = unpaired.extract(row.name);
        if (row.has_failed || old.empty()) {
            (row.has_failed ? all.failed : all.added).push_back(row.name);
            continue;
        }
        for (const Figure& figure : old.mapped()->figures) {
            const auto same = std::ranges::find(row.figures, figure.key, &Figure::key);
            if (same != row.figures.end())
                all.changes.push_back(
                    change_of(row.name, figure, *same, options.threshold_percent));
        }
    }
    for (const ResultRow& row : before.rows)
        if (unpaired.contains(row.name)) all.missing.push_back(row.name);
    return all;
}

std::string value_text(double value, Unit unit) {
    switch (unit) {
        case Unit::per_s: return factor_text(value) + "/s";
        case Unit::gb_per_s: return factor_text(value) + " GB/s";
        case Unit::ns: return duration_text(value);
        case Unit::us: return duration_text(value * 1e3);
        case Unit::ms: return duration_text(value * 1e6);
        case Unit::ratio: break;
    }
    return factor_text(value);
}

std::string percent_text(std::optional<double> percent, bool has_sign = false) {
    if (!percent) return "-";
    if (*percent >= 9999.5) return ">9999%";
    return formatted(has_sign ? "%+.*f%%" : "%.*f%%", std::abs(*percent) < 9.95 ? 1 : 0, *percent);
}

// A name that is too long for its column has a line of its own.
std::string changes_text(const Comparison& all, std::string_view verdict, const char* heading) {
    constexpr int kNameColumns = 42;
    constexpr const char* kLine = "%-*s %10s %10s %7s %7s\n";
    if (all.count(verdict) == 0) return "";
    std::string text =
        "\n" + formatted(kLine, kNameColumns, heading, "old", "new", "change", "noise");
    for (const Change& change : all.changes) {
        if (change.verdict != verdict) continue;
        std::string name = "  " + change.row + ": " + change.figure->name;
        if (name.size() > kNameColumns) text += std::exchange(name, "") + "\n";
        text += formatted(kLine, kNameColumns, name.c_str(),
                          value_text(change.before, change.figure->unit).c_str(),
                          value_text(change.after, change.figure->unit).c_str(),
                          percent_text(change.percent(), true).c_str(),
                          percent_text(change.noise_percent).c_str());
    }
    return text;
}

std::string names_text(const std::vector<std::string>& names, const char* heading, size_t most) {
    if (names.empty()) return "";
    std::string text = std::string("\n") + heading + "\n";
    for (size_t i = 0; i < std::min(names.size(), most); ++i) text += "  " + names[i] + "\n";
    if (names.size() <= most) return text;
    return text + formatted("  and %zu more, which --verbose lists\n", names.size() - most);
}

std::string condition_in(const Results& results, const std::string& name) {
    const auto found = results.conditions.find(name);
    return found == results.conditions.end() ? "not known" : found->second;
}

std::string side_text(const Results& results) {
    const auto is_modelled = [&](const char* name) {
        return results.conditions.contains(name) && results.conditions.at(name) != "0";
    };
    return results.source + ", " + counted(results.runs, "run") + " of " + results.benchmark +
           " on " + condition_in(results, "file system") +
           (condition_in(results, "emulated") == "true" ? ", EMULATED persistent memory" : "") +
           (is_modelled("modelled ns of a fence") || is_modelled("modelled ns of a line")
                ? ", MODELLED latency\n"
                : "\n");
}

std::string summary_text(const Comparison& all, const CompareOptions& options, bool has_one_run) {
    std::string text = "\nOf " + counted(all.changes.size(), "figure") +
                       formatted(": %zu worse, %zu better, %zu within %g%%, %zu not judged.\n",
                                 all.count("worse"), all.count("better"), all.count("same"),
                                 options.threshold_percent, all.unjudged());
    if (all.count("noisy") != 0)
        text += "In " + counted(all.count("noisy"), "figure") +
                formatted(", the noise could hide a change of more than %g%%.\n",
                          options.threshold_percent);
    if (all.count("unknown") != 0)
        text += "For " + counted(all.count("unknown"), "figure") +
                ", the noise is not known. That takes three rounds or three runs.\n";
    if (has_one_run && all.count("worse") + all.count("better") != 0)
        text += "Runs differ more than their rounds. To be sure, append several to each file.\n";
    return text;
}

std::string comparison_failure(const Comparison& all) {
    if (!all.failed.empty()) return "the row '" + all.failed[0] + "' has failed in the new results";
    if (const size_t worse = all.count("worse"); worse != 0)
        return counted(worse, "figure") + (worse == 1 ? " is" : " are") + " worse";
    if (!all.missing.empty())
        return "the new results lack the row '" + all.missing[0] + "'; --only leaves rows out";
    if (all.count("unknown") == all.changes.size())
        return "no figure could be judged; measure at least three rounds";
    if (all.unjudged() == all.changes.size())
        return "no figure could be judged, because the noise exceeds the threshold; measure longer "
               "or on a quieter machine, or raise --threshold";
    return "";
}

Json comparison_json(const Comparison& all) {
    Json json = {{"schema", 1},
                 {"changes", Json::array()},
                 {"failed_rows", all.failed},
                 {"missing_rows", all.missing},
                 {"added_rows", all.added},
                 {"passed", comparison_failure(all).empty()}};
    for (const Change& change : all.changes)
        json["changes"].push_back(
            {{"row", change.row},
             {"figure", change.figure->key},
             {"old", change.before},
             {"new", change.after},
             {"change_percent", change.percent()},
             {"noise_percent", change.noise_percent ? Json(*change.noise_percent) : Json()},
             {"verdict", change.verdict}});
    return json;
}

std::string nothing_in_common(const Comparison& all, const CompareOptions& options) {
    if (!all.missing.empty() && !all.added.empty())
        return "the old results have rows such as '" + all.missing[0] + "', and the new ones '" +
               all.added[0] + "'; run the benchmark with the same options";
    return options.only.empty() ? "one side has measured none of this kind"
                                : "--only matches no row of both; --verbose without it lists them";
}

}  // namespace

Result<Report> compare_results(const Results& before, const Results& after,
                               const CompareOptions& options) {
    if (before.benchmark != after.benchmark)
        return fail(Errc::invalid_argument, before.source + " is from " + before.benchmark +
                                                ", and " + after.source + " from " +
                                                after.benchmark + "; compare results of one");
    const Comparison all = pair_rows(before, after, options);
    if (all.changes.empty() && all.failed.empty())
        return fail(Errc::invalid_argument,
                    "there is no figure to compare: " + nothing_in_common(all, options));
    Json json = comparison_json(all);
    json.update({{"benchmark", after.benchmark},
                 {"threshold_percent", options.threshold_percent},
                 {"old", {{"runs", before.runs}, {"conditions", before.conditions}}},
                 {"new", {{"runs", after.runs}, {"conditions", after.conditions}}}});
    std::string text = "old: " + side_text(before) + "new: " + side_text(after);
    for (const auto& [name, value] : after.conditions)
        if (const std::string old = condition_in(before, name); old != value)
            text.append("differs: ")
                .append(name)
                .append(formatted(" was %s, and is %s\n", old.c_str(), value.c_str()));
    text += changes_text(all, "worse", "WORSE") + changes_text(all, "better", "Better");
    if (options.is_verbose) text += changes_text(all, "same", "No change");
    text += changes_text(all, "noisy", "NOT JUDGED: too noisy") +
            changes_text(all, "unknown", "NOT JUDGED: too few rounds");
    const size_t most = options.is_verbose ? SIZE_MAX : 5;
    text += names_text(all.failed, "FAILED in the new results", most) +
            names_text(all.missing, "MISSING in the new results", most) +
            names_text(all.added, "Only in the new results", most) +
            summary_text(all, options, std::min(before.runs, after.runs) == 1);
    return Report{json, wrapped(text), options.fails_if_worse ? comparison_failure(all) : ""};
}

}  // namespace cinnabar::bench
