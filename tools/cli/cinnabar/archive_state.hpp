// What `info` and `check` say about a pool's archive.
#pragma once

#include "cinnabar/backup.hpp"
#include "output.hpp"
#include "pool_options.hpp"

namespace cinnabar::tool {

class ArchiveState {
  public:
    ArchiveState(const PoolOptions& options, const Log& log);

    bool is_gone() const { return !age_; }
    // Adds "archive_error", and the time and age of the newest records and of the newest point.
    // Each may be null.
    void put_into(Json& json) const;
    // The folder, and its age or what is wrong with it. It is empty if the pool has no archive.
    std::string text() const;

  private:
    std::optional<PointTime> newest() const;

    const std::string folder_;
    const Result<ArchiveAge> age_;
};

}  // namespace cinnabar::tool
