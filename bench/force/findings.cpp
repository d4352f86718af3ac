#include "force/findings.hpp"

#include <algorithm>
#include <tuple>

#include "force/text.hpp"

namespace cinnabar::bench {

namespace {

const Row* verified_row(const ForceBenchReport& report, std::string_view engine, const Cell& cell) {
    const Row* row = report.find(engine, cell);
    return row != nullptr && row->verified ? row : nullptr;
}

// Returns " (1.06 times the floor)", or nothing without a ratio.
std::string compared(const std::optional<Quartiles>& ratio, const char* with) {
    return ratio ? " (" + factor_text(ratio->median) + " times " + with + ")" : "";
}

std::string cost_of(const Row& row) {
    const Cell& cell = row.cell;
    std::string text = cell.records_per_force == 1 ? "a forced record of " : "a record of ";
    text += size_text(row) + " takes " + duration_text(row.record_ns_mean);
    if (!same_group(cell, Cell{})) text += " with " + group_text(cell);
    return text;
}

std::string memory_finding(const ForceBenchReport& report, const Cell& cell) {
    const Row* row = verified_row(report, "cinnabar", cell);
    if (row == nullptr) row = verified_row(report, "cinnabar_shared", cell);
    if (row == nullptr) return "";
    const Environment& e = report.environment;
    return "On " + medium_name(e) + (e.modelled.any() ? " with modelled latency, " : ", ") +
           cost_of(*row) +
           (e.has_direct_stores() ? compared(row->ratio_to_floor, "the floor") : "") + ".";
}

std::string batch_finding(const ForceBenchReport& report, Cell cell) {
    const Row* batch = nullptr;
    for (const Row& row : report.rows) {
        cell.records_per_force = row.cell.records_per_force;
        if (row.engine == "cinnabar_batch" && row.verified && row.cell == cell) batch = &row;
    }
    if (batch == nullptr) return "";
    const Row* lazy = verified_row(report, "cinnabar", batch->cell);
    return formatted("In a batch of %u, a record takes ", batch->cell.records_per_force) +
           duration_text(batch->record_ns_mean) +
           (lazy != nullptr
                ? "; with lazy appends and one force, " + duration_text(lazy->record_ns_mean)
                : "") +
           ".";
}

std::string disk_finding(const ForceBenchReport& report, const Cell& cell) {
    const Row* row = verified_row(report, "cinnabar_disk", cell);
    if (row == nullptr) row = verified_row(report, "cinnabar_disk_shared", cell);
    if (row == nullptr) return "";
    const auto bytes = row->bytes_written_per_force();
    return (is_memory(row->file_system) ? "In a file in memory, " : "On the disk, ") +
           cost_of(*row) + compared(row->ratio_to_fdatasync, "fdatasync") + "." +
           (bytes ? formatted(" A force writes %.1f KiB.", *bytes / 1024) : "");
}

// Compares the engine's row with the most threads to its row with one thread.
std::string group_commit_finding(const ForceBenchReport& report, Cell cell, std::string_view engine,
                                 const char* streams) {
    cell.threads = 1;
    const Row* one = verified_row(report, engine, cell);
    if (one == nullptr) return "";
    const Row* most = one;
    for (const Row& row : report.rows) {
        cell.threads = row.cell.threads;
        if (row.engine != engine || !row.verified || row.cell != cell) continue;
        if (row.cell.threads > most->cell.threads) most = &row;
    }
    if (most == one) return "";
    const auto per_sync = most->records_per_sync();
    return formatted("Group commit, %u threads, %s: %.0f records/s, %sx one thread",
                     most->cell.threads, streams, most->records_per_s,
                     factor_text(most->records_per_s / one->records_per_s).c_str()) +
           (per_sync ? formatted(", %.1f records/sync.", *per_sync) : ".");
}

// The baseline's rounds disagree, or a thread is much faster among several than alone.
bool disk_is_unsteady(const ForceBenchReport& report) {
    constexpr double kSpread = 2;
    return std::ranges::any_of(report.rows, [&](const Row& row) {
        if (row.engine != "fdatasync" || row.error) return false;
        const Quartiles rounds = quartiles(row.round_record_ns);
        Cell one_thread = row.cell;
        one_thread.threads = 1;
        const Row* alone = report.find("fdatasync", one_thread);
        return rounds.q3 > kSpread * rounds.q1 ||
               (alone != nullptr && alone->record_ns_mean > kSpread * row.record_ns_mean);
    });
}

// Names each reason once, with a line for each group of cells to which it applies.
std::string skipped_text(const std::vector<Skipped>& all) {
    std::string text;
    for (const Skipped& first : all) {
        const auto is_alike = [&](const Skipped& other) {
            return other.engine == first.engine && other.reason == first.reason;
        };
        if (&*std::ranges::find_if(all, is_alike) != &first) continue;
        text += "Skipped: " + (first.engine == "all" ? "every engine" : first.engine) + ": " +
                first.reason + (first.cell ? ", at" : "");
        std::optional<Cell> last;
        for (const Skipped& one : all) {
            if (!is_alike(one) || !one.cell) continue;
            const bool goes_on = last && same_group(*last, *one.cell);
            if (last && !goes_on) text += ": " + group_text(*last);
            text += (goes_on ? ", " : "\n    ") + size_text(one.cell->record_bytes);
            last = one.cell;
        }
        text += last ? ": " + group_text(*last) + "\n" : "\n";
    }
    return text;
}

}  // namespace

std::string caveats(const ForceBenchReport& report) {
    std::string text = skipped_text(report.skipped);
    for (const Row& row : report.rows)
        if (!row.verified)
            text += (row.error ? "FAILED: " : "NOT VERIFIED: ") + row.engine + ", " +
                    size_text(row) + ", " + group_text(row.cell) + ": " +
                    (row.error ? row.error->message : row.verify_message) + "\n";
    if (!report.all_verified()) return text + "Rows marked ! failed verification.\n";
    return text + "Every engine was reopened after every row" +
           (report.first_failed() == nullptr ? "" : " that was measured") +
           ", and its data was verified.\n";
}

Cell headline_cell(const ForceBenchReport& report) {
    const auto best = std::ranges::min_element(report.rows, {}, [](const Row& row) {
        const Cell& cell = row.cell;
        return std::tuple(cell.threads, cell.records_per_force, cell.segments,
                          cell.record_bytes != Cell{}.record_bytes);
    });
    return best == report.rows.end() ? Cell{} : best->cell;
}

std::vector<std::string> medium_labels(const ForceBenchReport& report) {
    std::vector<std::string> labels = labels_of(report.environment);
    if (const auto warning = noise_warning(report.noise, "the floor's")) labels.push_back(*warning);
    if (disk_is_unsteady(report))
        labels.emplace_back(
            "NOISY disk: the speed of fdatasync changed during the run; is it busy or "
            "rate-limited?");
    return labels;
}

std::vector<std::string> findings(const ForceBenchReport& report) {
    const Cell cell = headline_cell(report);
    std::vector<std::string> sentences = {
        memory_finding(report, cell), batch_finding(report, cell), disk_finding(report, cell),
        group_commit_finding(report, cell, "cinnabar_disk_shared", "one stream"),
        group_commit_finding(report, cell, "cinnabar_disk", "a stream each")};
    std::erase(sentences, "");
    return sentences;
}

}  // namespace cinnabar::bench
