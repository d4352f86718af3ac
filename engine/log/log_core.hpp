// A log over a pool file: the pool, its medium, and the engine that runs on it.
#pragma once

#include "base/fork_guard.hpp"
#include "log/backup/archiver.hpp"
#include "log/read/record_waits.hpp"
#include "log/space/grower.hpp"
#include "log/write/forcer.hpp"
#include "pool/file/pool_view.hpp"

namespace cinnabar {

class LogCore {
  public:
    static Result<std::shared_ptr<LogCore>> open(const std::filesystem::path& path,
                                                 const OpenOptions& options);
    virtual ~LogCore() = default;

    // For whoever brings a core of his own: tests, on media of theirs.
    static Log as_log(std::shared_ptr<LogCore> core) { return Log(std::move(core)); }
    static const LogCore& behind(const Log& log) { return *log.core_; }

    // The service's last incarnation, if a copy, a restore or a salvage has made the pool since it
    // began. Otherwise it is 0.
    static uint32_t last_life_in_original(const Log& log, ServiceId service);
    // The file of a log that is open for writing. Errors: as writable().
    static Result<os::File> file_of(const Log& log);
    // It is all zeros unless the log is open for writing.
    static format::PoolId pool_id_of(const Log& log);
    // The caller holds the Stream. It is null if the log is read-only.
    static log::WritableStream* writer_of(const Log& log, const std::string& stream);

    const OpenReport& report() const { return report_; }
    bool is_read_only() const { return !pool_; }
    // These two are only for a log that is not read-only.
    pool::Pool& pool() { return *pool_; }
    log::WritableEngine& writer() const { return static_cast<log::WritableEngine&>(*engine_); }
    const MediumInfo& medium() const { return pool_ ? pool_->medium() : view_->medium(); }
    uint64_t segment_bytes() const { return segment_bytes_; }
    uint64_t file_bytes() const { return pool_ ? pool_->file_bytes() : view_->file_bytes(); }
    std::vector<pool::StreamInfo> streams() const {
        return pool_ ? pool_->streams() : pool::streams_in(*view_->space());
    }
    std::vector<pool::ServiceInfo> services() const {
        return pool_ ? pool_->services() : pool::services_in(*view_->space());
    }
    uint64_t max_pool_bytes() const { return max_pool_bytes_; }
    Result<void> grow(uint64_t pool_bytes) { return grower_->grow_to(pool_bytes); }
    Result<void> check_path() const { return pool_ ? pool_->check_path() : Result<void>{}; }
    log::ReadableEngine& engine() const { return *engine_; }
    log::RecordWaits& record_waits() const { return *record_waits_; }

    // Not in a child after fork. There it is not destroyed either: other threads of the parent may
    // have been changing what it holds, in the middle of which the child has it. leave() unmaps.
    bool is_own() const { return alive_word().load(std::memory_order_relaxed) == life_; }
    void leave();

    // Errors that any call gives first: forked, failed (closed), and read_only where it writes.
    Result<void> usable() const;
    Result<void> writable() const;

    Result<pool::StreamInfo> find_stream(std::string_view name) const;
    Result<pool::ServiceInfo> find_service(ServiceId service) const;

    Result<uint32_t> claim(ServiceId service);
    // These implement the calls of Log that may let the pool reuse segments.
    Result<void> release(ServiceId service, Lsn to);
    Result<ServiceId> add_service(std::string_view stream, std::string_view name, HoldFrom from);
    Result<void> remove_service(ServiceId service);
    Result<void> remove_stream(std::string_view name);
    Result<void> set_archive(const std::filesystem::path& folder);
    std::filesystem::path archive() const;

    const std::filesystem::path& mirror() const { return mirror_; }
    // What is wrong with a mirrored pool's files outside of the log.
    Result<std::vector<Damage>> check_mirror_files() const;

    Result<void> close();

  protected:
    explicit LogCore(pool::Pool pool)
        : pool_(std::move(pool)),
          segment_bytes_(pool_->space().segment_bytes),
          max_pool_bytes_(pool_->superblock().max_pool_bytes) {}
    Result<void> start(std::unique_ptr<log::WritableEngine> engine);
    // At the end of close().
    virtual Result<void> unmap();

    std::optional<pool::Pool> pool_;  // A read-only log has a view instead.
    OpenReport report_;
    std::filesystem::path mirror_;
    std::optional<log::Archiver> archiver_;
    std::optional<log::Grower> grower_;  // Its thread ends in close().
    std::optional<log::Forcer> forcer_;  // So does this one's.

  private:
    explicit LogCore(std::shared_ptr<pool::PoolView> view);
    void allow_appends(bool is_allowed);
    std::optional<uint64_t> lowest_mark_without(const pool::ServiceInfo& service) const;

    const std::shared_ptr<pool::PoolView> view_;
    const uint64_t segment_bytes_;
    const uint64_t max_pool_bytes_;
    const uint32_t life_ = begin_life();
    const std::shared_ptr<log::RecordWaits> record_waits_ = std::make_shared<log::RecordWaits>();
    bool closed_ = false;
    bool has_claimed_ = false;  // The archiver's lock guards it.
    std::unique_ptr<log::ReadableEngine> engine_;
};

}  // namespace cinnabar
