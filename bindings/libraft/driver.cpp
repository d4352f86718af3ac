#include "driver.hpp"

#include <utility>

namespace cinnabar::libraft {

namespace {

constexpr uint64_t kRetryMilliseconds = 100;
constexpr int kInstallSnapshot = 5;  // The versions of libraft name this type differently.

RaftMemory<raft_snapshot> empty_snapshot(const SnapshotInfo& info) {
    auto snapshot = allocate<raft_snapshot>();
    raft_configuration_init(&snapshot->configuration);
    snapshot->index = info.index;
    snapshot->term = info.term;
    snapshot->bufs = allocate<raft_buffer>().release();
    snapshot->n_bufs = 1;
    return snapshot;
}

}  // namespace

Driver::Driver(uv_loop_t& loop, Storage storage, std::unique_ptr<WriterThread> writer,
               Health& health)
    : storage_(std::move(storage)),
      health_(health),
      scheduler_(loop, std::move(writer), [this] { step(); }) {}

// --- libraft's requests -------------------------------------------------------------------------

Result<Loaded> Driver::load() {
    Result<Loaded> loaded = storage_.load();
    if (loaded) {
        snapshot_ = loaded->stored_snapshot;
        queue_.emplace(loaded->first_index, std::span(loaded->entries.get(), loaded->count));
    }
    return loaded;
}

// A leader sends its entries after this call, so one that is too large does not stop the followers.
int Driver::append(raft_io_append* request, std::span<const raft_entry> entries) {
    if (!queue_) return RAFT_INVALID;
    for (const raft_entry& entry : entries)
        if (entry.buf.len > kRaftEntryBytesMax)
            health_.stop(fail(Errc::record_too_large,
                              "an entry has " + std::to_string(entry.buf.len) +
                                  " bytes; the limit is " + std::to_string(kRaftEntryBytesMax))
                             .value());
    queue_->append(request, entries);
    scheduler_.step_soon();
    return 0;
}

int Driver::truncate(uint64_t index) {
    if (!queue_ || index <= (put_ ? put_->snapshot->index : snapshot_.info.index))
        return RAFT_INVALID;
    queue_->truncate(index);
    scheduler_.step_soon();
    return 0;
}

// libraft marks a snapshot from the leader with `trailing` 0, but a program may configure that for
// the member's own snapshots too. So the log decides, by the rule of the Raft paper.
int Driver::put_snapshot(raft_io_snapshot_put* request, const raft_snapshot& snapshot,
                         unsigned trailing) {
    if (!queue_ || snapshot.index == 0 || snapshot.index < snapshot_.info.index)
        return RAFT_INVALID;
    if (put_) return RAFT_BUSY;
    const bool is_from_leader =
        snapshot.index > snapshot_.info.index && !queue_->has_entry(snapshot.index, snapshot.term);
    if (is_from_leader) queue_->restart_after(snapshot.index);
    put_ = Put{request, &snapshot, trailing, is_from_leader};
    scheduler_.step_soon();
    return 0;
}

// libraft 0.22 frees uninitialised pointers if this request fails. It gets an empty snapshot
// instead, which is never sent, because the member has stopped.
int Driver::get_snapshot(raft_io_snapshot_get* request) {
    if (snapshot_.info.index == 0) return RAFT_NOTFOUND;
    const auto result = std::make_shared<RaftMemory<raft_snapshot>>(empty_snapshot(snapshot_.info));
    scheduler_.run_in_pool(
        [result, stored = snapshot_] {
            return read_snapshot(stored).map(
                [&](RaftMemory<raft_snapshot> snapshot) { *result = std::move(snapshot); });
        },
        [this, request, result](const Result<void>& read) {
            if (!read) health_.stop(read.error());
            request->cb(request, result->release(), 0);
        });
    return 0;
}

// libraft 0.22.1 follows a null pointer if the leader's snapshot arrives while it stores its own.
// So the newest such message is delayed, which Raft allows for any message.
void Driver::receive(raft_message& message, std::function<void(raft_message&)> deliver) {
    if (message.type != kInstallSnapshot || !put_ || is_closing_) return deliver(message);
    held_ = HeldMessage{allocate<raft_message>(), message.server_address, std::move(deliver)};
    *held_->message = message;
}

void Driver::deliver_held_message() {
    const HeldMessage held = std::move(*held_);
    held_.reset();
    raft_message message = std::exchange(*held.message, {});
    message.server_address = held.address.c_str();
    held.deliver(message);
}

void Driver::drop_message(raft_io_send* request) {
    dropped_.push_back(request);
    scheduler_.step_soon();
}

void Driver::close(std::function<void()> closed) {
    is_closing_ = true;
    closed_ = std::move(closed);
    scheduler_.step_soon();
}

// --- Completing requests ------------------------------------------------------------------------

// Every callback may make further requests, or begin the close.
void Driver::step() {
    for (raft_io_send* const request : std::exchange(dropped_, {}))
        if (request->cb != nullptr) request->cb(request, RAFT_NOCONNECTION);
    if (is_closing_) return finish_closing();
    if (!queue_) return;
    complete_requests();
    if (can_write() && held_ && !put_) deliver_held_message();
    if (can_write() && put_ && put_->stage == Put::Stage::needs_file && !snapshot_waits_)
        write_snapshot_file();
    if (!can_write() || scheduler_.is_writing()) return;
    if (put_ && put_->stage == Put::Stage::needs_batch && !snapshot_waits_)
        write_snapshot_batch();
    else if (!is_installing() && !entries_wait_)
        write_entries();
}

bool Driver::is_installing() const {
    return put_ && put_->is_from_leader && put_->stage != Put::Stage::durable;
}

// libraft drops old entries when its snapshot completes, so their appends must complete first.
void Driver::complete_requests() {
    if (scheduler_.is_writing()) return;
    while (can_write() && !is_installing()) {
        raft_io_append* const request = queue_->take_durable();
        if (request == nullptr) break;
        request->cb(request, 0);
    }
    if (can_write() && put_ && put_->stage == Put::Stage::durable &&
        !queue_->has_request_up_to(put_->stored.info.index))
        complete_put();
}

void Driver::complete_put() {
    raft_io_snapshot_put* const request = put_->request;
    StoredSnapshot old = std::exchange(snapshot_, std::move(put_->stored));
    put_.reset();
    // Freeing the blocks of a large file takes long, whether at its removal or at its last close.
    if (old.info.index != 0)
        scheduler_.run_in_pool(
            [file = std::move(old.file)]() mutable {
                ::unlink(file.path().c_str());
                file = {};
                return Result<void>();
            },
            [](const Result<void>&) {});
    request->cb(request, 0);
}

void Driver::finish_closing() {
    if (scheduler_.has_work() || !closed_) return;
    while (raft_io_append* const request = queue_ ? queue_->take_any() : nullptr)
        request->cb(request, RAFT_CANCELED);
    if (const std::optional<Put> put = std::exchange(put_, {}))
        put->request->cb(put->request, RAFT_CANCELED);
    held_.reset();
    if (auto closed = storage_.log().close(); !closed) health_.stop(closed.error());
    scheduler_.close(std::exchange(closed_, {}));
}

// --- Writing ------------------------------------------------------------------------------------

void Driver::write_snapshot_file() {
    put_->stage = Put::Stage::writing_file;
    scheduler_.run_in_pool(
        [this, number = snapshot_.info.file_number + 1] {
            return storage_.folder()
                .write_snapshot(*put_->snapshot, number)
                .map([this](StoredSnapshot stored) { put_->stored = std::move(stored); });
        },
        [this](const Result<void>& written) {
            put_->stage = written ? Put::Stage::needs_batch : Put::Stage::needs_file;
            snapshot_waits_ = !written;
            if (!written) retry_later(written.error());
        });
}

// The batch has no entries, so it succeeds in a full pool.
void Driver::write_snapshot_batch() {
    const SnapshotInfo& info = put_->stored.info;
    std::vector<RaftChange> batch =
        queue_->snapshot_batch(info.index, info.term, put_->trailing, put_->is_from_leader);
    put_->value = encode(info);
    batch.push_back(RaftChange::put(kGroup, kSnapshotKey, put_->value));
    write(std::move(batch), [this](const Result<void>& written) {
        snapshot_waits_ = !written;
        if (!written) return retry_later(written.error());
        queue_->note_batch_durable();
        put_->stage = Put::Stage::durable;
        entries_wait_ = false;
        health_.note_success();
    });
}

void Driver::write_entries() {
    const Result<RaftGroup> group = storage_.log().group(kGroup);
    if (!group) return health_.stop(group.error());
    std::vector<RaftChange> batch = queue_->entry_batch(group->last_index, batch_bytes_max_);
    if (batch.empty()) return;
    uint64_t bytes = 0;
    for (const RaftChange& change : batch) bytes += change.data.size() + 1;
    if (!storage_.is_quick(bytes, *group))
        return write(std::move(batch), [this, bytes](const Result<void>& written) {
            note_entries_written(written, bytes);
        });
    note_entries_written(attempt([&] { return storage_.log().write(batch); }), bytes);
    complete_requests();
    if (held_ || !queue_->is_stored()) scheduler_.step_soon();
}

void Driver::write(std::vector<RaftChange> batch, Scheduler::Done done) {
    scheduler_.run_in_writer(
        [this, batch = std::move(batch)] { return storage_.log().write(batch); }, std::move(done));
}

// Before entries wait for space, smaller batches are tried. Then the entries that the snapshot
// covers are discarded: they only spare a slow follower that snapshot after this member's restart.
void Driver::note_entries_written(const Result<void>& result, uint64_t bytes) {
    if (result) {
        queue_->note_batch_durable();
        batch_bytes_max_ = std::min(2 * batch_bytes_max_, kBatchBytesMax);
        if (!put_ || put_->stage == Put::Stage::durable) health_.note_success();
        return;
    }
    if (status_of(result.error().code) == RAFT_NOSPACE && can_write()) {
        if (batch_bytes_max_ > 1) {
            batch_bytes_max_ = (std::min(batch_bytes_max_, bytes) + 1) / 2;
            return;
        }
        const uint64_t covered =
            (put_ && put_->stage == Put::Stage::durable ? put_->stored : snapshot_).info.index;
        if (const auto group = storage_.log().group(kGroup); group && group->first_index <= covered)
            return write({RaftChange::compact_to(kGroup, covered)},
                         [this](const Result<void>& compacted) {
                             entries_wait_ = !compacted;
                             if (!compacted) retry_later(compacted.error());
                         });
    }
    entries_wait_ = true;
    retry_later(result.error());
}

void Driver::retry_later(const Error& error) {
    if (!can_retry(error.code)) return health_.stop(error);
    health_.note_waiting(error);
    scheduler_.step_after(kRetryMilliseconds, [this] { entries_wait_ = snapshot_waits_ = false; });
}

}  // namespace cinnabar::libraft
