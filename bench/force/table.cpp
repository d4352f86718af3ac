// The report as text: a summary on one screen, and the details that --verbose prints.
#include <algorithm>

#include "force/findings.hpp"
#include "force/text.hpp"

namespace cinnabar::bench {

namespace {

constexpr int kEngineColumns = 24;  // The name of an engine is followed by at least two spaces.

using Lines = std::vector<std::vector<std::string>>;

// Returns the measured cells that differ from `around` only in `axis`, in ascending order. Of more
// than `most`, it keeps `around` and the last, then the values in `preferred`.
std::vector<Cell> cells_along(const ForceBenchReport& report, const Cell& around,
                              uint32_t Cell::*axis, size_t most = SIZE_MAX,
                              const std::vector<uint32_t>& preferred = {}) {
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

// Adds an engine's line to a table, unless the engine has no row in any of the cells.
void add_engine(const ForceBenchReport& report, const EngineInfo& engine,
                std::span<const Cell> cells, const std::function<std::string(const Row&)>& value_of,
                Lines& lines) {
    std::vector<std::string> line = {engine.name};
    for (const Cell& cell : cells) {
        const Row* row = report.find(engine.name, cell);
        line.push_back(row == nullptr ? "-"
                       : row->error   ? "failed"
                                      : value_of(*row) + (row->verified ? "" : "!"));
    }
    if (std::ranges::count(line, "-") != std::ssize(cells)) lines.push_back(std::move(line));
}

// One screen has no room for a baseline both with frames and without.
bool is_only_in_details(const ForceBenchReport& report, const EngineInfo& engine,
                        const Cell& cell) {
    const std::string_view name = engine.name;
    return name.ends_with("_frames") &&
           report.find(name.substr(0, name.rfind('_')), cell) != nullptr;
}

// The engines on the disk have a table of their own, since their names leave no room for ratios.
std::string times_by_size(const ForceBenchReport& report, std::span<const Cell> cells,
                          bool is_summary = false) {
    const bool has_ratios = report.environment.has_direct_stores();
    std::array<Lines, 2> tables = {Lines{{has_ratios ? "(times floor)" : ""}},
                                   Lines{{"on the disk"}}};
    for (Lines& lines : tables)
        for (const Cell& cell : cells) lines[0].push_back(size_text(cell.record_bytes));
    for (const EngineInfo& engine : engines()) {
        if (is_summary && is_only_in_details(report, engine, cells[0])) continue;
        const auto time_of = [&](const Row& row) {
            const bool has_ratio =
                has_ratios && !engine.on_disk && row.engine != "floor" && row.ratio_to_floor;
            return duration_text(row.record_ns_mean) +
                   (has_ratio ? " (" + factor_text(row.ratio_to_floor->median) + ")" : "");
        };
        add_engine(report, engine, cells, time_of, tables.at(engine.on_disk ? 1 : 0));
    }
    return "\nTime per record: " + group_text(cells[0]) + "\n" + aligned(tables[0]) +
           (tables[1].size() > 1 ? "\n" : "") + aligned(tables[1]);
}

// Shows the engines that ran with the most threads: those on the disk, or else the others.
std::string rates_by_threads(const ForceBenchReport& report, const Cell& headline) {
    const auto cells = cells_along(report, headline, &Cell::threads, 7, {2, 4, 8, 16, 32});
    if (cells.size() < 2) return "";
    const bool on_disk = std::ranges::any_of(report.rows, [&](const Row& row) {
        return row.cell == cells.back() && engine_named(row.engine).on_disk;
    });
    Lines lines = {{"threads"}};
    for (const Cell& cell : cells) lines[0].push_back(std::to_string(cell.threads));
    const auto rate_of = [](const Row& row) { return formatted("%.0f", row.records_per_s); };
    for (const EngineInfo& engine : engines())
        if (engine.on_disk == on_disk && report.find(engine.name, cells.back()) != nullptr &&
            !is_only_in_details(report, engine, cells.back()))
            add_engine(report, engine, cells, rate_of, lines);
    return std::string("\nRecords per second of all threads") + (on_disk ? " on the disk" : "") +
           ": " + size_text(headline.record_bytes) + "\n" + aligned(lines);
}

std::string details_of(const ForceBenchReport& report, const Cell& cell) {
    Json all = Json::array(), on_disk = Json::array();
    for (const Row& row : report.rows) {
        if (row.cell != cell) continue;
        all.push_back(to_json(row));
        all.back()["medium"] = (row.taken.emulated && report.environment.emulate == Emulate::no
                                    ? "NOT DURABLE"
                                    : std::string(name_of(row.taken.domain)) +
                                          (row.taken.emulated ? ", emulated" : "")) +
                               " on " + row.file_system;
        if (engine_named(row.engine).on_disk) on_disk.push_back(all.back());
    }
    const std::string size = size_text(cell.record_bytes);
    return "\n" +
           table(all, {{size.c_str(), "engine"},
                       {"record", "record_ns_mean", as_duration},
                       {"force p50", "force_ns_p50", as_duration},
                       {"p99", "force_ns_p99", as_duration},
                       {"p99.99", "force_ns_p9999", as_duration},
                       {"times the floor", "ratio_to_floor", as_spread},
                       {"fences", "fences_per_record"},
                       {"medium", "medium"}}) +
           (on_disk.empty() ? "" : "\n") +
           table(on_disk, {{"on the disk", "engine"},
                           {"records/s", "records_per_s"},
                           {"times fdatasync", "ratio_to_fdatasync"},
                           {"with frames", "ratio_to_fdatasync_frames"},
                           {"records/sync", "records_per_sync"},
                           {"bytes/force", "bytes_written_per_force"},
                           {"p99.9", "force_ns_p999", as_duration},
                           {"processor", "processor_ns_per_record", as_duration}});
}

std::string group_in_detail(const ForceBenchReport& report, Cell group) {
    constexpr size_t kSizesAcross = 4;
    const std::vector<Cell> cells = cells_along(report, group, &Cell::record_bytes);
    std::string text = "\n== " + group_text(group) + "\n";
    for (size_t i = 0; cells.size() > 1 && i < cells.size(); i += kSizesAcross)
        text += times_by_size(
            report, std::span(cells).subspan(i, std::min(kSizesAcross, cells.size() - i)));
    group.record_bytes = Cell{}.record_bytes;
    return text + details_of(report, std::ranges::count(cells, group) != 0 ? group : cells.front());
}

// Names the sizes at which cached stores are clearly cheaper here.
std::string advice_on_stores(const ForceBenchReport& report) {
    std::string sizes;
    for (const Row& row : report.rows) {
        const Row* usual = report.find("cinnabar", row.cell);
        if (row.engine == "cinnabar_cached" && same_group(row.cell, Cell{}) && usual != nullptr &&
            !usual->error && row.round_record_ns.size() >= 5 &&
            quartiles(row.round_record_ns / usual->round_record_ns).q3 < 0.97)
            sizes += (sizes.empty() ? "" : ", ") + size_text(row);
    }
    if (sizes.empty()) return "";
    return "Advice: at " + sizes +
           " forced records are cheaper here with cached stores (the option forced_cached).\n";
}

std::string method_of(const ForceBenchReport& report) {
    const Environment& e = report.environment;
    std::string text = formatted(
        "\nEach engine has %s. The clock (%s) has steps of %.2g ns, and adds %.0f ns to a timed "
        "force. Half of the floor's rounds are within %+.0f%% to %+.0f%%. The run took %.0f s.\n",
        cinnabar::size_text(e.medium.area_bytes).c_str(), e.clock.c_str(), e.timer_step_ns,
        e.timer_ns, 100 * (report.noise.q1 - 1), 100 * (report.noise.q3 - 1), e.seconds);
    text +=
        "The floor is the minimum that a force needs from the hardware: the same padded bytes, "
        "written with the fastest copy for that size, and one fence. It has no checksum and no "
        "recovery.\n"
        "Times are the medians of the rounds, for each record of one thread. Percentiles come from "
        "separate slices that time every force. They include the clock, and are rounded up by at "
        "most 1/32, so p50 may exceed the time per record. --json has all figures.\n";
    if (!e.has_direct_stores())
        text +=
            "NO FLOOR FOR DURABILITY HERE: on " + e.medium.file_system +
            " the floor stores to the page cache, while the other rows wait for a disk. Compare "
            "those with each other, or use --directory /dev/shm.\n";
    if (is_memory(e.medium.file_system))
        text += "msync has nothing to write in memory: its row shows only the system call.\n";
    return text;
}

}  // namespace

std::string engine_lines(const ForceBenchReport* report) {
    std::string lines;
    for (const EngineInfo& engine : engines())
        if (report == nullptr || std::ranges::count(report->rows, engine.name, &Row::engine) != 0)
            lines += formatted("  %-*s%s\n", kEngineColumns - 2, engine.name, engine.what);
    return lines;
}

std::string summary_of(const ForceBenchReport& report) {
    std::string text;
    for (const std::string& label : medium_labels(report)) text += label + "\n";
    if (const Cell cell = headline_cell(report); !report.rows.empty())
        text +=
            times_by_size(report, cells_along(report, cell, &Cell::record_bytes, 4, {0, 64, 4096}),
                          true) +
            rates_by_threads(report, cell);
    text += "\n";
    for (const std::string& sentence : findings(report)) text += sentence + "\n";
    return wrapped(text + "The floor is a bare copy and a fence. See also --help and --verbose.\n" +
                   caveats(report));
}

std::string details_of(const ForceBenchReport& report) {
    std::string text;
    for (const std::string& label : medium_labels(report)) text += label + "\n";
    std::vector<Cell> groups;
    for (const Row& row : report.rows)
        if (std::ranges::none_of(groups,
                                 [&](const Cell& group) { return same_group(group, row.cell); }))
            text += group_in_detail(report, groups.emplace_back(row.cell));
    return wrapped(text + method_of(report)) +
           wrapped(engine_lines(&report), kScreenColumns, kEngineColumns) +
           wrapped(advice_on_stores(report) + caveats(report));
}

}  // namespace cinnabar::bench
