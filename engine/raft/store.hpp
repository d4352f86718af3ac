// The store behind cinnabar::RaftLog, whose header states the behaviour.
//
// A writer holds `writing_` until its records are in the log and in the index, and forces without
// it. It changes the index under `index_mutex_`, and reads it without. A reader copies places under
// `index_mutex_`, and holds `reading_` while it uses them. A release waits for those readers.
#pragma once

#include <atomic>
#include <mutex>
#include <shared_mutex>

#include "base/fork_guard.hpp"
#include "raft/space.hpp"

namespace cinnabar::log {
class WritableStream;
}  // namespace cinnabar::log

namespace cinnabar::raft {

// The error for RaftOptions::must_exist.
tl::unexpected<Error> missing(const std::string& reason);

class Store {
  public:
    using Done = std::function<void(Result<void>)>;

    static Result<std::unique_ptr<Store>> open(Log log, const RaftOptions& options);
    Store(Log log, Stream stream, ServiceId service, bool is_read_only);
    Store(const Store&) = delete;
    ~Store() { (void)close(); }

    Result<void> write(std::span<const RaftChange> changes);
    Result<void> write_async(std::span<const RaftChange> changes, Done done);

    // Returns what `look` makes of the index.
    template <class Look>
    auto look_up(const Look& look) const -> decltype(look(std::declval<const Index&>())) {
        if (auto ok = usable(); !ok) return fail(std::move(ok.error()));
        const std::lock_guard lock(index_mutex_);
        return look(index_);
    }
    Result<std::vector<RaftEntry>> entries(uint64_t group, uint64_t begin, uint64_t end,
                                           uint64_t bytes_max) const;
    Result<std::optional<std::string>> get(uint64_t group, std::string_view key) const;

    const std::string& member() const { return index_.member(); }
    const Log& log() const { return log_; }
    Counters counters() const { return stream_.counters(); }
    Result<void> close();

  private:
    Result<void> claim(const RaftOptions& options, bool is_copied);
    Result<void> usable() const;
    Result<void> noting_failure(Result<void> result);
    // Returns the last record of the log, unless it was written before the open.
    Result<std::optional<Lsn>> submit(std::span<const RaftChange> changes);
    // The caller of these holds `writing_`.
    Result<void> append(const Batch& batch);
    Result<void> append(std::span<const Bytes> records);
    Result<void> make_room(const SegmentsWanted& wanted);
    Result<void> release_compacted();
    Result<void> vacate_below(Lsn end);
    Result<void> relocate_below(Lsn end);
    Result<void> relocate_segment(Lsn segment);
    Result<void> relocate_by_index(Lsn end);
    Result<void> go_on_without_archive(Error cause, const SegmentsWanted& wanted);

    Log log_;
    Stream stream_;
    cinnabar::log::WritableStream* const writer_;
    const ServiceId service_;
    const bool is_read_only_;
    const uint32_t process_ = begin_life();
    std::atomic<bool> has_ended_ = false;  // It is closed, or a force has failed.

    std::mutex writing_;
    std::optional<Lsn> last_record_;
    Lsn next_release_;  // After a release has failed, no release is tried before this LSN.
    mutable std::mutex index_mutex_;
    mutable std::shared_mutex reading_;
    Index index_;
};

}  // namespace cinnabar::raft
