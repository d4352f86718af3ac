// The log: streams of records in one pool file on storage-class memory, or on an ordinary file.
//
// Threads. A Log and its Streams may be used from any thread at any time, except that a stream
// created with one writer is appended to and forced by one thread, the first that does so (another
// one is refused, wrong_thread; one that was started when that one had ended may be taken for it).
// close(), moving and destruction need that no other call is running. The library starts threads
// only for its parallel recovery, while a pool grows ahead of need, to sync a mirror on a disk, and
// for request_force, force_lazy_within and wait_async. It installs a signal handler only for
// SIGABRT, while libpmemobj writes to a disk; bus_error.hpp offers one for SIGBUS. After fork,
// every call on the parent's log fails with `forked` in the child, which may open logs of its own.
//
// Locking. A pool is open for writing in one place at a time, on overlayfs too. A child of fork()
// does not keep the lock. A copy of the file can be open beside the original. Any number of
// read-only opens, in any process, work beside the writer. FORMAT.md, section 12, has the details.
//
// Ownership. A Stream and a Reader keep the log's insides alive; after Log::close they fail with
// `failed`. Bytes handed to append are copied before it returns. Bytes of a Record stay valid as
// long as its Reader stands on that record or a later one of the same segment, and never longer
// than the Reader or the open log. Those of a large record are valid until the Reader's next call.
//
// Large records. A record of more than Stream::record_bytes_max() is stored as several frames, and
// a crash leaves all of it or nothing. The stream's other writers wait while it is written. It
// cannot use a reservation or the restart reserve. The first large record, atomic batch, truncation
// or growth sets a feature bit in the pool, after which release 0.1.0 refuses to open it.
//
// Group commit. In the page domain one msync serves all threads that wait for a force, in every
// stream of the pool. If it fails, each of them gets `io`. pthread_cancel does not interrupt it.
// On a disk, a record of about a page or more is written with a system call. If that fails, the
// append returns `io` even if it is lazy, and the pool has failed as after a failed force. The
// same holds for a small record that closely follows a much larger one.
//
// The file. If the file of a writable log is removed, replaced or overwritten, the log fails within
// a quarter of a second: the call that forces next returns `replaced`, and later calls `failed`. If
// the mirror is removed or replaced, the first error is `mirror_lost`. close() and check() report
// these at once. After an overwrite, any call that changes the log may return `replaced`.
//
// Errors that any call may return: forked; failed (the log was closed, or an earlier force failed:
// what was not durable then may be lost; reopen the log to learn what survived); io (this force
// failed: as `failed`, with the system's reason). create, open and check also return no_memory and
// no_resource (no file descriptor). Recovery does without threads that the system refuses.
#pragma once

#include <chrono>
#include <cstdint>
#include <filesystem>
#include <functional>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "cinnabar/bulk.hpp"
#include "cinnabar/medium.hpp"
#include "cinnabar/result.hpp"
#include "cinnabar/types.hpp"
#include "cinnabar/wait.hpp"

