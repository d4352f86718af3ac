// The report on one screen: the media, two tables, the findings, and whatever went wrong.
#include <algorithm>
#include <functional>
#include <ostream>
#include <sstream>

#include "force/caveats.hpp"
#include "force/findings.hpp"
#include "force/text.hpp"

namespace cinnabar::bench {

namespace {

constexpr size_t kScreenColumns = 100;
constexpr int kEngineColumns = 21;

// Breaks each line of `text` at spaces so that it fits the screen. A longer word stays whole.
void print_wrapped(const std::string& text, std::ostream& out) {
    std::istringstream lines(text);
    for (std::string line; std::getline(lines, line);) {
        while (line.size() > kScreenColumns) {
            size_t space = line.rfind(' ', kScreenColumns);
            if (space == std::string::npos || space < 2) space = line.find(' ', kScreenColumns);
            if (space == std::string::npos) break;
            out << line.substr(0, space) << "\n";
            line.replace(0, space + 1, "  ");
        }
        out << line << "\n";
    }
}

// Returns the measured cells that differ from `around` only in `axis`, in ascending order. Of more
// than `most`, it keeps `around` and the last, then the values in `preferred`.
std::vector<Cell> cells_along(const ForceBenchReport& report, const Cell& around,
                              uint32_t Cell::*axis, size_t most,
                              const std::vector<uint32_t>& preferred) {
    std::vector<Cell> cells;
    for (const Row& row : report.rows) {
        Cell cell = around;
        cell.*axis = row.cell.*axis;
        if (cell == row.cell && std::ranges::count(cells, cell) == 0) cells.push_back(cell);
    }
    std::ranges::sort(cells, {}, axis);
    if (cells.size() <= most) return cells;
    const Cell last = cells.back();
    std::ranges::stable_sort(cells, {}, [&](const Cell& cell) {
        if (cell == around || cell == last) return 0;
        return std::ranges::count(preferred, cell.*axis) != 0 ? 1 : 2;
    });
    cells.resize(most);
    std::ranges::sort(cells, {}, axis);
    return cells;
}

// Prints one engine's line of a table, unless the engine has no row in any of the cells.
void print_engine(const ForceBenchReport& report, const EngineInfo& engine,
                  const std::vector<Cell>& cells, int width,
                  const std::function<std::string(const Row&)>& value_of, std::ostream& out) {
    std::string line = formatted("%-*s", kEngineColumns, engine.name);
    bool measured = false;
    for (const Cell& cell : cells) {
        const Row* row = report.find(engine.name, cell);
        measured = measured || row != nullptr;
        std::string value = "-";
        if (row != nullptr) {
            value = row->error ? "failed" : value_of(*row) + (row->verified ? "" : "!");
        }
        line += formatted(" %*s", width - 1, value.c_str());
    }
    if (measured) out << line << "\n";
}

void print_costs(const ForceBenchReport& report, const Cell& headline, std::ostream& out) {
    constexpr int kWidth = 15;
    const auto cells = cells_along(report, headline, &Cell::record_bytes, 5, {0, 64, 1024, 4096});
    const bool ratios = floor_is_meaningful(report.environment);
    out << "\nTime per record" << (ratios ? " (times the floor)" : "") << ": "
        << group_text(headline) << "\n"
        << formatted("%-*s", kEngineColumns, "");
    for (const Cell& cell : cells) {
        out << formatted("%*s", kWidth, size_text(cell.record_bytes).c_str());
    }
    out << "\n";
    for (const EngineInfo& engine : engines()) {
        const auto time_of = [&](const Row& row) {
            const bool with_ratio =
                ratios && !engine.on_disk && row.engine != "floor" && row.ratio_to_floor;
            return duration_text(row.record_ns_mean) +
                   (with_ratio ? " (" + factor_text(row.ratio_to_floor->median) + ")" : "");
        };
        print_engine(report, engine, cells, kWidth, time_of, out);
    }
}

// Shows the engines that ran with the most threads: those on the disk, or else the others.
void print_rates(const ForceBenchReport& report, const Cell& headline, std::ostream& out) {
    constexpr int kWidth = 11;
    const auto cells = cells_along(report, headline, &Cell::threads, 7, {2, 4, 8, 16, 32});
    if (cells.size() < 2) return;
    const bool on_disk = std::ranges::any_of(report.rows, [&](const Row& row) {
        return row.cell == cells.back() && engine_named(row.engine).on_disk;
    });
    out << "\nRecords per second of all threads" << (on_disk ? " on the disk" : "") << ": "
        << size_text(headline.record_bytes) << "\n"
        << formatted("%-*s", kEngineColumns, "threads");
    for (const Cell& cell : cells) out << formatted("%*u", kWidth, cell.threads);
    out << "\n";
    const auto rate_of = [](const Row& row) { return formatted("%.0f", row.records_per_s); };
    for (const EngineInfo& engine : engines()) {
        if (engine.on_disk != on_disk || report.find(engine.name, cells.back()) == nullptr)
            continue;
        print_engine(report, engine, cells, kWidth, rate_of, out);
    }
}

}  // namespace

void print_summary(const ForceBenchReport& report, std::ostream& out) {
    for (const std::string& label : medium_labels(report)) print_wrapped(label, out);
    if (!report.rows.empty()) {
        print_costs(report, headline_cell(report), out);
        print_rates(report, headline_cell(report), out);
    }
    out << "\n";
    for (const std::string& sentence : findings(report)) print_wrapped(sentence, out);
    out << "\nThe floor is a bare copy and a fence. --help describes the engines; --verbose shows "
           "all results.\n";
    print_wrapped(caveats(report), out);
}

}  // namespace cinnabar::bench
