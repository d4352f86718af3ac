// Implements verify_backup: reads each piece once, and then follows the points in order.
#include <algorithm>
#include <tuple>

#include "backup/outside_data.hpp"
#include "backup/point.hpp"
#include "log/backup/archive.hpp"
#include "log/read/segment_summary.hpp"

namespace cinnabar {

namespace backup {

namespace {

// Returns the end of an archived segment if all of its frames verify.
Result<uint64_t> end_of_sound(const log::Archive& archive, uint32_t stream, uint64_t base_lsn) {
    const auto file = archive.open(stream, base_lsn);
    if (!file) return fail(file.error());
    const log::Segment segment{(*file)->life};
    for (const log::Hole& hole : log::summarize(segment, {0, (*file)->end_lsn}).holes)
        if (!hole.is_gap())
            return fail(Errc::corrupt, quoted((*file)->path) +
                                           " of the archive is corrupt at LSN " +
                                           std::to_string(hole.begin));
    return segment.life.end_lsn();
}

class Verifier {
  public:
    explicit Verifier(const Folder& folder) : folder_(folder), listing_(folder.list_backup()) {}

    VerifyReport run(const BulkRunner& runner) {
        check_pieces(runner);
        find_ranges();
        check_archives(runner);
        report_faults();
        if (!listing_.data.empty() && listing_.data.back().time > listing_.points.back())
            report_.notes.emplace_back(kNewerDataNote);
        if (const Time newest = listing_.points.back(); listing_.clocks.contains(newest))
            report_.notes.push_back("the newest point was made at " +
                                    text_of(listing_.clock_of(newest)) +
                                    " by the clock, which was behind an earlier point");
        return std::move(report_);
    }

  private:
    struct Fault {
        Error error;
        Time needed_by = 0;  // The newest point that names the file.
    };
    // A point whose previous one cannot be read.
    struct Break {
        Time previous = 0;
        Time point = 0;
        Error error;
    };
    struct ByContent {
        bool operator()(const Piece& one, const Piece& other) const {
            return std::tie(one.file, one.offset, one.compressed_bytes, one.bytes, one.hash) <
                   std::tie(other.file, other.offset, other.compressed_bytes, other.bytes,
                            other.hash);
        }
    };

    void add_fault(const std::filesystem::path& path, const Error& error, Time needed_by) {
        Fault& fault = faults_.try_emplace(path, Fault{error}).first->second;
        fault.needed_by = std::max(fault.needed_by, needed_by);
    }

    // For a file that may be missing.
    void add_unreadable(const std::filesystem::path& path, const Error& error) {
        if (!is_fault_of_file(error)) throw Error(error);
        if (error.code != Errc::not_found) add_fault(path, error, kTimeMax);
    }

    // A prune leaves no manifest without its files, and marks the first point that it keeps. So a
    // file may be missing only while a prune is under way, which may have begun after the listing.
    void report_faults() {
        const bool is_pruning = os::status_of(folder_.pruning_path()).has_value();
        const Listing now = folder_.list();
        for (const Break& one : breaks_)
            if (one.error.code != Errc::not_found || !was_pruned(one, now, is_pruning))
                add_fault(folder_.manifest_path(one.previous), one.error, one.point);
        if (!heartbeat_)
            add_unreadable(folder_.heartbeat_path(), heartbeat_.error());
        else if (const Time newest = heartbeat_->point;
                 newest > (now.points.empty() ? 0 : now.points.back()))
            add_fault(folder_.manifest_path(newest), newest_point_missing(folder_, newest), newest);
        for (const auto& [path, fault] : faults_) {
            const bool is_given_up =
                fault.needed_by < now.pruned_before() &&
                (is_pruning || !std::ranges::binary_search(now.points, fault.needed_by));
            if (fault.error.code != Errc::not_found || !is_given_up)
                report_.faults.push_back({path, fault.error});
        }
        if (is_pruning)
            report_.notes.push_back("a prune is running or was interrupted, so the points before " +
                                    text_of(now.pruned_before()) + " may lack files");
    }

    // A copy lacks the points that were pruned before it could get them. If it has data of such a
    // point that no manifest names, then it has lost that manifest.
    bool was_pruned(const Break& one, const Listing& now, bool is_pruning) {
        if (!std::ranges::binary_search(now.prune_marks, one.point)) return false;
        if (is_pruning) return true;
        const auto after = std::ranges::lower_bound(now.points, one.previous);
        const Time before = after == now.points.begin() ? 0 : after[-1];
        if (before != 0)
            report_.notes.push_back("the points between " + text_of(before) + " and " +
                                    text_of(one.point) +
                                    " are not here; they were pruned before they were copied, or "
                                    "their manifests are lost");
        return std::ranges::none_of(now.data, [&](const DataFile& file) {
            return file.time > before && file.time <= one.previous && !named_.contains(file);
        });
    }

