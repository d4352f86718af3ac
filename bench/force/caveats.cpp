#include "force/caveats.hpp"

#include <algorithm>
#include <sstream>

#include "force/text.hpp"

namespace cinnabar::bench {

namespace {

// "64 B, 1 KiB: 2 threads, a force every record, warm segments", a line for each group.
void print_cells(const std::vector<Cell>& cells, std::ostream& out) {
    for (size_t i = 0; i < cells.size();) {
        const Cell& group = cells[i];
        out << "    ";
        for (const char* comma = ""; i < cells.size() && same_group(cells[i], group); ++i) {
            out << comma << size_text(cells[i].record_bytes);
            comma = ", ";
        }
        out << ": " << group_text(group) << "\n";
    }
}

// What was not measured, and why: once for all cells that one reason holds for.
void print_skipped(const ForceBenchReport& report, std::ostream& out) {
    std::vector<const Skipped*> told;
    for (const Skipped& s : report.skipped) {
        const auto same = [&](const Skipped* t) {
            return t->engine == s.engine && t->reason == s.reason;
        };
        if (std::any_of(told.begin(), told.end(), same)) continue;
        told.push_back(&s);
        std::vector<Cell> cells;
        for (const Skipped& other : report.skipped) {
            if (same(&other) && other.cell) cells.push_back(*other.cell);
        }
        out << "Skipped: " << (s.engine == "all" ? "every engine" : s.engine) << ": " << s.reason
            << (cells.empty() ? "\n" : ", at\n");
        print_cells(cells, out);
    }
}

void print_trouble(const ForceBenchReport& report, std::ostream& out) {
    for (const Row& row : report.rows) {
        if (row.verified) continue;
        out << (row.error ? "FAILED: " : "NOT VERIFIED: ") << row.engine << ", " << size_text(row)
            << ", " << group_text(row.cell) << ": "
            << (row.error ? row.error->message : row.verify_message) << "\n";
    }
    const char* rows = report.first_failed() == nullptr ? "row" : "row that was measured";
    if (report.all_verified()) {
        out << "Every engine was reopened after every " << rows << ", and its data was verified.\n";
    } else {
        out << "Rows marked ! failed verification.\n";
    }
}

}  // namespace

std::string caveats(const ForceBenchReport& report) {
    std::ostringstream out;
    print_skipped(report, out);
    print_trouble(report, out);
    return out.str();
}

}  // namespace cinnabar::bench