namespace cinnabar {

// The longest record. The free space of the pool limits it too.
inline constexpr uint64_t kLargeRecordBytesMax = uint64_t{128} << 30;

struct CreateOptions {
    uint64_t pool_bytes = uint64_t{64} << 20;    // size of the file
    uint64_t segment_bytes = uint64_t{1} << 20;  // power of two, 2 KiB to 1 GiB
    // Whoever has the pool open for writing grows it up to this size, at most 255 GiB: by a quarter
    // (8 to 256 MiB) when less than a fifth is free, and at once when an append needs more. 0: the
    // pool keeps its size.
    uint64_t max_pool_bytes = 0;
    // The path may be a DAX device such as /dev/dax0.0. The pool then takes its first pool_bytes,
    // and max_pool_bytes must be 0. A device that holds anything but zeros is refused with
    // already_exists, unless this is set, which erases all of it. A file is never overwritten.
    bool overwrite_device = false;
};

// The pool runs out of segments.
struct LowSpace {
    std::string stream;          // that asked for space; at open, the largest
    uint32_t segments_free = 0;  // beyond those kept back
    std::string holder;          // who holds the pool's space, in words
};

struct OpenOptions {
    // Nothing is written to the file, damage does not refuse the open (the report has it), and the
    // verified part can be read. Records that could not be made durable are marked in Record.
    // It needs only read permission, and does not keep a writer out. While there is one, the
    // streams follow it: their frontiers are its durable frontier, and their readers hold no space.
    bool read_only = false;
    Emulate emulate = Emulate::no;
    ModelledLatency modelled;
    std::chrono::milliseconds lock_timeout{0};  // how long to wait for another process
    // Segments that are prepared ahead, at open and by release, for all streams together. On a
    // disk, forces prepare up to so many more once half are taken, and an append that finds none
    // left finishes that.
    uint32_t spare_segments = 4;
    // Called when a stream takes a segment and fewer than `low_space_segments` are left free, and
    // before an append or a reservation is refused with `full`. 0 means a quarter of the segments,
    // and at least 2; for a Node, also what its records and its largest checkpoint take, and a 32nd
    // of the pool. It runs in the appending thread, outside of every lock: release() and
    // carry_forward() may be called from it. Its own appends and carried copies do not call it.
    // open() does not call it, because it could not use the log yet: see OpenReport::low_space.
    uint32_t low_space_segments = 0;
    std::function<void(const LowSpace&)> on_low_space;
    // Write forced frames with cached stores and flushes instead of non-temporal stores.
    bool forced_cached = false;
    // Opens a pool for writing that would be refused with unsafe_shutdown. The acceptance is
    // durable, so later opens do not need this.
    bool accept_unsafe_shutdown = false;
    // A thread of the log begins to force each lazy record at most this long after its append, or
    // when the previous force has ended. It must be above 0, and at most 24 hours.
    std::optional<std::chrono::milliseconds> force_lazy_within = {};
};

// How a stream is appended to, fixed at its creation.
enum class Writers : uint8_t { one, many };

// Where a new service's mark is.
enum class HoldFrom : uint8_t { low_water, durable };

// Does the pool keep segments back for a stream, so that a full log can still be written to by who
// must: by reservations, carried copies, and one checkpoint of each service until a segment is
// released? Fixed at the stream's creation. It costs a segment for each such stream, and two more
// for the pool; only from a full log on does it make a difference. A checkpoint that a killed life
// wrote has used its space: release with the one that is found in the log instead of writing
// another, or lives that end between the two use up the reserve.
enum class Reserve : uint8_t { no, yes };

class Reservation;

struct AppendOptions {
    Durability durability = Durability::forced;
    ServiceId service = {};              // 0: none. Kept with the record; not looked up
    uint16_t kind = 0;                   // the service's own
    std::optional<Lsn> previous = {};    // origin of the same transaction's previous record
    Reservation* reservation = nullptr;  // draws its space from here
    bool checkpoint = false;  // this is the checkpoint with which `service` will release space
};

struct RecordLabel {
    ServiceId service = {};
    uint16_t kind = 0;
};

// These apply to every record of a batch.
struct BatchOptions {
    Durability durability = Durability::forced;
    ServiceId service = {};  // 0: none. Kept with the records; not looked up
    uint16_t kind = 0;       // the service's own
    bool atomic = false;     // A crash leaves all records or none. That takes 64 more bytes.
    // If it is not empty, it has one element for each record, in place of `service` and `kind`.
    std::span<const RecordLabel> labels = {};
};

// A record is known by its origin, the LSN that append returned for it. Carried forward, it stands
// at another LSN and keeps its origin.
struct Record {
    Lsn lsn;     // where it stands; equals origin, but for a copy
    Lsn origin;  // where it was first written
    Durability durability = Durability::lazy;
    ServiceId service;
    uint16_t kind = 0;
    std::optional<Lsn> previous;  // origin of the same transaction's previous record
    bool known_durable = true;    // false: seen by a read-only open that could not flush it
    Bytes payload;
    uint64_t payload_bytes = 0;  // Exceeds payload.size() only after Reader::next_in_pieces.
};

// Damage: bytes that must verify and do not.
struct Damage {
    std::string stream;   // empty: not a stream's
    std::string verdict;  // "corrupt_sum", ...: FORMAT.md lists them
    std::optional<Lsn> lsn;
    ByteRange range;
    bool in_mirror = false;   // The range is in the pool's mirror (mirror.hpp).
    bool repairable = false;  // The other file has these bytes intact, so nothing is lost.

