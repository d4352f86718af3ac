#include "crashkit/directory/search/file_rows.hpp"

#include <algorithm>
#include <map>

#include "crashkit/directory/model/call_text.hpp"
#include "crashkit/trace/paths.hpp"

namespace cinnabar::crash::directory {

namespace {

constexpr size_t kRowsMax = 40;
constexpr size_t kCallsInRowMax = sim::kWordsPerLine;

using Rows = std::map<uint64_t, explain::FileRow>;

// A directory operation is drawn in the row of its directory.
NodeId row_of(const Recording& recording, const Change& change) {
    return change.kind == Change::Kind::naming ? recording.naming(change).names.back().first.first
                                               : change.node;
}

explain::FileRow* add_row(const Recording& recording, const Change& change, Rows& rows) {
    const NodeId node = row_of(recording, change);
    if (!rows.contains(node) && rows.size() == kRowsMax) return nullptr;
    const Call& call = recording.calls[change.call];
    explain::FileRow& row = rows[node];
    if (row.name.empty())
        row.name =
            change.kind != Change::Kind::naming
                ? call.path
                : directory_name(recording,
                                 parent_of(call.path.starts_with('/') ? call.source : call.path));
    return &row;
}

// The rows that cause the violation come first, then those with unsynced calls, then recent ones.
Rows choose_rows(const Recording& recording, const CrashPoint& point,
                 const explain::Finding& finding) {
    Rows rows;
    for (const bool is_lost : {true, false})
        for (const auto& [line, value] : is_lost ? finding.lost : finding.survived) {
            const Change& change = recording.changes[point.lines().at(line).units.back().sequence];
            if (explain::FileRow* row = add_row(recording, change, rows))
                row->blame = is_lost                                          ? "lost"
                             : row->blame.empty() || row->blame == "survived" ? "survived"
                                                                              : "torn";
        }
    const std::vector<bool> survives = point.survivors();
    std::map<NodeId, std::map<uint32_t, bool>> calls;
    for (size_t at = survives.size(); at-- > 0;) {
        const Change& change = recording.changes[point.pending()[at]];
        if (add_row(recording, change, rows) == nullptr) continue;
        bool& is_whole =
            calls[row_of(recording, change)].try_emplace(change.call, true).first->second;
        is_whole = is_whole && survives[at];
    }
    for (auto& [node, of_row] : calls) {
        while (of_row.size() > kCallsInRowMax) of_row.erase(of_row.begin());
        for (const auto& [call, is_whole] : of_row)
            rows[node].calls.push_back(
                {is_whole, text_of_call(recording, call) +
                               (is_whole ? ": survived" : ": lost, wholly or in part")});
    }
    for (auto change = recording.changes.rbegin(); change != recording.changes.rend(); ++change)
        if (time_of(change->call) < point.time()) add_row(recording, *change, rows);
    return rows;
}

// One name can belong to several files in turn. Each then gets the number of its first call.
void tell_apart(const Recording& recording, Rows& rows) {
    std::map<std::string, int> uses;
    for (const auto& [node, row] : rows) ++uses[row.name];
    for (auto& [node, row] : rows) {
        if (uses[row.name] == 1) continue;
        const auto first = std::ranges::find(recording.calls, node, &Call::node);
        row.name += recording.is_initial(static_cast<NodeId>(node))
                        ? " (old)"
                        : " (call " + std::to_string(first - recording.calls.begin() + 1) + ")";
    }
}

}  // namespace

void add_page(const Timeline& timeline, const CrashPoint& point, const Subject& subject,
              Explanation& explanation) {
    using Kind = sim::Trace::Kind;
    const Recording& recording = timeline.recording();
    explain::Finding& finding = explanation.finding;
    const auto trace = std::make_shared<sim::Trace>();
    finding.files = choose_rows(recording, point, finding);
    tell_apart(recording, finding.files);
    if (const auto& blamed = finding.lost_store ? finding.lost_store : finding.surviving_store)
        finding.blamed_event = blamed->call;
    std::map<NodeId, Time> dirty_until;
    size_t index = 0;
    for (size_t call = 0; time_of(call) < point.time(); ++call) {
        const Call::Action action = recording.calls[call].action;
        sim::Trace::Event& event = trace->events.emplace_back();
        if (action == Call::Action::print) {
            OutputLine line = subject.meaning_of(line_printed_by(recording, call));
            event = {line.kind, std::move(line.label), {}};
            continue;
        }
        event = {action == Call::Action::sync      ? Kind::sync
                 : action == Call::Action::failure ? Kind::failure
                                                   : Kind::store,
                 text_of_call(recording, call),
                 {}};
        for (; index < recording.changes.size() && recording.changes[index].call == call; ++index) {
            const NodeId row = row_of(recording, recording.changes[index]);
            if (!finding.files.contains(row)) continue;
            dirty_until[row] = std::max(dirty_until[row], timeline.durable_at(index));
            if (event.changes.empty()) event.changes.push_back({row, sim::LineState::dirty});
        }
        std::erase_if(dirty_until, [&](const auto& row) {
            if (row.second >= std::min(time_of(call + 1), point.time())) return false;
            event.changes.push_back({row.first, sim::LineState::durable});
            return true;
        });
    }
    finding.events = trace->events.size();
    explanation.trace = trace;
}

}  // namespace cinnabar::crash::directory
