#include "harness/page.hpp"

#include "base/check.hpp"

namespace cinnabar::bench {

namespace {

constexpr char kPageStart[] =
#include "page.inc"
    ;
constexpr std::string_view kDataPlaceholder = "{{data}}";

}  // namespace

Result<void> check_html_support() {
    if (kPageStart[0] != '\0') return {};
    return fail(Errc::invalid_argument,
                "--html: this build has no Chart.js; install libjs-chart.js and build again");
}

std::string html_page(const Json& data, std::string_view script) {
    std::string safe;  // No "<" in a path may end the script element.
    for (const char c : data.dump(-1, ' ', false, Json::error_handler_t::replace))
        safe += c == '<' ? std::string_view("\\u003c") : std::string_view(&c, 1);
    std::string page = kPageStart;
    const size_t at = page.find(kDataPlaceholder);
    CNB_CHECK(at != std::string::npos);
    return page.replace(at, kDataPlaceholder.size(), safe)
        .append(script)
        .append("</script>\n</body>\n</html>\n");
}

}  // namespace cinnabar::bench
