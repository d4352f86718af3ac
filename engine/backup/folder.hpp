// The files of restore points in a backup's folder: their names, and how they are read and written.
// An object is only the folder's name, and any thread may use it. Errors are thrown.
#pragma once

#include <functional>
#include <map>

#include "backup/errors.hpp"
#include "backup/manifest.hpp"
#include "cinnabar/backup.hpp"
#include "os/durable_file.hpp"

namespace cinnabar::backup {

inline PointTime point_time(Time time) {
    return PointTime(std::chrono::microseconds(time));
}
// Whatever the clock is set to, the result can be the time of a point.
Time clock_now();
// When the file was last written. Returns nothing if that is unknown.
std::optional<Time> time_of_change(const std::filesystem::path& path);
inline std::string text_of(Time time) {
    return time_text(point_time(time));
}

// Whether the error says something about a file, and not about this process or its release.
inline bool is_fault_of_file(const Error& error) {
    return error.code == Errc::not_found || error.code == Errc::truncated ||
           error.code == Errc::corrupt || error.code == Errc::io;
}
// Whether the file is known to be useless. One that cannot be read now may still be intact.
inline bool is_missing_or_corrupt(const Error& error) {
    return is_fault_of_file(error) && error.code != Errc::io;
}

// All lists are in order.
struct Listing {
    std::vector<Time> points;
    std::vector<DataFile> data;
    std::vector<Time> prune_marks;
    // What the clock showed, for each point that was made while it was behind an earlier point.
    std::map<Time, Time> clocks;

    // Pruning has given up the points before this time. A copy of the folder may still have them.
    Time pruned_before() const { return prune_marks.empty() ? 0 : prune_marks.back(); }
    Time clock_of(Time point) const { return clocks.contains(point) ? clocks.at(point) : point; }
};

// What the last run of a backup has found. Releases up to 0.4.0 record only the two times.
struct Heartbeat {
    Time point = 0;  // It still had all of the pool when the clock showed `clock`.
    Time clock = 0;
    uint64_t pool_file = 0;    // As os::File::identity.
    uint64_t sound_files = 0;  // As SoundFiles::digest.
};

class Folder {
  public:
    // It also takes the name of the directory of points, or of an archive within the folder.
    explicit Folder(std::filesystem::path root);

    const std::filesystem::path& root() const { return root_; }
    const std::filesystem::path& directory() const { return directory_; }  // It has the files.
    std::filesystem::path manifest_path(Time time) const;
    std::filesystem::path data_path(const DataFile& file) const;
    std::filesystem::path prune_mark_path(Time time) const;
    std::filesystem::path clock_path(Time point, Time clock) const;
    std::filesystem::path heartbeat_path() const { return root_ / "up-to-date"; }
    // This file exists while a prune deletes files. A copy of the directory of points lacks it.
    std::filesystem::path pruning_path() const { return root_ / "pruning"; }

    // It is empty if the directory is missing.
    Listing list() const;
    // The same, but it throws not_found if there is no point.
    Listing list_backup() const;

    // The newest manifest of the points that is sound and wanted. It throws if a newer one cannot
    // be read.
    std::optional<Manifest> find_newest(
        std::span<const Time> points, const std::function<bool(const Manifest&)>& is_wanted) const;
    // These two throw not_found, truncated or corrupt, and name the file.
    Manifest read_manifest(Time time) const;
    // Decompresses and checks the piece. `to` has exactly its size.
    void read_piece(const Piece& piece, std::span<std::byte> to) const;

    // A file is durable at return. What root writes belongs to the directory's owner.
    void write(const std::filesystem::path& path, Bytes bytes) const;
    // For the files that need not be durable. It opens for writing, because some network file
    // systems cannot create a file otherwise.
    Result<os::File> open_or_create(const std::filesystem::path& path) const;

    // A failure only makes the lag seem larger, and the next backup read more.
    void write_heartbeat(const Heartbeat& heartbeat) const;
    // It is all zeros if there is none. A later listing has its point, or a newer one.
    Result<Heartbeat> read_heartbeat() const;

  private:
    std::filesystem::path root_;
    std::filesystem::path directory_;
};

// Tells from the sizes of files alone whether a piece is missing. It looks at each file once, and
// throws if it cannot.
class MissingPieces {
  public:
    explicit MissingPieces(const Folder& folder) : folder_(folder) {}
    bool operator()(const Piece& piece);

  private:
    const Folder& folder_;
    std::map<DataFile, uint64_t> sizes_;
};

}  // namespace cinnabar::backup
