#include "reports.hpp"

#include <nlohmann/json.hpp>

// Where the library of JSON looks for them.
namespace cinnabar {

#define CNB_FIELDS(Type, ...)                                                           \
    static void to_json(nlohmann::json& nlohmann_json_j, const Type& nlohmann_json_t) { \
        NLOHMANN_JSON_PASTE(NLOHMANN_JSON_TO, __VA_ARGS__)                              \
    }

static void to_json(nlohmann::json& json, Lsn lsn) {
    json = lsn.value;
}
static void to_json(nlohmann::json& json, ServiceId service) {
    json = service.value;
}
static void to_json(nlohmann::json& json, Domain domain) {
    json = name_of(domain);
}
static void to_json(nlohmann::json& json, const Error& error) {
    json = {{"code", name_of(error.code)}, {"message", error.message}};
}
template <class T>
static void to_json(nlohmann::json& json, const std::optional<T>& value) {
    if (value) json = *value;
}
static void to_json(nlohmann::json& json, const StreamInfo& stream) {
    json = {{"name", stream.name},
            {"writers", stream.writers == Writers::many ? "many" : "one"},
            {"reserve", stream.reserve == Reserve::yes}};
}
static void to_json(nlohmann::json& json, const StoreCounters& store) {
    json = {{"rows", store.rows},
            {"bytes", store.bytes},
            {"snapshots", store.snapshots},
            {"oldest_snapshot_ms", store.oldest_snapshot.count()}};
}

CNB_FIELDS(ByteRange, offset_bytes, length_bytes)
CNB_FIELDS(Damage, stream, verdict, lsn, range, in_mirror, repairable)
CNB_FIELDS(ModelledLatency, fence_ns, line_ns)
CNB_FIELDS(MediumInfo, domain, emulated, modelled, flush, file_system, checksum_path,
           may_be_volatile, lacks_dax_option)
CNB_FIELDS(ServiceInfo, service, name, stream, low_water, restored)
CNB_FIELDS(StreamReport, name, segments, begin, low_water, testified, end, end_verdict,
           frames_verified, bytes_verified, bytes_flushed, lines_erased, segments_renewed)
CNB_FIELDS(OpenReport, streams, damage, notes, recovery_ns, has_writer, mirror_error)
CNB_FIELDS(Gap, begin, end, range)
CNB_FIELDS(StreamCopy, name, begin, end, records, payload_bytes, gaps)
CNB_FIELDS(CopyReport, streams, notes, pool_bytes, segments_used, bytes_missing)
CNB_FIELDS(RestoredRegion, participant, original, path)
CNB_FIELDS(FaultyFile, path, error)

static void to_json(nlohmann::json& json, const RestorableRange& range) {
    json = {{"history", time_text(range.history)},
            {"first", time_text(range.first)},
            {"last", time_text(range.last)},
            {"points", range.points}};
}
CNB_FIELDS(VerifyReport, ranges, faults, bytes_verified, left_out, notes)

// Names and paths need not be UTF-8.
static std::string dumped(const nlohmann::json& json) {
    return json.dump(-1, ' ', false, nlohmann::json::error_handler_t::replace);
}

std::string c::json_of(const Log& log) {
    return dumped({{"pool_bytes", log.pool_bytes()},
                   {"max_pool_bytes", log.max_pool_bytes()},
                   {"archive", log.archive().native()},
                   {"mirror", log.mirror().native()},
                   {"segment_bytes", log.segment_bytes()},
                   {"segments_total", log.segments_total()},
                   {"segments_free", log.segments_free()},
                   {"segments_kept_back", log.segments_kept_back()},
                   {"medium", log.medium()},
                   {"streams", log.streams()},
                   {"services", log.services()},
                   {"report", log.report()}});
}
std::string c::json_of(const std::vector<Damage>& damage) {
    return dumped(damage);
}
std::string c::json_of(const CopyReport& report) {
    return dumped(report);
}
std::string c::json_of(const NodeCounters& counters) {
    return dumped({{"is_draining", counters.is_draining},
                   {"transactions", counters.transactions},
                   {"oldest_in_doubt_ms", counters.oldest_in_doubt.count()},
                   {"peers", counters.peers},
                   {"committed", counters.committed},
                   {"aborted", counters.aborted},
                   {"forces", counters.forces},
                   {"alarms", counters.alarms},
                   {"messages_sent", counters.messages_sent},
                   {"refused", counters.refused},
                   {"breadcrumbs_held", counters.breadcrumbs_held},
                   {"breadcrumbs_reclaimed", counters.breadcrumbs_reclaimed},
                   {"lock_requests_waiting", counters.lock_requests_waiting},
                   {"lock_waits", counters.lock_waits.count},
                   {"deadlocks", counters.deadlocks},
                   {"calls_shed", counters.calls_shed},
                   {"stores", counters.stores}});
}
std::string c::json_of(const StoreCounters& counters) {
    return dumped(counters);
}
std::string c::json_of(const RepairReport& report) {
    return dumped({{"repaired", report.repaired}, {"rebuilt", report.rebuilt.native()}});
}
std::string c::json_of(const BackupReport& report) {
    return dumped({{"time", time_text(report.time)},
                   {"is_new", report.is_new},
                   {"is_base", report.is_base},
                   {"was_overtaken", report.was_overtaken},
                   {"bytes_copied", report.bytes_copied},
                   {"bytes_written", report.bytes_written},
                   {"left_out", report.left_out},
                   {"notes", report.notes}});
}
std::string c::json_of(const RestorePointReport& report) {
    return dumped({{"time", time_text(report.time)},
                   {"points_skipped", report.points_skipped},
                   {"segments_added", report.segments_added},
                   {"segments_left_out", report.segments_left_out},
                   {"has_loss", report.has_loss},
                   {"pool", report.pool},
                   {"regions", report.regions},
                   {"left_out", report.left_out}});
}
std::string c::json_of(const VerifyReport& report) {
    return dumped(report);
}
std::string c::json_of(const PruneReport& report) {
    return dumped({{"first_kept", time_text(report.first_kept)},
                   {"points_kept", report.points_kept},
                   {"deleted", report.deleted},
                   {"bytes_deleted", report.bytes_deleted},
                   {"counted_from", time_text(report.counted_from)},
                   {"is_stopped_by_gap", report.is_stopped_by_gap},
                   {"notes", report.notes}});
}

}  // namespace cinnabar
