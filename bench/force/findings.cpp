#include "force/findings.hpp"

#include <algorithm>
#include <tuple>

#include "force/environment.hpp"
#include "force/place.hpp"
#include "force/text.hpp"

namespace cinnabar::bench {

namespace {

constexpr double kNoisySpread = 1.15;

std::string medium_name(const Environment& e) {
    if (!e.floor.emulated) return name_of_real_memory(e);
    if (e.emulate != Emulate::no) return "emulated persistent memory";
    return e.medium.file_system + " through the page cache";
}

std::string medium_label(const Environment& e) {
    const std::string place = "medium: " + e.medium.file_system + " at " + e.medium.directory;
    if (!e.floor.emulated) return place + ", " + name_of_real_memory(e);
    if (e.emulate != Emulate::no) {
        return place + ", EMULATED persistent memory: nothing survives a power failure";
    }
    return place + (is_memory(e.medium.file_system)
                        ? ", page cache without a disk: NOT DURABLE"
                        : ", page cache: durable by system calls only; the floor is NOT DURABLE");
}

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
           (floor_is_meaningful(e) ? compared(row->ratio_to_floor, "the floor") : "") + ".";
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
        if (row.engine != "fdatasync" || row.round_record_ns.empty()) return false;
        const Quartiles rounds = quartiles(row.round_record_ns);
        Cell one_thread = row.cell;
        one_thread.threads = 1;
        const Row* alone = report.find("fdatasync", one_thread);
        return rounds.q3 > kSpread * rounds.q1 ||
               (alone != nullptr && alone->record_ns_mean > kSpread * row.record_ns_mean);
    });
}

}  // namespace

bool floor_is_meaningful(const Environment& environment) {
    return !environment.floor.emulated || environment.emulate != Emulate::no;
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
    const Environment& e = report.environment;
    std::vector<std::string> labels = {
        "cinnabar " + e.version + " on " + e.cpu +
            formatted(", %u core%s, ", e.cores, e.cores == 1 ? "" : "s") + e.kernel,
        medium_label(e)};
    if (!e.medium.remark.empty()) labels.push_back("medium: " + e.medium.remark);
    if (e.modelled.any()) {
        labels.push_back(formatted("MODELLED latency: %u ns per fence and %u ns per line are added",
                                   e.modelled.fence_ns, e.modelled.line_ns));
    }
    if (e.disk) {
        labels.push_back(
            "disk: " + e.disk->file_system + " at " + e.disk->directory +
            (is_memory(e.disk->file_system) ? ", which is memory and NOT A DISK" : ""));
    }
    labels.push_back("checksum path: " + e.checksum_path);
    if (e.noise.q3 > kNoisySpread * e.noise.q1) {
        labels.push_back(
            formatted("NOISY run: the floor's quartiles differ by %.0f%%; is the machine busy?",
                      100 * (e.noise.q3 / e.noise.q1 - 1)));
    }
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
