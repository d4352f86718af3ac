// The rows of the stream and service tables: which are in use, whether they verify, which are
// free. Reads only; the changes are Pool's, since they need libpmemobj's transactions.
#pragma once

#include <array>
#include <cstdint>
#include <cstring>
#include <optional>
#include <string>
#include <string_view>

#include "cinnabar/result.hpp"
#include "format/codec.hpp"
#include "pool/space.hpp"

namespace cinnabar::pool {

template <class Row>
bool in_use(const Row& row) {
    return row.stream != 0;
}

inline bool owns_pool(const format::ServiceRow& row) {
    return (row.flags & format::kServiceOwnsPool) != 0;
}

template <class Row>
std::string name_in(const Row& row) {
    return std::string(row.name.data(), ::strnlen(row.name.data(), row.name.size()));
}

template <class Row>
void put_name(Row& row, std::string_view name) {
    std::memcpy(row.name.data(), name.data(), name.size());
}

// The index of the first row that is so.
template <class Row, size_t kRows, class Predicate>
std::optional<uint32_t> find_row(const std::array<Row, kRows>& rows, Predicate is_so) {
    for (uint32_t i = 0; i < kRows; ++i)
        if (is_so(rows[i])) return i;
    return std::nullopt;
}

template <class Row, size_t kRows>
std::optional<uint32_t> find_named(const std::array<Row, kRows>& rows, std::string_view name) {
    return find_row(rows, [&](const Row& row) { return in_use(row) && name_in(row) == name; });
}

template <class Row, size_t kRows>
std::optional<uint32_t> find_free(const std::array<Row, kRows>& rows) {
    return find_row(rows, [](const Row& row) { return !in_use(row); });
}

// 1 to 63 bytes of UTF-8 without control characters and '/'.
Result<void> check_name(std::string_view name);

// Errors: invalid_argument, which says that the pool's owner forbids `action`.
Result<void> check_no_owner(const Space& space, std::string_view action);

// What FORMAT.md asks of a row, its sum and all it says; a free one is zero throughout. A stream
// number that stands in no row is let pass while some stream row does not verify: it may be that.
bool stream_row_verifies(const Space& space, uint32_t row);
bool service_row_verifies(const Space& space, uint32_t row);
bool medium_row_verifies(const Space& space);

inline format::RegisterLine new_register(const format::PoolId& pool, format::RegisterRole role,
                                         uint64_t value, uint32_t row = 0) {
    return {{format::register_slot(pool, register_key(role, row), value)}, {}};
}
// The values of the registers, if they verify.
std::optional<uint64_t> ceiling_of(const Space& space);
std::optional<uint64_t> last_stream_of(const Space& space);
std::optional<uint64_t> mark_of(const Space& space, uint32_t service_row);
// A stream's low-water mark. A mark that does not verify counts as 0.
uint64_t lowest_mark(const Space& space, uint32_t stream);
// The durable LSN that the catalogue records for a stream, or 0.
uint64_t recorded_durable_lsn(const Space& space, uint32_t stream);
// Recovery verifies about this much of what is known to be durable, so that an open fails if the
// newest records are corrupt, and still takes a bounded time.
inline constexpr uint64_t kReverifiedBytesMax = uint64_t{2} << 20;
// Recovery verifies nothing below the result, given that recorded LSN. It is a segment's base LSN.
constexpr uint64_t oldest_reverified(uint64_t recorded_lsn, uint64_t span) {
    return (recorded_lsn - std::min(recorded_lsn, kReverifiedBytesMax)) / span * span;
}
// What a truncation that has not finished discards of a stream. It is usually empty.
format::LsnRange unfinished_truncation(const Space& space, uint32_t stream);
// A recorded durable LSN was true by the rules of the medium that it was written on. It says
// nothing if that medium asked for less than `domain`, as one whose caches survive does.
bool trusts_durable_lsns(const Space& space, Domain domain);

// A row or a register that does not verify.
struct TableFault {
    const char* verdict = "";
    std::string name;
    ByteRange range;
    bool affects_recovery = true;
};
std::vector<TableFault> table_faults(const Space& space);
// Errors: corrupt, for the first of them. `pool_name` is quoted.
Result<void> check_tables(const Space& space, const std::string& pool_name);

}  // namespace cinnabar::pool
