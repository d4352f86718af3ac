// What the calls of one round have attempted and acknowledged. The ledger is in shared memory, so
// it survives a process that dies. Its first state is all zeros.
#pragma once

#include <array>
#include <atomic>
#include <cstdint>
#include <initializer_list>
#include <vector>

#include "child.hpp"
#include "plan.hpp"

namespace cinnabar::disk_faults {

inline constexpr uint64_t kRecordBytesMin = 8;
inline constexpr uint64_t kRecordBytesMax = 4 * kMiB;
inline constexpr uint32_t kRecordsMax = 1 << 19;  // For each writer.
inline constexpr size_t kRows = 8;

// A record starts with this. Its other bytes follow from it.
struct RecordId {
    uint32_t writer;
    uint32_t number;
};

struct RecordEntry {
    std::atomic<uint64_t> lsn;  // 0 until the append has succeeded. No record has LSN 0.
    uint64_t bytes;
};

struct WriterLedger {
    std::atomic<uint32_t> attempted;
    std::array<RecordEntry, kRecordsMax> records;
};

struct StreamLedger {
    std::atomic<uint64_t> durable;  // A call has said that each record below this LSN is durable.
    std::atomic<uint64_t> release_attempted, released;
};

// A row of the tables that comes and goes. Even rows are streams, and odd rows are services.
enum class Row : uint8_t { absent, present, unknown };

struct Ledger {
    // Enters the writer's next record, and puts its bytes into `payload`.
    RecordEntry& attempt(uint32_t writer, uint64_t bytes, std::vector<std::byte>& payload);
    void acknowledge(size_t stream, Lsn record);

    // Returns whether the call has succeeded. Before the fault, an error that is not among the
    // usual ones fails the child.
    template <class T>
    bool succeeded(const Result<T>& result, const char* call,
                   std::initializer_list<Errc> usual = {}) {
        if (!result) note_error(result.error(), call, usual);
        return result.has_value();
    }
    void note_error(const Error& error, const char* call, std::initializer_list<Errc> usual);

    std::atomic<bool> is_pool_ready, is_reader_ready, has_fault, must_stop, has_writer_ended;
    std::atomic<uint32_t> errors;  // Those that the fault has caused.
    std::atomic<uint64_t> pool_bytes;
    std::atomic<uint32_t> incarnation;
    std::array<std::atomic<Row>, kRows> rows;
    std::array<StreamLedger, kStreamsMax> streams;
    std::array<WriterLedger, kWritersMax> writers;
};

void raise_to(std::atomic<uint64_t>& value, uint64_t least);

// The bytes after the id in a record of this length. The first call takes some milliseconds.
Bytes body_of(RecordId id, uint64_t record_bytes);

}  // namespace cinnabar::disk_faults
