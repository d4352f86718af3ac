#include "commit/describe.hpp"

namespace cinnabar::commit {

namespace {

std::string edges_text(const char* title, const Edges& edges) {
    std::string out;
    for (const Edge& edge : edges)
        out += (out.empty() ? std::string(", ") + title + " " : " ") + text_of(edge.node) + ":" +
               edge.calls.text();
    return out;
}

std::string list_of(const ReportList& reports) {
    std::string out;
    for (const Report& report : reports) out += (out.empty() ? "" : "; ") + describe(report);
    return "[" + out + "]";
}

std::string because(const Cause& cause) {
    return cause ? " (" + text_of(cause) + ")" : "";
}

std::string coordinated_by(const NodeLife& coordinator) {
    return coordinator ? ", coordinator " + text_of(coordinator) : ", no coordinator";
}

std::string text(const Prepare& m) {
    return "prepare" + coordinated_by(m.coordinator);
}
std::string text(const Voted& m) {
    return "voted " + list_of(m.reports);
}
std::string text(const Commit& m) {
    return "commit " + list_of(m.reports);
}
std::string text(const Ended& m) {
    return std::string(name_of(m.outcome)) + because(m.cause) +
           (m.wants_applied ? ", wants applied" : "");
}
std::string text(const Applied&) {
    return "applied";
}
std::string text(const Acknowledged& m) {
    return m.is_mismatch ? "acknowledged, heuristic mismatch" : "acknowledged";
}
std::string text(const Inquiry& m) {
    return "inquiry" + coordinated_by(m.coordinator);
}
std::string text(const Unanswered& m) {
    return std::string(name_of(m.answer));
}

std::string owed_to(const Debts& owed) {
    std::string out;
    for (const Debt& debt : owed) out += (out.empty() ? ", owed to " : " ") + text_of(debt.node);
    return out;
}

std::string text(const Decide& m) {
    return "decide" + coordinated_by(m.coordinator) + owed_to(m.owed);
}

std::string text(const HandedOver& m) {
    return "handed over to " + text_of(m.owner) + coordinated_by(m.coordinator);
}

std::string text(const Prepared& r) {
    std::string services;
    for (const ServiceId service : r.services) services += " " + std::to_string(service.value);
    return "prepared " + describe(r.report) + coordinated_by(r.coordinator) + ", services" +
           services;
}

std::string text(const Decided& r) {
    return std::string(name_of(r.outcome)) + owed_to(r.owed);
}

std::string text(const Forgotten&) {
    return "forgotten";
}

std::string text(const WrittenOff& r) {
    return "written off " + text_of(r.tid.birth);
}

std::string text(const Withdrawn&) {
    return "vote withdrawn";
}

std::string text(const Resolved& r) {
    return std::string(name_of(r.outcome)) + (r.voter ? " by an operator" : " in error") +
           coordinated_by(r.coordinator);
}

}  // namespace

std::string describe(const Report& report) {
    return text_of(report.node) + " " + std::string(name_of(report.vote)) + because(report.cause) +
           (report.released ? ", released" : "") + (report.told ? ", to be told" : "") +
           (report.only_locks && report.vote == Vote::volatile_state ? ", only locks" : "") +
           (report.has_lock_free_readers ? ", lock-free readers" : "") +
           edges_text("heard", report.heard) + edges_text("made", report.made);
}

std::string describe(const CallTag& call) {
    return "call " + std::to_string(call.number) + " from " + text_of(call.caller) + " to " +
           text_of(call.callee) + coordinated_by(call.coordinator);
}

std::string describe(const ReplyTag& reply) {
    if (reply.settled) return "nothing left behind";
    return list_of(reply.reports) + because(reply.doom) +
           (reply.needs_relay ? ", needs a relay" : "");
}

std::string describe(const Message& message) {
    return std::visit([](const auto& one) { return text(one); }, message);
}

std::string describe(const Record& record) {
    return std::visit([](const auto& one) { return text(one); }, record);
}

}  // namespace cinnabar::commit
