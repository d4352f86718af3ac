// Runs libraft's asynchronous requests on a Storage, from the loop's thread.
//
// libraft 0.22 aborts if such a request fails before the close. So a write without space waits and
// is retried, and after any other error the member stops: its requests stay until the close, and
// its messages are dropped. Requests complete in order, and never within the call that has made
// them.
#pragma once

#include <optional>

#include "health.hpp"
#include "scheduler.hpp"
#include "storage.hpp"
#include "write_queue.hpp"

namespace cinnabar::libraft {

class Driver {
  public:
    Driver(uv_loop_t& loop, Storage storage, std::unique_ptr<WriterThread> writer, Health& health);

    Storage& storage() { return storage_; }
    bool has_loaded() const { return queue_.has_value(); }
    bool is_closing() const { return is_closing_; }

    // Call it once, before the next four, which return libraft's status. Each request has its
    // callback set.
    Result<Loaded> load();
    int append(raft_io_append* request, std::span<const raft_entry> entries);
    int truncate(uint64_t index);
    int put_snapshot(raft_io_snapshot_put* request, const raft_snapshot& snapshot,
                     unsigned trailing);
    int get_snapshot(raft_io_snapshot_get* request);
    // Takes a message of the network, and passes it to libraft with `deliver`.
    void receive(raft_message& message, std::function<void(raft_message&)> deliver);
    // Completes the request without sending its message.
    void drop_message(raft_io_send* request);

    // Cancels the requests and closes the pool. `closed` may destroy this object.
    void close(std::function<void()> closed);

  private:
    struct Put {
        enum class Stage { needs_file, writing_file, needs_batch, durable };

        raft_io_snapshot_put* request;
        const raft_snapshot* snapshot;
        unsigned trailing;
        bool is_from_leader;
        Stage stage = Stage::needs_file;
        StoredSnapshot stored = {};
        std::string value = {};  // The batch refers to it.
    };

    struct HeldMessage {
        RaftMemory<raft_message> message;
        std::string address;
        std::function<void(raft_message&)> deliver;
    };

    void step();
    void deliver_held_message();
    bool can_write() const { return !is_closing_ && !health_.has_stopped(); }
    bool is_installing() const;
    void complete_requests();
    void complete_put();
    void write_snapshot_file();
    void write_snapshot_batch();
    void write_entries();
    void write(std::vector<RaftChange> batch, Scheduler::Done done);
    void note_entries_written(const Result<void>& result, uint64_t bytes);
    void retry_later(const Error& error);
    void finish_closing();

    static constexpr uint64_t kBatchBytesMax = uint64_t{1} << 20;

    Storage storage_;
    Health& health_;
    std::optional<WriteQueue> queue_;
    StoredSnapshot snapshot_;  // It is the newest one of which libraft has been notified.
    std::optional<Put> put_;
    std::optional<HeldMessage> held_;
    std::vector<raft_io_send*> dropped_;
    uint64_t batch_bytes_max_ = kBatchBytesMax;
    bool entries_wait_ = false;  // These two are set until the next retry.
    bool snapshot_waits_ = false;
    bool is_closing_ = false;
    std::function<void()> closed_;
    Scheduler scheduler_;
};

}  // namespace cinnabar::libraft
