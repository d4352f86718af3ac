// The data files of a folder's newest point that a backup has written or verified. A point that is
// built on a corrupt file cannot be restored, but reading all files each time would take several
// times as long as the rest of a backup. So a file counts as sound until its status changes.
// Errors are thrown.
#pragma once

#include "backup/point.hpp"

namespace cinnabar::backup {

class SoundFiles {
  public:
    explicit SoundFiles(const Folder& folder) : folder_(folder) {}

    // Reads the point's files that have changed or are unknown. `earlier` is the digest() of
    // another process, whose knowledge counts if no file has changed since.
    // Errors: corrupt (also for a file that cannot be read).
    void verify(const Point& point, uint64_t earlier, const BulkRunner& runner);
    // The backup has written this point, with all files that are not known yet.
    void add_written(const Point& point);
    void forget() { versions_.clear(); }

    size_t count() const { return versions_.size(); }
    uint64_t digest() const { return digest_of(versions_); }

  private:
    using Versions = std::map<DataFile, uint64_t>;

    static uint64_t digest_of(const Versions& versions);
    uint64_t version_of(const DataFile& file) const;

    const Folder& folder_;
    Versions versions_;
};

}  // namespace cinnabar::backup