    friend bool operator==(const Damage&, const Damage&) = default;
};

// What recovery found in one stream, and did.
struct StreamReport {
    std::string name;
    uint32_t segments = 0;
    Lsn begin;      // of the oldest segment kept
    Lsn low_water;  // nothing below it is needed
    Lsn testified;  // greatest durable frontier that any frame states
    Lsn end;        // recovery's cut: the log ends here
    std::string
        end_verdict;  // why: "unwritten", "stale", "torn", "end of segment", "durable frontier"
    uint64_t frames_verified = 0;  // from the testified frontier on, link frames and pads too
    uint64_t bytes_verified = 0;
    uint64_t bytes_flushed = 0;     // made durable before anything was delivered
    uint64_t lines_erased = 0;      // behind the cut
    uint32_t segments_renewed = 0;  // behind the cut: given a new generation
};

struct OpenReport {
    std::vector<StreamReport> streams;
    std::vector<Damage> damage;  // empty unless the open is read-only
    // Survivable oddities, one sentence each; also what serves where the system lacks membarrier
    // or wiping on fork.
    std::vector<std::string> notes;
    uint64_t recovery_ns = 0;
    // The pool was open during an unsafe shutdown of its device: acknowledged records may be
    // missing, even if the report is clean. A note says so too.
    bool unsafe_shutdown = false;
    std::optional<LowSpace> low_space;  // Set if a writable pool is low on space already.
    // A read-only open found a writer. It has then verified nothing: use Log::check.
    bool has_writer = false;
    // A read-only open reads only one file of a mirrored pool, for this reason. A note says so too.
    std::optional<Error> mirror_error;
    bool clean() const { return damage.empty(); }
};

// Work done on the medium since open. Maintenance (new segments, marks) is counted apart.
struct Counters {
    uint64_t records = 0;
    uint64_t forces = 0;  // forced appends and force() calls that had work to do
    uint64_t payload_bytes = 0;
    uint64_t fences = 0;  // in the page domain: msync calls that were led for this stream
    uint64_t lines = 0;   // 64-byte lines flushed or stored non-temporally
    uint64_t bytes = 0;   // stored, headers and fill included
    uint64_t maintenance_fences = 0;
    uint64_t maintenance_lines = 0;
    uint64_t maintenance_bytes = 0;
};

class ReadableStream;
class ReaderCore;
class RecordWriterCore;
class LogCore;
struct ReservedSpace;

// Log space promised by a stream: records that draw on it are not refused for a full log. Gives
// back at destruction what was not used. Held in this process only: after a restart, whoever must
// still write reserves again, before ordinary work is admitted (Stream::reserve_again). One thread
// at a time. Keeps the log's insides alive.
class Reservation {
  public:
    Reservation(Reservation&&) noexcept;
    Reservation& operator=(Reservation&&) noexcept;
    ~Reservation();

    // Bytes of the log that are left; a record takes its size and 32 bytes, rounded up to 64.
    uint64_t bytes_left() const;

  private:
    friend struct ReservedSpace;
    explicit Reservation(std::unique_ptr<ReservedSpace> space);
    std::unique_ptr<ReservedSpace> space_;
};

// Reads the records of a stream in LSN order, up to the frontier it was opened with at the time of
// each call. It never blocks a writer. In a log that is open for writing it pins the segment it
// stands on. In a read-only log it copies each record instead, and the writer may overtake it. One
// thread at a time.
class Reader {
  public:
    Reader(Reader&&) noexcept;
    Reader& operator=(Reader&&) noexcept;
    ~Reader();

    // The next record, or nothing when the frontier is reached (call again later). Of a record and
    // its copies that were carried forward, the first that the reader meets is delivered.
    // Errors: corrupt (lsn and range say where; a further call says the same), gap (records stood
    // here that a salvage could not save; lsn and range say where; a further call goes on behind
    // it), below_low_water (the position was released before the reader stood on it), no_memory
    // (for a large record), discarded (the writer of a read-only log has truncated the record that
    // was delivered last; a further call goes on with the records that were appended after that),
    // replaced (another file has taken the name of a read-only log, or has overwritten it).
    Result<std::optional<Record>> next();

    // The same, but waits for a record. Returns nothing when the time is over.
    Result<std::optional<Record>> next(std::chrono::nanoseconds timeout);
    // Waits until the next call has a record or a gap to deliver. Returns false when the time is
    // over. Errors: as next(); replaced also if the file was removed.
    Result<bool> wait(std::chrono::nanoseconds timeout);
    // The same without a thread for each wait. wait.hpp has the rules, with the log in the place of
    // the node. Any other call of the reader cancels the wait, and so does its destruction. Closing
    // the log ends it with `failed`. An exception from `done` is printed to standard error.
    // Errors: invalid_argument, over_limit, no_resource.
    Result<PendingWait> wait_async(std::chrono::nanoseconds timeout,
                                   std::function<void(Result<bool>)> done);

