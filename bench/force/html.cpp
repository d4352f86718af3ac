#include "force/html.hpp"

#include <nlohmann/json.hpp>
#include <string_view>

#include "base/check.hpp"
#include "force/caveats.hpp"
#include "force/findings.hpp"

namespace cinnabar::bench {

namespace {

// page.html.in with Chart.js in it, or an empty string in a build without Chart.js.
constexpr char kPageTemplate[] =
#include "force_page.inc"
    ;
constexpr std::string_view kDataPlaceholder = "{{data}}";

// Returns JSON that is safe inside a script element: no "<" in a path can end the element.
std::string script_data(const nlohmann::json& data) {
    std::string safe;
    for (const char c : data.dump(-1, ' ', false, nlohmann::json::error_handler_t::replace)) {
        if (c == '<') {
            safe += "\\u003c";
        } else {
            safe += c;
        }
    }
    return safe;
}

}  // namespace

Result<void> check_html_support() {
    if (kPageTemplate[0] != '\0') return {};
    return fail(Errc::invalid_argument,
                "--html: this build has no Chart.js; install libjs-chart.js and build again");
}

std::string to_html(const ForceBenchReport& report) {
    const Cell cell = headline_cell(report);
    nlohmann::json data = to_json(report);
    data["labels"] = medium_labels(report);
    data["findings"] = findings(report);
    data["caveats"] = caveats(report);
    for (size_t i = 0; i < report.rows.size(); ++i) {
        if (report.rows[i].cell == cell) data["headline"] = data["results"][i];
    }
    for (const EngineInfo& engine : engines()) {
        data["engines"].push_back(
            {{"name", engine.name}, {"on_disk", engine.on_disk}, {"what", engine.what}});
    }
    std::string page = kPageTemplate;
    const size_t at = page.find(kDataPlaceholder);
    CNB_CHECK(at != std::string::npos);
    return page.replace(at, kDataPlaceholder.size(), script_data(data));
}

}  // namespace cinnabar::bench
