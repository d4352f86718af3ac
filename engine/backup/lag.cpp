// Implements examine_backup.
#include <algorithm>

#include "backup/live_pool.hpp"
#include "backup/outside_data.hpp"
#include "backup/point.hpp"

namespace cinnabar {

namespace backup {

namespace {

// A truncation leaves the end of a stream as it is, but it changes the last piece that has records.
bool has_last_records(const LivePool& pool, const StreamEntry& stream, const Pieces& pieces) {
    const auto last = std::find_if(pieces.rbegin(), pieces.rend(),
                                   [](const Piece& piece) { return piece.has_records(); });
    const auto view = last == pieces.rend() ? std::nullopt : pool.find(stream, last->begin);
    return !view || view->holds(*last);
}

bool has_changed(LivePool& pool, const Point& point) {
    PoolState stored = point.pool();
    stored.regions.clear();  // Their changes are in the log too.
    for (ServiceEntry& service : stored.services) service.outside = Outside::nowhere;
    return pool.take_snapshot(&stored).pool != stored ||
           !std::ranges::all_of(stored.streams, [&](const StreamEntry& stream) {
               return has_last_records(pool, stream, point.of_stream(stream.number()));
           });
}

BackupLag lag_of(const std::filesystem::path& path, const Folder& folder,
                 std::chrono::milliseconds lock_timeout) {
    LivePool pool(path, lock_timeout);
    const Listing listing = folder.list_backup();
    const std::optional<Time> newest = last_complete_point(folder, listing.points);
    if (!newest)
        throw_error(Errc::not_found,
                    "each point of " + quoted(folder.root()) + " lacks a file; run a backup");
    const Point point = load_point(folder, *newest);
    if (point.pool().id != pool.superblock().pool_id)
        throw_error(Errc::not_found, "the newest point of " + quoted(folder.root()) +
                                         " is of another pool than " + quoted(path) +
                                         "; check the paths, or run a backup");
    // The backup may be following a clone, as in another container of the same image.
    const Heartbeat heartbeat = folder.read_heartbeat().value_or(Heartbeat());
    const bool is_confirmed =
        heartbeat.point == *newest &&
        (heartbeat.pool_file == 0 || heartbeat.pool_file == pool.file_identity());
    const auto changed = caught([&] { return has_changed(pool, point); });
    // Only a writer that changes the pool can overtake the comparison.
    if (!changed && changed.error().code != Errc::below_low_water) throw changed.error();
    BackupLag report{point_time(*newest), changed.value_or(true), {}, left_out_of(point.pool())};
    const Time now = clock_now(),
               since = is_confirmed ? heartbeat.clock : listing.clock_of(*newest);
    // A small difference may be that between the clocks of two machines.
    constexpr Time kSkewMax = 2 * kSecond;
    if (!report.is_behind || since <= now + kSkewMax)
        report.lag = std::chrono::microseconds(report.is_behind ? now - std::min(since, now) : 0);
    return report;
}

}  // namespace

}  // namespace backup

Result<BackupLag> examine_backup(const std::filesystem::path& pool,
                                 const std::filesystem::path& folder,
                                 std::chrono::milliseconds lock_timeout) {
    return backup::public_call("examine the backup", [&] {
        return backup::lag_of(pool, backup::Folder(folder), lock_timeout);
    });
}

}  // namespace cinnabar