    // As next(), in constant memory: the payload of a large record is only its first piece.
    // next_piece() returns the others in order, and then no bytes. Each is valid until the next
    // call. Any other call skips the remaining pieces. Errors: as next(). After an error of
    // next_piece(), discard the pieces that were delivered.
    Result<std::optional<Record>> next_in_pieces();
    Result<Bytes> next_piece();

    // Fills `records` with the next records, and returns their number. That is 0 only at the
    // frontier, but a call stops early at the end of a segment and before a large record or an
    // error. Errors: as next(); invalid_argument (`records` is empty).
    Result<size_t> next_many(std::span<Record> records);

    // The last record before the position, or nothing at Stream::oldest(). The position moves to
    // that record, so next() would return it again. Start at Stream::durable() to read a stream
    // backwards. Errors: as next().
    Result<std::optional<Record>> previous();

    // The record that is stored at `lsn`, in constant time. The position moves past it.
    // Errors: below_low_water, never_appended (it is beyond the frontier), invalid_argument (no
    // record starts there, or it was truncated), corrupt, gap.
    Result<Record> at(Lsn lsn);

    // The LSN that the next call starts from.
    Lsn position() const;

  private:
    friend class Stream;
    explicit Reader(std::unique_ptr<ReaderCore> core);
    std::unique_ptr<ReaderCore> core_;
};

// Appends one record in pieces, in constant memory. The record exists only once finish() has
// succeeded: an error, a crash or the destructor abandons it and frees its space. Once more than
// 1 MiB or Stream::record_bytes_max() has been written, the stream's other writers wait for the end
// of the record, and appends of the same thread are refused with invalid_argument. One thread at a
// time. Keeps the log's insides alive.
class RecordWriter {
  public:
    RecordWriter(RecordWriter&&) noexcept;
    RecordWriter& operator=(RecordWriter&&) noexcept;
    ~RecordWriter();

    // Errors: as Stream::append; ended (the record was finished or abandoned).
    Result<void> write(Bytes bytes);
    // Returns the record's LSN. Durability is as for Stream::append, and errors are as for write().
    Result<Lsn> finish();
    void abandon();

  private:
    friend class Stream;
    explicit RecordWriter(std::unique_ptr<RecordWriterCore> core);
    std::unique_ptr<RecordWriterCore> core_;
};

// How far a reader goes.
enum class Frontier : uint8_t {
    durable,    // what survives a crash
    published,  // what is written; must not leave this process before it is durable
};

class Stream {
  public:
    const std::string& name() const;
    Writers writers() const;

    // Appends one record and returns its LSN. Forced: the record and everything before it in this
    // stream is durable at return. Lazy: it is published at return, as soon as its predecessors
    // are. On error nothing was appended, but for `failed` and `io`: then the record may or may not
    // survive.
    // Errors: invalid_argument (an empty record; `previous` not below this record or more than
    // 2^31 lines back; a reservation of another stream or with too little left; a checkpoint of no
    // service), record_too_large (over kLargeRecordBytesMax), full (who holds the space is named,
    // and what makes room; not with a reservation; also at the end of a stream's LSNs, after 2^32 -
    // 2 segments), read_only, wrong_thread, failed.
    Result<Lsn> append(Bytes record, const AppendOptions& options = {});
    // The same with the record gathered from several pieces.
    Result<Lsn> append(std::span<const Bytes> pieces, const AppendOptions& options = {});

    // The same for a record whose length is not known, or that is not in memory.
    // Errors: invalid_argument (a reservation), read_only, wrong_thread, failed.
    Result<RecordWriter> begin_record(const AppendOptions& options = {});

    // Appends each element of `records` as a record of its own, in order and with no record of
    // another thread between them, and returns the LSN of the last. `lsns` is empty, or has one
    // element for each record and receives their LSNs. Threads and durability are as for append.
    // A forced batch costs one fence, or one sync on a disk. A batch may be as large as the free
    // space; one of more than a quarter segment may span segments, costs a fence for each of them,
    // and makes the stream's other writers wait. Unless BatchOptions::atomic is set, a crash before
    // the batch is durable may leave any prefix of it. On error nothing was appended, but for
    // `failed` and `io`.
    // Errors: invalid_argument (an empty batch, an empty record, the size of `lsns` or `labels`),
    // record_too_large (the message has the index), full, read_only, wrong_thread, failed.
    Result<Lsn> append_batch(std::span<const Bytes> records, const BatchOptions& options = {},
                             std::span<Lsn> lsns = {});

