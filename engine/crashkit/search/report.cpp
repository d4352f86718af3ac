// The report of a run as text and as JSON.
#include <cmath>
#include <cstdio>

#include "base/json.hpp"
#include "cinnabar/crash.hpp"
#include "crashkit/explain/text.hpp"
#include "crashkit/explain/violation.hpp"

namespace cinnabar::crash {

namespace {

using explain::count_text;

std::string number(double value, const char* format) {
    char text[64];
    std::snprintf(text, sizeof text, format, value);
    return text;
}

// 10 to the power of it, less what was added so that there is a logarithm.
std::string power_text(double log10, double added) {
    if (log10 > 6) return "10^" + number(log10, "%.1f");
    return number(std::round(std::pow(10, log10)) - added, "%.0f");
}

std::string inside_text(const Report& report) {
    return count_text(report.recovery_crash_points, "crash point") + " in " +
           explain::recoveries_text(report.recoveries_crashed) + ", " +
           count_text(report.recovery_images, "image") +
           "; not tried: " + power_text(report.recovery_not_tried_log10, 1);
}

}  // namespace

std::string Report::text() const {
    std::string out;
    for (const Violation& violation : violations) out += explain::text_of(violation);
    for (const Violation& violation : accepted) out += "accepted: " + violation.cause + "\n";
    for (const std::string& entry : unmatched)
        out += "accepted, but not found among the images tried: " + printable(entry) + "\n";
    for (const Remark& remark : remarks)
        out += "remark: " + remark.rule + (remark.where.empty() ? "" : ": " + remark.where) +
               (remark.times > 1 ? ", " + count_text(remark.times, "time") : "") + "\n";
    if (operations > 0) out += count_text(operations, "operation") + ", ";
    out += count_text(crash_points, "crash point") + ", " + count_text(images_distinct, "image") +
           " of " + power_text(states_log10, static_cast<double>(crash_points)) +
           " possible; not tried: " + power_text(not_tried_log10, 1) + "\n";
    if (places > 0)
        out += "crash points were tried at " + std::to_string(places_tried) + " of " +
               count_text(places, "distinct place") + " in the code\n";
    if (recoveries_crashed > 0) out += "during recovery: " + inside_text(*this) + "\n";
    if (violations.empty() && !rounds.empty()) out += rounds + "\n";
    out += violations.empty() ? std::string(accepted.empty() ? "no violation" : "no new violation")
                              : count_text(violations.size(), "violation");
    if (!workload_end.empty()) out += (violations.empty() ? ", but " : ", and ") + workload_end;
    return out + (stopped ? "; stopped, there may be more\n" : "\n");
}

std::string Report::json() const {
    JsonObject out;
    out.add("schema", uint64_t{1})
        .add("region_bytes", region_bytes)
        .add("operations", operations)
        .add("crash_points", crash_points)
        .add("images_distinct", images_distinct)
        .add("images_repeated", images_repeated)
        .add("recoveries", recoveries)
        .add("recoveries_crashed", recoveries_crashed)
        .add("recovery_crash_points", recovery_crash_points)
        .add("recovery_images", recovery_images)
        .add("recovery_not_tried_log10", recovery_not_tried_log10)
        .add("recovery_seconds", recovery_seconds)
        .add("states_represented_log10", states_log10)
        .add("not_tried_log10", not_tried_log10)
        .add("seconds", seconds)
        .add("images_per_s", images_per_s)
        .raw("stopped", stopped ? "true" : "false")
        .add("workload_end", workload_end)
        .add("rounds", rounds)
        .add("failing_runs", failing_runs)
        .add("places", places)
        .add("places_tried", places_tried);
    const auto json_of = [](const Violation& one) { return explain::json_of(one).text(); };
    out.raw("violations", json_array(violations, json_of));
    out.raw("accepted", json_array(accepted, json_of));
    out.raw("unmatched", json_array(unmatched, json_string));
    out.raw("remarks", json_array(remarks, [](const Remark& one) {
                return JsonObject()
                    .add("rule", one.rule)
                    .add("where", one.where)
                    .add("times", one.times)
                    .text();
            }));
    return out.text() + "\n";
}

}  // namespace cinnabar::crash