    void check_pieces(const BulkRunner& runner) {
        std::map<Piece, Time, ByContent> listed;  // With the newest point that lists each.
        for (const Time time : listing_.points) {
            const auto manifest = caught([&] { return folder_.read_manifest(time); });
            if (!manifest) continue;  // find_ranges() reports it.
            pools_.insert(manifest->pool.id);
            for (const Piece& piece : manifest->pieces) {
                listed[piece] = time;
                named_.insert(piece.file);
            }
            const Time previous = manifest->previous;
            if (previous == 0 || std::ranges::binary_search(listing_.points, previous)) continue;
            // A listing may miss a file that is created meanwhile, and yet have a later one.
            if (const auto found = caught([&] { return folder_.read_manifest(previous); }); !found)
                breaks_.push_back({previous, time, found.error()});
        }
        std::vector<Piece> pieces;
        for (const auto& [piece, time] : listed) {
            pieces.push_back(piece);
            report_.bytes_verified += piece.bytes;
        }
        verify_pieces(folder_, pieces, runner, [&](const Piece& piece, const Error& error) {
            lost_.insert(piece);
            report_.bytes_verified -= piece.bytes;
            add_fault(folder_.data_path(piece.file), error, listed.at(piece));
        });
    }

    void find_ranges() {
        const auto add_point = [this](const Point& point) {
            const Manifest& manifest = point.manifest();
            const PointTime time = point_time(manifest.time);
            if (report_.ranges.empty() || manifest.is_base() ||
                report_.ranges.back().last != point_time(manifest.previous))
                report_.ranges.push_back({point_time(manifest.history), time});
            report_.ranges.back().last = time;
            ++report_.ranges.back().points;
            report_.left_out = left_out_of(point.pool());
        };
        for_each_complete_point(
            folder_, listing_.points, [this](const Piece& piece) { return lost_.contains(piece); },
            add_point,
            [this](Time time, const Error& error) {
                add_fault(folder_.manifest_path(time), error, time);
            });
    }

    // No point needs these segments, but a later one may, and so do readers of the archive.
    void check_archives(const BulkRunner& runner) {
        std::vector<std::filesystem::path> places = {folder_.root()};
        for (const format::PoolId& pool : pools_)
            places.push_back(log::Archive::place_in(folder_.root(), pool));
        for (const std::filesystem::path& place : places)
            if (const auto archive = log::Archive::in_folder(place))
                for (const auto& [stream, lsns] : value_of(archive->list()))
                    check_archived(*archive, stream, lsns, runner);
            else
                add_unreadable(place / log::kOwnerFile, archive.error());
    }

    // Pruning deletes the oldest segments, perhaps just now.
    void check_archived(const log::Archive& archive, uint32_t stream,
                        const std::vector<uint64_t>& lsns, const BulkRunner& runner) {
        const auto check = [&](size_t item) { return end_of_sound(archive, stream, lsns[item]); };
        const auto report = [&](size_t item, const Result<uint64_t>& end) {
            if (!end) add_unreadable(archive.path_of(stream, lsns[item]), end.error());
            if (!end || item + 1 == lsns.size() || *end == lsns[item + 1]) return;
            const std::filesystem::path next = archive.path_of(stream, *end);
            if (!os::status_of(next) && os::status_of(archive.path_of(stream, lsns[item])))
                add_fault(next, fail(Errc::not_found, quoted(next) + " is missing").value(),
                          kTimeMax);
        };
        run_job(runner, "verifying the archive", lsns.size(), check, report);
    }

    const Folder& folder_;
    std::set<format::PoolId> pools_;
    const Result<Heartbeat> heartbeat_ = folder_.read_heartbeat();
    const Listing listing_;
    std::set<DataFile> named_;  // By any sound manifest.
    std::vector<Break> breaks_;
    std::set<Piece, ByContent> lost_;
    std::map<std::filesystem::path, Fault> faults_;
    VerifyReport report_;
};

}  // namespace

}  // namespace backup

Result<VerifyReport> verify_backup(const std::filesystem::path& folder, const BulkRunner& runner) {
    return backup::public_call("verify the backup", [&] {
        const backup::Folder files(folder);
        // A backup and a prune may replace all listed points meanwhile.
        constexpr int kAttempts = 20;
        for (int attempt = 1;; ++attempt) {
            VerifyReport report = backup::Verifier(files).run(runner);
            if (!report.ranges.empty() || !report.faults.empty() || attempt == kAttempts)
                return report;
        }
    });
}

}  // namespace cinnabar