    // Discards every record whose LSN is greater than `lsn`, also from the middle of a batch.
    // Durable at return, with all records that remain; a crash discards all of them or none. Their
    // LSNs are not used again, and their space is free once the low-water mark has passed it. It
    // needs no free space, and takes about as long as writing the records did.
    // Errors: below_low_water (released records would be discarded), never_appended, pinned (a
    // Reader of this Log is in a segment that would change), invalid_argument (the stream belongs
    // to a Node; a record up to `lsn` was carried forward beyond it), corrupt, read_only,
    // wrong_thread, failed.
    Result<void> truncate_after(Lsn lsn);

    // Promises space for `records` records of up to `record_bytes` each. Any thread.
    // Errors: invalid_argument (a size or number of 0; the stream was created without
    // Reserve::yes), record_too_large (over record_bytes_max()), full, read_only.
    Result<Reservation> reserve(uint64_t record_bytes, uint32_t records = 1);
    // The same for what an earlier life of the log had promised. It cannot fail with `full` if no
    // more is asked for than was promised then, and nothing was appended before in this life.
    Result<Reservation> reserve_again(uint64_t record_bytes, uint32_t records = 1);

    // Copies records that are still needed to the end of the stream, so that the space where they
    // stand can be released: copies first, then release(). Records are named by the LSN where they
    // stand, a record's or a copy's, and not below the low-water mark; a copy keeps origin,
    // service, kind and payload. Returns where each record stands then, durable. The first call
    // reads the log once, for copies that are there already. A crash between the copies and the
    // release leaves both; a reader delivers the first it meets. Say in `release_to` how far you
    // mean to release: what stands at or above that already is not copied again, so that lives
    // which end before they release do not fill the log with copies. Nothing may be carried of
    // work whose outcome is in the log already: the copy would outlive the outcome.
    // Errors: below_low_water, never_appended, invalid_argument (no record stands there), corrupt,
    // full, read_only, wrong_thread, failed. Some copies may have been made then; they do no harm.
    Result<std::vector<Lsn>> carry_forward(std::span<const Lsn> records,
                                           std::optional<Lsn> release_to = {});

    // The end of the oldest segment: that segment is free once every service released up to it.
    Lsn oldest_end() const;

    // Where a record stands now: at its origin, or, if that is below the low-water mark, at its
    // newest copy. The first call for a record from before the open reads the log once.
    // Errors: below_low_water (it was released, and not carried forward), never_appended, corrupt.
    Result<Lsn> locate(Lsn origin) const;

    // Makes the record at `lsn`, and everything before it, durable. Any thread may force a stream
    // of many writers; a one-writer stream is forced by its writer.
    // Errors: never_appended, read_only, wrong_thread, failed.
    Result<void> force(Lsn lsn);

    // The same without waiting: on_durable, signal_durable or wait_durable reports the result. In
    // the page domain a thread of the log does the sync, which also serves all other requests and
    // blocking writers. The first request starts that thread, and close() finishes the requests
    // that are left. On persistent memory the record is durable at return. A request takes no
    // memory, so the records in flight are limited only by the pool's space.
    // Errors (then nothing was requested): as force; no_resource, no_memory (the thread).
    Result<void> request_force(Lsn lsn);

    // Waits until the record at `lsn` is durable because somebody else forced it.
    // Errors: never_appended, timed_out, failed.
    Result<void> wait_durable(Lsn lsn, std::optional<std::chrono::nanoseconds> timeout = {});

    // The same without a thread that waits. The callback is called once, with the durable frontier
    // when it has passed the record at `lsn`, or with `failed` when the pool failed or was closed
    // before: in the thread that raised durable, or in this call if it is durable already. It must
    // not block or throw, and must not call or destroy this log. Errors (then it is never called):
    // never_appended; invalid_argument (an empty function).
    Result<void> on_durable(Lsn lsn, std::function<void(Result<Lsn>)> callback);
    // Adds 1 to an eventfd at that moment; the caller owns it and reads durable() or tries again
    // to learn which of the two happened.
    Result<void> signal_durable(Lsn lsn, int event_fd);

