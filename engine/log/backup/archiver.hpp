// Copies segments to the pool's archive before a change lets the pool reuse them.
//
// The copy comes first and the change second, so no crash loses a segment, and recovery knows
// nothing of the archive. A failed copy refuses the change. Appends go on meanwhile.
#pragma once

#include <mutex>

#include "log/backup/archive.hpp"
#include "log/engine_base.hpp"
#include "pool/pool.hpp"

namespace cinnabar::log {

class Archiver {
  public:
    // The start of the note of an open that finds released records missing from the archive.
    static constexpr std::string_view kHole = "the archive lacks";

    Archiver(pool::Pool& pool, WritableEngine& engine) : pool_(pool), engine_(engine) {}
    // Call it once, after recovery. It adds what it has found to `notes`.
    Result<void> resume(std::vector<std::string>& notes);

    // Excludes other changes of low-water marks, and of the archive's name. The caller of the next
    // two methods holds it.
    std::unique_lock<std::mutex> lock() { return std::unique_lock(changes_); }
    Result<void> set_archive(const std::filesystem::path& folder);
    // If the pool has an archive, copies the segments of the stream that a low-water mark at `mark`
    // frees, or all of them if there is no mark. Then calls `change`.
    Result<void> archive_then(uint32_t number, std::optional<uint64_t> mark,
                              const std::function<Result<void>()>& change);

    // The end of the error of a full pool. It is empty if the archive holds no space back.
    std::string why_held() const;
    std::shared_ptr<ReadableStream> stream_of(uint32_t number) const;  // It is null if removed.

  private:
    uint64_t last_stream() const;
    Result<void> recover_row(std::vector<std::string>& notes);
    Result<void> begin_run();
    Result<void> store_run(const Archive& archive);
    Result<void> check_continues(const Archive& archive) const;
    Result<void> copy(const Archive& archive, ReadableStream& stream, format::LsnRange range,
                      std::vector<Segment>& pinned);
    void note(std::string state);

    pool::Pool& pool_;
    WritableEngine& engine_;
    std::mutex changes_;
    WriterRun run_;
    std::filesystem::path has_run_;  // The folder in which the run was stored last.
    // The folder after the last copy. It is listed again only if another program has changed it.
    std::pair<std::filesystem::path, std::filesystem::file_time_type> last_seen_;
    mutable std::mutex state_mutex_;
    std::string state_;
};

}  // namespace cinnabar::log
