// The report in detail, as tables: what --verbose prints.
#include <algorithm>
#include <ostream>
#include <span>
#include <utility>

#include "force/caveats.hpp"
#include "force/environment.hpp"
#include "force/force_bench.hpp"
#include "force/place.hpp"
#include "force/text.hpp"

namespace cinnabar::bench {

namespace {

std::string count(double per_record) {
    if (per_record == 0) return "0";
    return formatted(per_record < 0.1 ? "%.3f" : "%.2f", per_record);
}

std::vector<std::string> engines_in(const ForceBenchReport& report, const Cell& group) {
    std::vector<std::string> names;
    for (const EngineInfo& engine : engines()) {
        const auto is_there = [&](const Row& row) {
            return row.engine == engine.name && same_group(row.cell, group);
        };
        if (std::any_of(report.rows.begin(), report.rows.end(), is_there)) {
            names.emplace_back(engine.name);
        }
    }
    return names;
}

constexpr size_t kSizesAcross = 6;
constexpr int kNameWidth = 21;
constexpr int kColumn = 16;

std::string time_text(const Row* row) {
    if (row == nullptr) return "-";
    if (row->error) return "failed";
    const bool with_ratio = row->engine != "floor" && row->ratio_to_floor;
    return duration_text(row->record_ns_mean) +
           (with_ratio ? " (" + factor_text(row->ratio_to_floor->median) + ")" : "") +
           (row->verified ? "" : "!");
}

// Engines down, sizes across, as many sizes as a line holds.
void print_sizes(const ForceBenchReport& report, std::span<const Row* const> firsts,
                 std::ostream& out) {
    out << formatted("%-*s", kNameWidth, "");
    for (const Row* first : firsts) out << formatted("%*s", kColumn, size_text(*first).c_str());
    out << "\n";
    for (const std::string& name : engines_in(report, firsts.front()->cell)) {
        out << formatted("%-*s", kNameWidth, name.c_str());
        for (const Row* first : firsts) {
            const Row* row = report.find(name, first->cell);
            out << formatted("%*s", kColumn, time_text(row).c_str());
        }
        out << "\n";
    }
}

std::string percentile_text(const Histogram& h, double fraction) {
    const double beyond = (1 - fraction) * static_cast<double>(h.samples());
    return beyond < 0.999 ? "-" : duration_text(static_cast<double>(h.percentile(fraction)));
}

std::string fences_text(const Row& row) {
    if (row.taken.counts == Counts::none || row.work.records == 0) return "-";
    return count(static_cast<double>(row.work.fences) / static_cast<double>(row.work.records));
}

std::string medium_text(const Row& row, const Environment& e) {
    if (row.taken.emulated && e.emulate == Emulate::no) return "NOT DURABLE on " + row.file_system;
    return std::string(name_of(row.taken.domain)) + (row.taken.emulated ? ", emulated" : "") +
           " on " + row.file_system;
}

// One size: how long forces take, how far the rounds agree, and what medium each engine took.
void print_details(const ForceBenchReport& report, const Cell& cell, std::ostream& out) {
    const std::string size = size_text(cell.record_bytes);
    out << formatted("\n%-*s%10s%10s%9s%9s%8s%14s%8s  %s\n", kNameWidth, size.c_str(), "record",
                     "force p50", "p99", "p99.99", "floor x", "quartiles", "fences", "medium");
    for (const Row& row : report.rows) {
        if (row.cell != cell) continue;
        out << formatted("%-*s%10s", kNameWidth, row.engine.c_str(),
                         row.error ? "failed\n" : duration_text(row.record_ns_mean).c_str());
        if (row.error) continue;
        out << formatted("%10s%9s%9s", percentile_text(row.force_ns, 0.5).c_str(),
                         percentile_text(row.force_ns, 0.99).c_str(),
                         percentile_text(row.force_ns, 0.9999).c_str());
        const auto& ratio = row.ratio_to_floor;
        const std::string median = ratio ? factor_text(ratio->median) : "-";
        const std::string quartiles =
            ratio ? factor_text(ratio->q1) + " - " + factor_text(ratio->q3) : "-";
        out << formatted("%8s%14s%8s  %s\n", median.c_str(), quartiles.c_str(),
                         fences_text(row).c_str(), medium_text(row, report.environment).c_str());
    }
}

// Prints the rows of one cell that are on the disk, compared with the fdatasync baseline.
void print_disk_details(const ForceBenchReport& report, const Cell& cell, std::ostream& out) {
    bool has_heading = false;
    for (const Row& row : report.rows) {
        if (row.cell != cell || row.error || !engine_named(row.engine).on_disk) continue;
        if (!std::exchange(has_heading, true)) {
            out << formatted("\n%-*s%10s%18s%14s%13s%10s%11s\n", kNameWidth, "on the disk",
                             "records/s", "fdatasync time x", "records/sync", "bytes/force",
                             "p99.9", "processor");
        }
        const auto& ratio = row.ratio_to_fdatasync;
        const auto per_sync = row.records_per_sync();
        const auto bytes = row.bytes_written_per_force();
        const auto processor = row.processor_ns_per_record();
        out << formatted("%-*s%10.0f%18s%14s%13s%10s%11s\n", kNameWidth, row.engine.c_str(),
                         row.records_per_s, ratio ? factor_text(ratio->median).c_str() : "-",
                         per_sync ? factor_text(*per_sync).c_str() : "-",
                         bytes ? formatted("%.0f", *bytes).c_str() : "-",
                         percentile_text(row.force_ns, 0.999).c_str(),
                         processor ? duration_text(*processor).c_str() : "-");
    }
}

// The size whose details say most: 256 B if measured, the first otherwise.
const Cell& showpiece(std::span<const Row* const> firsts) {
    for (const Row* first : firsts) {
        if (first->cell.record_bytes == 256) return first->cell;
    }
    return firsts.front()->cell;
}

void print_group(const ForceBenchReport& report, const Cell& group, std::ostream& out) {
    std::vector<const Row*> firsts;  // the first row of each cell
    for (const Row& row : report.rows) {
        const bool first_of_cell = firsts.empty() || firsts.back()->cell != row.cell;
        if (first_of_cell && same_group(row.cell, group)) firsts.push_back(&row);
    }
    out << "\n== " << group_text(group) << "\n";
    const std::span<const Row* const> all = firsts;
    if (all.size() > 1) out << "\ntime per record (times the floor)\n";
    for (size_t i = 0; all.size() > 1 && i < all.size(); i += kSizesAcross) {
        print_sizes(report, all.subspan(i, std::min(kSizesAcross, all.size() - i)), out);
    }
    print_details(report, showpiece(all), out);
    print_disk_details(report, showpiece(all), out);
}

void print_environment(const ForceBenchReport& report, std::ostream& out) {
    const Environment& e = report.environment;
    out << "cinnabar " << e.version << ", force cost on " << e.cpu << ", " << e.cores
        << (e.cores == 1 ? " core, " : " cores, ") << e.kernel << "\n";
    out << "medium: " << e.medium.file_system << " at " << e.medium.directory << ", "
        << (e.medium.area_bytes >> 20) << " MiB for each engine, "
        << (!e.floor.emulated          ? name_of_real_memory(e)
            : e.emulate != Emulate::no ? "EMULATED: this is not persistent memory"
                                       : "page cache: durable by msync only")
        << "\n";
    if (!e.medium.remark.empty()) out << "  " << e.medium.remark << "\n";
    if (e.modelled.any()) {
        out << "MODELLED latency: " << e.modelled.fence_ns << " ns per fence and "
            << e.modelled.line_ns << " ns per line are added\n";
    }
    if (e.disk) {
        out << "disk: " << e.disk->file_system << " at " << e.disk->directory << "\n";
    }
    out << formatted(
        "checksum: %s; build: %s, %s\n"
        "clock: %s, in steps of %.2g ns; adds %.0f ns to each timed force\n"
        "half of the floor's rounds within %+.0f%% to %+.0f%%; %.0f s\n",
        e.checksum_path.c_str(), e.build_type.c_str(), e.compiler.c_str(), e.clock.c_str(),
        e.timer_step_ns, e.timer_ns, 100 * (e.noise.q1 - 1), 100 * (e.noise.q3 - 1), e.seconds);
}

// Which way of storing forced frames to choose here.
void print_advice(const ForceBenchReport& report, std::ostream& out) {
    std::string better;
    for (const Row& row : report.rows) {
        if (row.engine != "cinnabar_cached" || row.cell.records_per_force != 1 ||
            row.cell.threads != 1 || row.cell.segments != Segments::warm) {
            continue;
        }
        const Row* usual = report.find("cinnabar", row.cell);
        if (usual == nullptr || row.error || usual->error || row.round_record_ns.size() < 5)
            continue;
        const Quartiles ratio = ratio_quartiles(row.round_record_ns, usual->round_record_ns);
        if (ratio.q3 < 0.97) better += (better.empty() ? "" : ", ") + size_text(row);
    }
    if (better.empty()) return;
    out << "Advice: at " << better
        << " forced records are cheaper here with cached stores (the option forced_cached).\n";
}

std::string engine_line(const EngineInfo& engine) {
    return formatted("  %-*s %s\n", kNameWidth, engine.name, engine.what);
}

void print_rows_meant(const ForceBenchReport& report, std::ostream& out) {
    for (const EngineInfo& engine : engines()) {
        const auto has_its_name = [&](const Row& row) { return row.engine == engine.name; };
        if (std::any_of(report.rows.begin(), report.rows.end(), has_its_name)) {
            out << engine_line(engine);
        }
    }
}

void print_words(const ForceBenchReport& report, std::ostream& out) {
    const Environment& e = report.environment;
    out << "\nThe floor is the minimum that a force needs from the hardware: the same padded bytes "
           "written\nwith the fastest copy for that size, and one fence per force. It has no "
           "checksums and no\nrecovery.\n"
           "Times are per record as seen by one thread, the median over the rounds; the ratio is "
           "the median\nof the per-round ratios. Percentiles come from separate runs that time "
           "each force until it is\n"
           "durable. They include the clock's overhead, do not overlap with preparing the next "
           "record, and\n"
           "are rounded up by at most 1/32 on top of the clock's resolution, so p50 may exceed the "
           "time per\n"
           "record. The JSON (--json) has the lines and bytes written, all percentiles, and "
           "exactly what\n"
           "each engine does. The rows:\n";
    print_rows_meant(report, out);
    if (e.floor.emulated && e.emulate != Emulate::no) {
        out << "Emulated: " << e.medium.file_system
            << " is used in place of persistent memory. The stores, flushes and\n"
               "fences are real, but the memory is volatile: nothing measured here would survive\n"
               "a power failure, and real persistent memory is slower to write.\n";
    } else if (e.floor.emulated) {
        out << "NO FLOOR FOR DURABILITY HERE: on " << e.medium.file_system
            << " the floor stores to the page cache and makes nothing durable.\n"
               "The other rows are durable through system calls that write to a disk, so ratios of "
               "about a\n"
               "thousand reflect the disk and not the engines. Compare the rows with each other. "
               "For ratios to\n"
               "a real floor, use persistent memory or emulate it: --directory /dev/shm\n";
    }
    if (is_memory(e.medium.file_system)) {
        out << "msync has nothing to write on " << e.medium.file_system
            << ": its row shows only the cost of the system call.\n";
    }
    print_advice(report, out);
    out << caveats(report);
}

}  // namespace

std::string engine_lines() {
    std::string lines;
    for (const EngineInfo& engine : engines()) lines += engine_line(engine);
    return lines;
}

void print_table(const ForceBenchReport& report, std::ostream& out) {
    print_environment(report, out);
    std::vector<Cell> groups;
    for (const Row& row : report.rows) {
        const auto known = [&](const Cell& group) { return same_group(group, row.cell); };
        if (std::none_of(groups.begin(), groups.end(), known)) groups.push_back(row.cell);
    }
    for (const Cell& group : groups) print_group(report, group, out);
    print_words(report, out);
}

}  // namespace cinnabar::bench