    // The frontiers; durable() <= published() <= appended().
    Lsn durable() const;
    Lsn published() const;
    Lsn appended() const;
    Lsn low_water() const;  // no service needs a record below it
    // The oldest LSN that can be read: the low-water mark, or the start of the archive, whose
    // folder is listed for that. Errors: as Log::set_archive.
    Result<Lsn> oldest() const;

    // The longest record that is one frame: about a quarter segment. Longer ones are large records.
    uint64_t record_bytes_max() const;
    Counters counters() const;

    // A reader from `from` on, or from the low-water mark. `from` is the LSN of a record, or a
    // frontier. Below the low-water mark it reads the archive, if there is one. Errors:
    // below_low_water, never_appended; corrupt (the log of a damaged pool ends below its low-water
    // mark).
    Result<Reader> read(std::optional<Lsn> from = {}, Frontier frontier = Frontier::durable) const;

  private:
    friend class Log;
    explicit Stream(std::shared_ptr<ReadableStream> core);
    std::shared_ptr<ReadableStream> core_;
};

struct StreamInfo {
    std::string name;
    Writers writers = Writers::one;
    Reserve reserve = Reserve::no;
};

struct ServiceInfo {
    ServiceId service;
    std::string name;
    std::string stream;
    Lsn low_water;
    uint32_t restored = 0;  // as skip_lives was told last; 0: never
    // The pool was made by a copy, a restore or a salvage, and new_life was last called in the
    // original. Log::claim has further cases. It is false in a read-only log.
    bool is_copied = false;
    bool owns_pool = false;  // See Log::claim.
};

class Log {
  public:
    // Creates a pool file, or leaves nothing behind. The file and its directory entry are durable
    // at return. It has no streams. Mode 0600.
    // Errors: already_exists, not_found (the directory), permission, disk_full, cannot_map,
    // invalid_argument (sizes; a device other than a DAX device; CINNABAR_CPU_PATH, as for open),
    // io, locked (the DAX device is in use).
    static Result<void> create(const std::filesystem::path& path,
                               const CreateOptions& options = {});

    // Opens a pool and recovers every stream: verifies what is not testified durable, makes durable
    // what it accepts, erases what it cuts; only then returns. If the pool is on a disk and was not
    // closed without an error, its page cache is dropped first, and only the device is trusted.
    // Errors: not_found, permission, locked (the message names the process), not_a_pool,
    // wrong_layout, truncated, unsupported_version, cannot_map, io; disk_full (a sparse or
    // reflinked copy gets its own blocks first, and there are too few); unsafe_shutdown (only for
    // writing, as are mirror_lost and mirror_mismatch); invalid_argument (libpmem is told by
    // PMEM_IS_PMEM_FORCE to take a file for persistent memory, and the open for writing is not
    // emulated; the environment variable CINNABAR_CPU_PATH names no checksum path that this
    // processor has); corrupt (nothing of the log was written). Of damage in the log itself a
    // read-only open returns no error: it reads what verifies. What lies before the log no open can
    // do without, and salvage_pool can.
    static Result<Log> open(const std::filesystem::path& path, const OpenOptions& options = {});

    Log(Log&&) noexcept;
    Log& operator=(Log&&) noexcept;
    ~Log();  // as close(), errors ignored

    const OpenReport& report() const;
    const MediumInfo& medium() const;
    uint64_t pool_bytes() const;      // size of the file
    uint64_t max_pool_bytes() const;  // as in CreateOptions
    uint64_t segment_bytes() const;
    uint32_t segments_free() const;       // 0 after close and in a forked child
    uint32_t segments_kept_back() const;  // of the free ones: see Reserve
    uint32_t segments_total() const;

    // Makes the file this long, rounded down to a page, and adds the segments that fit. It may
    // exceed max_pool_bytes(). Appends go on meanwhile. Durable at return; after an error or a
    // crash the pool has all its records, and the old segments or the new ones. Errors:
    // invalid_argument (below the present size, or above 255 GiB), disk_full, read_only, no_memory,
    // no_resource, io.
    Result<void> grow(uint64_t pool_bytes);

