// The report of a run as JUnit XML.
#include "crashkit/explain/text.hpp"
#include "crashkit/explain/violation.hpp"

namespace cinnabar::crash {

namespace {

std::string xml_text(std::string_view text) {
    return markup_text(text, "&#10;");
}

std::string name_of_case(const Violation& violation) {
    return violation.cause.empty() ? violation.what.substr(0, violation.what.find('\n'))
                                   : violation.cause;
}

std::string test_case(const std::string& name, const std::string& body) {
    return R"(  <testcase classname="cinnabar.crash" name=")" + xml_text(name) + "\">" + body +
           "</testcase>\n";
}

std::string outcome(const std::string& tag, const std::string& message, const std::string& text) {
    return "<" + tag + " message=\"" + xml_text(message) + "\">" + xml_text(text) + "</" + tag +
           ">";
}

}  // namespace

std::string Report::junit() const {
    const std::string error =
        workload_end.empty() && stopped && clean() ? "the run was stopped" : workload_end;
    std::string cases =
        test_case("the run", (error.empty() ? "" : outcome("error", error, "")) + "<system-out>" +
                                 xml_text(text()) + "</system-out>");
    for (const Violation& one : violations)
        cases += test_case(name_of_case(one), outcome("failure", one.what, explain::text_of(one)));
    for (const Violation& one : accepted)
        cases += test_case(one.cause, outcome("skipped", "accepted", one.what));
    for (const std::string& entry : unmatched)
        cases += test_case(entry, outcome("skipped", "accepted, but not found", ""));
    const size_t skipped = accepted.size() + unmatched.size();
    return "<?xml version=\"1.0\" encoding=\"UTF-8\"?>\n<testsuite name=\"cinnabar crash\" "
           "tests=\"" +
           std::to_string(1 + violations.size() + skipped) + "\" failures=\"" +
           std::to_string(violations.size()) + "\" errors=\"" + (error.empty() ? "0" : "1") +
           "\" skipped=\"" + std::to_string(skipped) + "\">\n" + cases + "</testsuite>\n";
}

}  // namespace cinnabar::crash
