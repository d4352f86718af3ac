// Streams, their reservations, record writers and readers.
#include <fcntl.h>

#include <memory_resource>
#include <mutex>

#include "arguments.hpp"
#include "log.hpp"

namespace cinnabar::c {

namespace {

constexpr Kind kStream{"stream"};
constexpr Kind kReservation{"reservation", Threads::one_at_a_time};
constexpr Kind kRecordWriter{
    .name = "record writer", .threads = Threads::one_at_a_time, .blocks_calls = true};
using HeldStream = Held<Stream, kStream>;
using HeldReservation = Held<Reservation, kReservation>;
using HeldRecordWriter = Held<RecordWriter, kRecordWriter>;

struct HeldReader final : Object {
    static constexpr Kind kKind{.name = "reader", .threads = Threads::one_at_a_time, .lends = true};
    // What the completion of a wait shares with the reader.
    struct Waiting {
        std::mutex starting;  // The completion may use the handle, which the starting call pins.
        std::atomic<bool> is_closed = false;
    };

    explicit HeldReader(Reader reader) : value(std::move(reader)) {}
    Result<void> close() override {
        if (waiting) waiting->is_closed = true;
        return {};
    }

    Reader value;
    std::shared_ptr<Waiting> waiting;
    std::vector<Record> many;  // cnb_reader_next_many reuses it.
};

// So long a close waits for who waits.
constexpr std::chrono::nanoseconds kWaitAtOnce = std::chrono::milliseconds(50);

// Calls `wait` with short timeouts until its result is true or the time is over. Each call pins the
// handle anew, so a close ends the wait.
template <class Wait>
auto wait_in_steps(int64_t timeout_ns, const Wait& wait) {
    using Clock = std::chrono::steady_clock;
    const std::chrono::nanoseconds timeout(timeout_ns < 0 ? INT64_MAX : timeout_ns);
    const Clock::time_point start = Clock::now();
    for (std::chrono::nanoseconds left = timeout;;) {
        auto result = wait(std::min(left, kWaitAtOnce));
        if (result) return result;
        left = timeout - (Clock::now() - start);
        if (left.count() <= 0) return result;
    }
}

cnb_record record_for_c(const Record& record, size_t size) {
    return {.size = size,
            .payload = {record.payload.data(), record.payload.size()},
            .lsn = record.lsn.value,
            .origin = record.origin.value,
            .previous = record.previous.value_or(Lsn{}).value,
            .service = record.service.value,
            .kind = record.kind,
            .forced = record.durability == Durability::forced,
            .known_durable = record.known_durable};
}

// Delivers the record that `read()` returns, if there is one.
template <class Read>
int32_t reading(cnb_record* record, const Read& read) {
    return guarded([&] {
        check_size(record);
        const std::optional<Record> found = read();
        if (found && record != nullptr) *record = record_for_c(*found, record->size);
        return found ? CNB_OK : CNB_END;
    });
}

std::optional<Lsn> lsn_or_none(uint64_t lsn) {
    return lsn == CNB_NO_LSN ? std::nullopt : std::optional(Lsn{lsn});
}

Result<Stream> find_or_add(Log& log, const char* name, uint32_t flags) {
    const bool is_exclusive = (flags & CNB_STREAM_EXCLUSIVE) != 0;
    if (!is_exclusive)
        if (auto found = log.stream(name); found || (flags & CNB_STREAM_CREATE) == 0) return found;
    auto added =
        log.add_stream(name, (flags & CNB_STREAM_MANY_WRITERS) != 0 ? Writers::many : Writers::one,
                       (flags & CNB_STREAM_RESERVE) != 0 ? Reserve::yes : Reserve::no);
    const bool was_overtaken = !added && added.error().code == Errc::already_exists;
    return was_overtaken && !is_exclusive ? log.stream(name) : added;
}

// Calls `append(Stream&, AppendOptions&)` with all pinned that it needs.
template <class Append>
int32_t appending(cnb_stream* stream, const cnb_append_options* options, const Append& append) {
    return guarded([&] {
        const Pin<HeldStream> held(stream);
        const cnb_append_options& stated = options_of(options);
        check_flags(stated.flags, CNB_APPEND_CHECKPOINT);
        AppendOptions how{.service = {stated.service}, .kind = stated.kind};
        if ((stated.flags & CNB_APPEND_LAZY) != 0) how.durability = Durability::lazy;
        how.checkpoint = (stated.flags & CNB_APPEND_CHECKPOINT) != 0;
        if (stated.previous != 0) how.previous = Lsn{stated.previous};
        if (stated.reservation == nullptr) return append(held->value, how);
        const Pin<HeldReservation> reservation(stated.reservation);
        how.reservation = &reservation->value;
        append(held->value, how);
    });
}

BatchOptions batch_options_of(const cnb_append_options& stated) {
    check_flags(stated.flags, CNB_APPEND_ATOMIC);
    if ((stated.flags & CNB_APPEND_CHECKPOINT) != 0)
        refuse_argument("flags", "must not have CNB_APPEND_CHECKPOINT for a batch");
    if (stated.previous != 0) refuse_argument("previous", "must be 0 for a batch");
    if (stated.reservation != nullptr) refuse_argument("reservation", "must be NULL for a batch");
    const bool is_lazy = (stated.flags & CNB_APPEND_LAZY) != 0;
    return {.durability = is_lazy ? Durability::lazy : Durability::forced,
            .service = {stated.service},
            .kind = stated.kind,
            .atomic = (stated.flags & CNB_APPEND_ATOMIC) != 0};
}

}  // namespace

extern "C" {

int32_t cnb_stream_open(cnb_log* log, const char* name, uint32_t flags, cnb_stream** stream) {
    return guarded([&] {
        cnb_stream*& place = place_for(stream);
        const Pin<HeldLog> held(log);
        check_flags(flags, CNB_STREAM_RESERVE);
        make_handle<HeldStream>(place, log,
                                must(find_or_add(held->value, given(name, "name"), flags)));
    });
}

int32_t cnb_stream_append(cnb_stream* stream, const void* data, size_t length,
                          const cnb_append_options* options, uint64_t* lsn) {
    return appending(stream, options, [&](Stream& to, const AppendOptions& how) {
        give(lsn, must(to.append(bytes_of(data, length), how)).value);
    });
}

int32_t cnb_stream_gather(cnb_stream* stream, const cnb_bytes* pieces, size_t count,
                          const cnb_append_options* options, uint64_t* lsn) {
    return appending(stream, options, [&](Stream& to, const AppendOptions& how) {
        const auto stated = list_of(pieces, count, "pieces");
        alignas(Bytes) std::byte few[16 * sizeof(Bytes)];
        std::pmr::monotonic_buffer_resource memory(few, sizeof few);
        std::pmr::vector<Bytes> all(&memory);
        all.reserve(count);
        for (const cnb_bytes& piece : stated) all.push_back(bytes_of(piece.data, piece.length));
        give(lsn, must(to.append(all, how)).value);
    });
}

int32_t cnb_stream_append_many(cnb_stream* stream, const void* data, size_t length,
                               size_t record_bytes, const cnb_append_options* options,
                               size_t* appended, uint64_t* last_lsn) {
    size_t count = 0;
    Lsn last{CNB_NO_LSN};
    const int32_t result = appending(stream, options, [&](Stream& to, AppendOptions& how) {
        if (record_bytes == 0 || length % record_bytes != 0)
            refuse_argument("record_bytes", "does not divide the length of the buffer");
        const Durability of_last = std::exchange(how.durability, Durability::lazy);
        for (Bytes rest = bytes_of(data, length); !rest.empty(); ++count) {
            if (rest.size() == record_bytes) how.durability = of_last;
            last = must(to.append(rest.first(record_bytes), how));
            rest = rest.subspan(record_bytes);
        }
    });
    give(appended, count);
    give(last_lsn, last.value);
    return result;
}

int32_t cnb_stream_append_batch(cnb_stream* stream, const cnb_bytes* records, size_t count,
                                const cnb_append_options* options, uint64_t* lsns,
                                uint64_t* last_lsn) {
    return guarded([&] {
        const Pin<HeldStream> held(stream);
        const BatchOptions how = batch_options_of(options_of(options));
        const auto stated = list_of(records, count, "records");
        // A batch of up to 64 records allocates nothing.
        alignas(Bytes) std::byte few[64 * (sizeof(Bytes) + sizeof(Lsn))];
        std::pmr::monotonic_buffer_resource memory(few, sizeof few);
        std::pmr::vector<Bytes> all(&memory);
        all.reserve(count);
        for (const cnb_bytes& record : stated) all.push_back(bytes_of(record.data, record.length));
        std::pmr::vector<Lsn> placed(lsns == nullptr ? 0 : count, &memory);
        const Lsn last = must(held->value.append_batch(all, how, placed));
        std::ranges::transform(placed, lsns, &Lsn::value);
        give(last_lsn, last.value);
    });
}

int32_t cnb_stream_begin_record(cnb_stream* stream, const cnb_append_options* options,
                                cnb_record_writer** writer) {
    if (const int32_t result = guarded([&] { place_for(writer); }); result != CNB_OK) return result;
    return appending(stream, options, [&](Stream& to, const AppendOptions& how) {
        make_handle<HeldRecordWriter>(*writer, stream, must(to.begin_record(how)));
    });
}

int32_t cnb_record_writer_write(cnb_record_writer* writer, const void* data, size_t length) {
    return guarded(
        [&] { must(Pin<HeldRecordWriter>(writer)->value.write(bytes_of(data, length))); });
}

int32_t cnb_record_writer_finish(cnb_record_writer* writer, uint64_t* lsn) {
    return guarded([&] { give(lsn, must(Pin<HeldRecordWriter>(writer)->value.finish()).value); });
}

int32_t cnb_stream_truncate_after(cnb_stream* stream, uint64_t lsn) {
    return guarded([&] { must(Pin<HeldStream>(stream)->value.truncate_after({lsn})); });
}

int32_t cnb_stream_force(cnb_stream* stream, uint64_t lsn) {
    return guarded([&] { must(Pin<HeldStream>(stream)->value.force({lsn})); });
}

int32_t cnb_stream_request_force(cnb_stream* stream, uint64_t lsn) {
    return guarded([&] { must(Pin<HeldStream>(stream)->value.request_force({lsn})); });
}

int32_t cnb_stream_force_async(cnb_stream* stream, uint64_t lsn, cnb_completion done,
                               void* context) {
    return guarded([&] {
        const Pin<HeldStream> held(stream);
        given(done, "done");
        must(held->value.request_force({lsn}));
        must(held->value.on_durable({lsn}, [=](Result<Lsn> durable) {
            const InCallback inside(InCallback::a_node);
            done(context, guarded([&] { must(std::move(durable)); }));
        }));
    });
}

int32_t cnb_stream_wait_durable(cnb_stream* stream, uint64_t lsn, int64_t timeout_ns) {
    return guarded([&] {
        for (std::chrono::nanoseconds left(timeout_ns < 0 ? INT64_MAX : timeout_ns);;
             left -= kWaitAtOnce) {
            auto done =
                Pin<HeldStream>(stream)->value.wait_durable({lsn}, std::min(left, kWaitAtOnce));
            if (done || done.error().code != Errc::timed_out || left <= kWaitAtOnce)
                return must(std::move(done));
        }
    });
}

int32_t cnb_stream_signal_durable(cnb_stream* stream, uint64_t lsn, int event_fd) {
    return guarded([&] {
        const Pin<HeldStream> held(stream);
        if (::fcntl(event_fd, F_GETFD) < 0) refuse_argument("event_fd", "is not open");
        must(held->value.signal_durable({lsn}, event_fd));
    });
}

int32_t cnb_stream_reserve(cnb_stream* stream, uint64_t record_bytes, uint32_t records,
                           uint32_t again, cnb_reservation** reservation) {
    return guarded([&] {
        cnb_reservation*& place = place_for(reservation);
        const Pin<HeldStream> held(stream);
        make_handle<HeldReservation>(
            place, stream,
            must(again != 0 ? held->value.reserve_again(record_bytes, records)
                            : held->value.reserve(record_bytes, records)));
    });
}

int32_t cnb_reservation_bytes_left(cnb_reservation* reservation, uint64_t* bytes) {
    return guarded([&] { give(bytes, Pin<HeldReservation>(reservation)->value.bytes_left()); });
}

int32_t cnb_stream_carry_forward(cnb_stream* stream, uint64_t* lsns, size_t count,
                                 uint64_t release_to) {
    return guarded([&] {
        std::vector<Lsn> records;
        for (const uint64_t lsn : list_of(lsns, count, "lsns")) records.push_back({lsn});
        records =
            must(Pin<HeldStream>(stream)->value.carry_forward(records, lsn_or_none(release_to)));
        std::ranges::transform(records, lsns, &Lsn::value);
    });
}

int32_t cnb_stream_locate(cnb_stream* stream, uint64_t origin, uint64_t* lsn) {
    return guarded([&] { give(lsn, must(Pin<HeldStream>(stream)->value.locate({origin})).value); });
}

int32_t cnb_stream_get_state(cnb_stream* stream, cnb_stream_state* state) {
    return guarded([&] {
        const Pin<HeldStream> held(stream);
        check_size(state);
        if (state == nullptr) return;
        const Stream& of = held->value;
        const Counters counted = of.counters();
        *state = {.size = state->size,
                  .low_water = of.low_water().value,
                  .oldest_end = of.oldest_end().value,
                  .durable = of.durable().value,
                  .published = of.published().value,
                  .appended = of.appended().value,
                  .record_bytes_max = of.record_bytes_max(),
                  .records = counted.records,
                  .forces = counted.forces,
                  .payload_bytes = counted.payload_bytes,
                  .fences = counted.fences,
                  .lines = counted.lines,
                  .bytes = counted.bytes};
    });
}

int32_t cnb_stream_oldest(cnb_stream* stream, uint64_t* lsn) {
    return guarded([&] { give(lsn, must(Pin<HeldStream>(stream)->value.oldest()).value); });
}

int32_t cnb_reader_open(cnb_stream* stream, uint64_t from, uint32_t up_to, cnb_reader** reader) {
    return guarded([&] {
        cnb_reader*& place = place_for(reader);
        const Pin<HeldStream> held(stream);
        const Frontier frontier = choice_of(up_to, Frontier::published, "up_to");
        make_handle<HeldReader>(place, stream, must(held->value.read(lsn_or_none(from), frontier)));
    });
}

int32_t cnb_reader_next(cnb_reader* reader, cnb_record* record) {
    return reading(record, [&] { return must(Pin<HeldReader>(reader)->value.next()); });
}

int32_t cnb_reader_next_within(cnb_reader* reader, int64_t timeout_ns, cnb_record* record) {
    return reading(record, [&] {
        return wait_in_steps(timeout_ns, [&](std::chrono::nanoseconds step) {
            return must(Pin<HeldReader>(reader)->value.next(step));
        });
    });
}

int32_t cnb_reader_wait(cnb_reader* reader, int64_t timeout_ns) {
    return guarded([&] {
        const bool has_next = wait_in_steps(timeout_ns, [&](std::chrono::nanoseconds step) {
            return must(Pin<HeldReader>(reader)->value.wait(step));
        });
        return has_next ? CNB_OK : CNB_END;
    });
}

int32_t cnb_reader_wait_async(cnb_reader* reader, int64_t timeout_ns, cnb_completion done,
                              void* context) {
    return guarded([&] {
        const void* const log = root_of<HeldReader>(reader);
        given(done, "done");
        const auto waiting = std::make_shared<HeldReader::Waiting>();
        const auto report = [=](Result<bool> has_next) {
            { const std::lock_guard has_started(waiting->starting); }
            // While the log is pinned, a callback cannot close it, which would wait for this one.
            std::optional<Pin<HeldLog>> pinned;
            (void)guarded([&] { pinned.emplace(log); });
            const InCallback inside(InCallback::a_node);
            done(context, guarded([&] {
                     if (waiting->is_closed) refuse(CNB_E_CLOSED, "the reader is closed");
                     return must(std::move(has_next)) ? CNB_OK : CNB_END;
                 }));
        };
        const std::lock_guard lock(waiting->starting);
        const Pin<HeldReader> held(reader);
        const std::chrono::nanoseconds timeout(timeout_ns < 0 ? INT64_MAX : timeout_ns);
        must(held->value.wait_async(timeout, report));
        held->waiting = waiting;
    });
}

int32_t cnb_reader_cancel_wait(cnb_reader* reader) {
    return guarded([&] { (void)Pin<HeldReader>(reader)->value.position(); });  // Any call does it.
}

int32_t cnb_reader_next_in_pieces(cnb_reader* reader, cnb_record* record, uint64_t* payload_bytes) {
    return reading(record, [&] {
        std::optional<Record> next = must(Pin<HeldReader>(reader)->value.next_in_pieces());
        if (next) give(payload_bytes, next->payload_bytes);
        return next;
    });
}

int32_t cnb_reader_next_piece(cnb_reader* reader, cnb_bytes* piece) {
    return guarded(
        [&] { return give_piece(piece, must(Pin<HeldReader>(reader)->value.next_piece())); });
}

int32_t cnb_reader_next_many(cnb_reader* reader, cnb_record* records, size_t capacity,
                             size_t* count) {
    constexpr size_t kRecordsMax = 4096;  // It bounds the memory that the reader keeps.
    give(count, 0);
    return guarded([&] {
        const Pin<HeldReader> held(reader);
        if (capacity == 0) refuse_argument("capacity", "is 0");
        check_size(given(records, "records"));
        const size_t size = records->size;  // The elements of a later version are longer.
        if (size % alignof(cnb_record) != 0) refuse_argument("size", "is not that of an element");
        const size_t wanted = std::min(capacity, kRecordsMax);
        if (held->many.size() < wanted) held->many.resize(wanted);
        const size_t found = must(held->value.next_many({held->many.data(), wanted}));
        auto* const first = reinterpret_cast<char*>(records);
        for (size_t i = 0; i < found; ++i)
            *reinterpret_cast<cnb_record*>(first + i * size) = record_for_c(held->many[i], size);
        give(count, found);
        return found != 0 ? CNB_OK : CNB_END;
    });
}

int32_t cnb_reader_previous(cnb_reader* reader, cnb_record* record) {
    return reading(record, [&] { return must(Pin<HeldReader>(reader)->value.previous()); });
}

int32_t cnb_reader_at(cnb_reader* reader, uint64_t lsn, cnb_record* record) {
    return reading(record, [&] { return must(Pin<HeldReader>(reader)->value.at({lsn})); });
}

int32_t cnb_reader_position(cnb_reader* reader, uint64_t* lsn) {
    return guarded([&] { give(lsn, Pin<HeldReader>(reader)->value.position().value); });
}

}  // extern "C"

}  // namespace cinnabar::c