    // Streams. Adding and removing is durable at return. (These rows are libpmemobj's transactions:
    // where the system cannot write one back, it ends the process.)
    // Errors: already_exists, not_found, invalid_argument (the name), full (the table; too few free
    // segments for a reserve), read_only, pinned (removing a stream that has services, or that
    // somebody holds).
    Result<Stream> add_stream(std::string_view name, Writers writers,
                              Reserve reserve = Reserve::no);
    Result<void> remove_stream(std::string_view name);
    Result<Stream> stream(std::string_view name);
    std::vector<StreamInfo> streams() const;  // empty after close, as services()

    // Services hold log space: a stream keeps everything from the lowest low-water mark of its
    // services on. A stream without a service releases nothing. A new service holds all that is
    // there, or nothing that is durable by now: so it takes no record for its own of one that was
    // removed, whose number it may get. Removing a service releases what it alone held.
    Result<ServiceId> add_service(std::string_view stream, std::string_view name,
                                  HoldFrom from = HoldFrom::low_water);
    Result<void> remove_service(ServiceId service);
    std::vector<ServiceInfo> services() const;

    // Begins another life of a service, and returns its number: 1, then 2. Durable at return, and
    // never given again to this service, nor by a copy that is made later: what the service numbers
    // in each life anew, it names with this beside, once for all. Such a service cannot be removed
    // (pinned).
    // Errors: not_found, full (2^32 - 1 lives), read_only.
    Result<uint32_t> new_life(ServiceId service);

    // As new_life, for a service that must never forget a record, such as a RaftLog. It also makes
    // the service the pool's owner, permanently. truncate_after, add_stream and add_service then
    // fail with invalid_argument, and so do release and appends in a Log that has not made this
    // call. The owner is_copied after skip_lives, and after one file of a mirrored pool has gone on
    // without the other, which may have had later records.
    Result<uint32_t> claim(ServiceId service);

    // For a pool that was restored from a copy: lives that were begun after the copy was made are
    // not in it. The next one gets a greater number than `last`, which has to be above all of
    // theirs: a time, say. Durable at return; ServiceInfo::restored remembers it.
    // Errors: not_found, invalid_argument (not above the lives that the pool knows), read_only.
    Result<void> skip_lives(ServiceId service, uint32_t last);

    // Raises a service's low-water mark: it needs no record that begins below `to`. Durable at
    // return; segments that nobody needs any more are free at once, oldest first, but not while a
    // reader stands on one or on one before it. A checkpoint that stands in for what is
    // released must be durable before, which is so when `to` is not above its LSN.
    // Errors: not_found, invalid_argument (below the present mark, or above durable), read_only;
    // those of the archive.
    Result<void> release(ServiceId service, Lsn to);

    // From now on a segment is copied to this folder, durably, before the pool may reuse it. The
    // call that frees the segment does that: release, remove_service, remove_stream, or the first
    // add_service. If the copy fails, that call changes nothing and returns disk_full, permission,
    // io, not_found (the folder is gone), invalid_argument, or already_exists (the archive has
    // records that the pool has not). Appends do not wait for it. Only prune_backup deletes
    // archived segments. The folder is created if it is missing, and its absolute path is stored in
    // the pool. A restored pool that names its original's backup gets the directory archive-ID
    // within it. An empty path ends archiving. Durable at return. It sets a feature bit, as a large
    // record does. Errors: invalid_argument (the archive of another pool; a path of more than 1019
    // bytes), not_found, permission, disk_full, read_only, io.
    Result<void> set_archive(const std::filesystem::path& folder);
    std::filesystem::path archive() const;  // empty: there is none
    std::filesystem::path mirror() const;   // Empty if there is none: see mirror.hpp.

    // Reads and verifies every record of every stream, every header, row and mark. A page that
    // the kernel knows to be unreadable is reported like any other damage (Linux 5.14). Poison in
    // persistent memory that the kernel has not seen yet raises SIGBUS (bus_error.hpp). A mirror is
    // verified too; one that a read-only log cannot use is listed as "missing_mirror".
    Result<std::vector<Damage>> check() const;
    // The same on the runner's threads (bulk.hpp). Further error: aborted.
    Result<std::vector<Damage>> check(const BulkRunner& runner) const;

    // Closes: makes all records durable, and records the end of each stream durably, so that a
    // later loss of any record is an error. Idempotent. Errors: io or disk_full (a write-back has
    // failed since the open), failed, replaced, mirror_lost. The log is closed in any case.
    Result<void> close();

  private:
    friend class LogCore;
    explicit Log(std::shared_ptr<LogCore> core);
    std::shared_ptr<LogCore> core_;
};

}  // namespace cinnabar
