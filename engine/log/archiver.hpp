// Copies segments to the pool's archive before a change lets the pool reuse them.
//
// The copy comes first and the change second, so no crash loses a segment, and recovery knows
// nothing of the archive. A failed copy refuses the change. Appends go on meanwhile.
#pragma once

#include <functional>
#include <memory>
#include <mutex>
#include <string>

#include "log/archive.hpp"
#include "log/stream_core_base.hpp"

namespace cinnabar::log {

class Archiver {
  public:
    using FindStream = std::function<std::shared_ptr<StreamCoreBase>(uint32_t)>;  // Or null.
    // Errors: already_exists (the archive has records that the pool has not), and as Archive::list.
    static Result<void> check_continues(const Archive& archive, const pool::Space& space,
                                        const FindStream& find);

    // What the archive needs to know of the rest of the pool.
    struct Source {
        std::function<ArchivedTables()> tables;
        FindStream stream;
        std::function<std::optional<pool::Owner>()> owner;
    };

    // Excludes other changes of low-water marks, and of the archive's name.
    std::unique_lock<std::mutex> lock() { return std::unique_lock(changes_); }

    // The caller holds lock(). If the stream's pool has an archive, copies the segments that a
    // low-water mark at `mark` frees, or all segments if there is no mark. Then calls `change`.
    Result<void> archive_then(std::shared_ptr<StreamCoreBase> stream, std::optional<uint64_t> mark,
                              const Source& source, const std::function<Result<void>()>& change);

    // The caller holds lock() for these three, unless the pool is still being opened.
    bool has_run() const { return run_.id != 0; }
    void begin_run(WriterRun run) { run_ = std::move(run); }
    // Stores the run in the archive, unless it is there. Errors: as Archive::store_run.
    Result<void> store_run(const Archive& archive);

    // The end of the error of a full pool. It is empty if the archive holds no space back.
    std::string why_held() const;

  private:
    void note(std::string state);

    std::mutex changes_;
    WriterRun run_;
    std::filesystem::path has_run_;  // The folder in which the run was stored last.
    // The folder after the last copy. It is listed again only if another program has changed it.
    std::pair<std::filesystem::path, std::filesystem::file_time_type> last_seen_;
    mutable std::mutex state_mutex_;
    std::string state_;
};

}  // namespace cinnabar::log
