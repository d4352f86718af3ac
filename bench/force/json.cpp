// The report as JSON, for programs and for the page. Keys carry their units; what was not measured
// is null.
#include "force/findings.hpp"
#include "harness/page.hpp"

namespace cinnabar::bench {

namespace {

using nlohmann::json;

const char* name_of(Segments segments) {
    return segments == Segments::warm ? "warm" : "recycled";
}

const char* name_of(Counts counts) {
    switch (counts) {
        case Counts::none: return "none";
        case Counts::stated: return "stated";
        case Counts::counted: return "counted";
    }
    return "none";
}

template <class T>
json or_null(const std::optional<T>& value) {
    return value ? json(*value) : json(nullptr);
}

json or_null(const std::optional<Error>& error) {
    if (!error) return nullptr;
    return {{"code", cinnabar::name_of(error->code)}, {"message", error->message}};
}

// A percentile is null where too few forces were timed for it to mean anything.
json percentile(const Histogram& h, double fraction) {
    const double beyond = (1 - fraction) * static_cast<double>(h.samples());
    return beyond < 0.999 ? json(nullptr) : json(h.percentile(fraction));
}

constexpr char kForceScript[] =
#include "force_page.inc"
    ;

}  // namespace

json to_json(const Row& row) {
    const auto per = [&](uint64_t what, uint64_t of, bool known) {
        if (!known || of == 0) return json(nullptr);
        return json(static_cast<double>(what) / static_cast<double>(of));
    };
    const bool counted = row.taken.counts != Counts::none;
    const Histogram& h = row.force_ns;
    const auto if_measured = [&](const json& value) { return row.error ? json(nullptr) : value; };
    json all = {
        {"engine", row.engine},
        {"record_bytes",
         row.cell.record_bytes == 0 ? if_measured(row.bytes_mean) : json(row.cell.record_bytes)},
        {"from_trace", row.cell.record_bytes == 0},
        {"threads", row.cell.threads},
        {"records_per_force", row.cell.records_per_force},
        {"segments", name_of(row.cell.segments)},
        {"domain", cinnabar::name_of(row.taken.domain)},
        {"emulated", row.taken.emulated},
        {"file_system", row.file_system},
        {"how", row.taken.how.data()},
        {"rounds", row.round_record_ns.size()},
        {"round_record_ns", row.round_record_ns},
        {"record_ns_mean", if_measured(row.record_ns_mean)},
        {"records_per_s", if_measured(row.records_per_s)},
        {"forces_timed", h.samples()},
        {"force_ns_p50", percentile(h, 0.5)},
        {"force_ns_p90", percentile(h, 0.9)},
        {"force_ns_p99", percentile(h, 0.99)},
        {"force_ns_p999", percentile(h, 0.999)},
        {"force_ns_p9999", percentile(h, 0.9999)},
        {"counts", name_of(row.taken.counts)},
        {"fences_per_record", per(row.work.fences, row.work.records, counted)},
        {"maintenance_fences_per_record",
         per(row.work.maintenance_fences, row.work.records, counted)},
        {"lines_per_record", per(row.work.lines, row.work.records, counted)},
        {"bytes_written_per_byte", per(row.work.medium_bytes, row.work.bytes, counted)},
        {"bytes_written_per_force", or_null(row.bytes_written_per_force())},
        {"records_per_sync", or_null(row.records_per_sync())},
        {"processor_ns_per_record", or_null(row.processor_ns_per_record())},
        {"verified", if_measured(row.verified)},
        {"verify_message", row.verified || row.error ? json(nullptr) : json(row.verify_message)},
        {"error", or_null(row.error)}};
    for (const Baseline& baseline : kBaselines) all[baseline.key] = or_null(row.*baseline.ratio);
    return all;
}

json to_json(const ForceBenchReport& report) {
    json environment = to_json(report.environment), results = json::array(),
         skipped = json::array();
    environment.update({{"quick", report.quick},
                        {"slice_ms", report.slice_ms},
                        {"trace", report.trace.empty() ? json(nullptr) : json(report.trace)},
                        {"noise_of_floor", report.noise}});
    for (const Row& row : report.rows) results.push_back(to_json(row));
    for (const auto& [engine, reason, cell] : report.skipped) {
        skipped.push_back({{"engine", engine}, {"reason", reason}});
        if (cell)
            skipped.back().update({{"record_bytes", cell->record_bytes},
                                   {"threads", cell->threads},
                                   {"records_per_force", cell->records_per_force},
                                   {"segments", name_of(cell->segments)}});
    }
    return {
        {"schema", 1}, {"environment", environment}, {"results", results}, {"skipped", skipped}};
}

std::string page_of(const ForceBenchReport& report) {
    json data = to_json(report);
    data.update({{"title", "What a force costs"},
                 {"labels", medium_labels(report)},
                 {"findings", findings(report)},
                 {"caveats", caveats(report)}});
    const Cell headline = headline_cell(report);
    for (const Row& row : report.rows)
        if (row.cell == headline) data["headline"] = to_json(row);
    for (const EngineInfo& engine : engines())
        data["engines"].push_back(
            {{"name", engine.name}, {"on_disk", engine.on_disk}, {"what", engine.what}});
    return html_page(data, kForceScript);
}

}  // namespace cinnabar::bench
