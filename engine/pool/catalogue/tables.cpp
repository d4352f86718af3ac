#include "pool/catalogue/tables.hpp"

#include <algorithm>

#include "format/codec.hpp"
#include "pool/pool.hpp"

namespace cinnabar::pool {

namespace {

using format::Catalogue;
using format::MediumRow;
using format::RegisterLine;
using format::RegisterRole;
using format::ServiceRow;
using format::StreamRow;

// The length of the UTF-8 character that starts the text; 0 if none does.
size_t character_bytes(std::string_view text) {
    const auto byte = [&](size_t i) { return static_cast<unsigned char>(text[i]); };
    const unsigned char first = byte(0);
    if (first < 0x80) return 1;
    const size_t length = first >= 0xF0 ? 4 : first >= 0xE0 ? 3 : 2;
    if (first < 0xC2 || first > 0xF4 || length > text.size()) return 0;
    for (size_t i = 1; i < length; ++i)
        if ((byte(i) & 0xC0) != 0x80) return 0;
    const bool out_of_range = (first == 0xE0 && byte(1) < 0xA0) ||  // longer than needed
                              (first == 0xED && byte(1) > 0x9F) ||  // surrogates
                              (first == 0xF0 && byte(1) < 0x90) ||  // longer than needed
                              (first == 0xF4 && byte(1) > 0x8F);    // beyond Unicode
    return out_of_range ? 0 : length;
}

bool is_utf8(std::string_view text) {
    while (!text.empty()) {
        const size_t length = character_bytes(text);
        if (length == 0) return false;
        text.remove_prefix(length);
    }
    return true;
}

template <class T>
bool all_zero(const T& value) {
    static constexpr T kZero = {};
    return std::memcmp(&value, &kZero, sizeof(T)) == 0;
}

// 1 to 63 bytes as check_name wants them, then zeros.
template <class Row>
bool name_verifies(const Row& row) {
    const std::string name = name_in(row);
    return check_name(name) && std::all_of(row.name.begin() + static_cast<ptrdiff_t>(name.size()),
                                           row.name.end(), [](char c) { return c == 0; });
}

bool is_stream(const Catalogue& catalogue, uint32_t stream) {
    return find_row(catalogue.streams, [&](const StreamRow& row) { return row.stream == stream; })
        .has_value();
}

bool all_stream_rows_verify(const Space& space) {
    for (uint32_t row = 0; row < format::kStreamRows; ++row)
        if (!stream_row_verifies(space, row)) return false;
    return true;
}

// The line is copied first, because another process may be changing it.
std::optional<uint64_t> value_of(const Space& space, RegisterLine line, RegisterRole role,
                                 uint32_t row = 0) {
    const auto found = read_register(space.id, format::register_key(role, row), line);
    return found ? std::optional(found->value) : std::nullopt;
}

}  // namespace

Result<void> check_name(std::string_view name) {
    const bool fits = !name.empty() && name.size() <= format::kNameBytesMax;
    const bool printable = std::none_of(name.begin(), name.end(), [](char c) {
        const auto byte = static_cast<unsigned char>(c);
        return byte < 0x20 || byte == 0x7F || byte == '/';
    });
    if (fits && printable && is_utf8(name)) return {};
    return fail(
        Errc::invalid_argument,
        "a name must be 1 to 63 bytes of UTF-8 without control characters or '/'; this name of " +
            std::to_string(name.size()) + " bytes is not");
}

// A row that has its sum was written by us; what it says is checked all the same, since numbers and
// names are used without a further look, and a write may go to the wrong row.
bool stream_row_verifies(const Space& space, uint32_t index) {
    const StreamRow& row = space.catalogue->streams[index];
    if (all_zero(row)) return true;
    const auto last = last_stream_of(space);
    return row.sum == row_sum(space.id, row) && in_use(row) && name_verifies(row) &&
           row.kept_from % format::kLineBytes == 0 && (!last || row.stream <= *last);
}

bool service_row_verifies(const Space& space, uint32_t index) {
    const ServiceRow& row = space.catalogue->services[index];
    if (all_zero(row)) return true;
    return row.sum == row_sum(space.id, row) && in_use(row) && row.service == index + 1 &&
           name_verifies(row) &&
           (is_stream(*space.catalogue, row.stream) || !all_stream_rows_verify(space));
}

bool medium_row_verifies(const Space& space) {
    const MediumRow& row = space.catalogue->medium;
    return all_zero(row) || row.sum == row_sum(space.id, row);
}

StreamRow StreamInfo::entry() const {
    StreamRow row;
    row.stream = stream;
    row.flags = (shared ? format::kStreamShared : 0) | (reserve ? format::kStreamReserve : 0);
    put_name(row, name);
    return row;
}

// Each row is copied first, because another process may be changing it.
std::vector<StreamInfo> streams_in(const Space& space) {
    std::vector<StreamInfo> found;
    for (uint32_t i = 0; i < format::kStreamRows; ++i) {
        const StreamRow row = space.catalogue->streams[i];
        if (in_use(row) && stream_row_verifies(space, i) && row == space.catalogue->streams[i])
            found.push_back({row.stream, name_in(row), (row.flags & format::kStreamShared) != 0,
                             (row.flags & format::kStreamReserve) != 0});
    }
    return found;
}

std::vector<ServiceInfo> services_in(const Space& space) {
    std::vector<ServiceInfo> found;
    for (uint32_t i = 0; i < format::kServiceRows; ++i) {
        const ServiceRow row = space.catalogue->services[i];
        if (in_use(row) && service_row_verifies(space, i) && row == space.catalogue->services[i])
            found.push_back(
                {ServiceId{row.service}, row.stream, name_in(row), row.restored, owns_pool(row)});
    }
    return found;
}

Result<void> check_no_owner(const Space& space, std::string_view action) {
    const auto owner = find_row(space.catalogue->services, owns_pool);
    if (!owner) return {};
    return fail(Errc::invalid_argument,
                "cannot " + std::string(action) + ": the service '" +
                    name_in(space.catalogue->services[*owner]) +
                    "' owns the pool, and manages its records and its space; use another pool");
}

std::optional<uint64_t> ceiling_of(const Space& space) {
    return value_of(space, space.catalogue->generation_ceiling, RegisterRole::generation_ceiling);
}

std::optional<uint64_t> last_stream_of(const Space& space) {
    return value_of(space, space.catalogue->last_stream, RegisterRole::last_stream);
}

std::optional<uint64_t> mark_of(const Space& space, uint32_t row) {
    const auto mark = value_of(space, space.catalogue->marks[row], RegisterRole::mark, row);
    return mark && *mark % format::kLineBytes == 0 ? mark : std::nullopt;
}

uint64_t lowest_mark(const Space& space, uint32_t stream) {
    std::optional<uint64_t> lowest;
    for (uint32_t row = 0; row < format::kServiceRows; ++row)
        if (space.catalogue->services[row].stream == stream)
            lowest = std::min(lowest.value_or(UINT64_MAX), mark_of(space, row).value_or(0));
    for (const StreamRow& row : space.catalogue->streams)
        if (row.stream == stream && !lowest) return row.kept_from;
    return lowest.value_or(0);
}

uint64_t recorded_durable_lsn(const Space& space, uint32_t stream) {
    const format::StreamLine* line = space.line_of(stream);
    return line == nullptr ? 0 : lsn_in(line->durable, space.id, stream);
}

format::LsnRange unfinished_truncation(const Space& space, uint32_t stream) {
    const format::StreamLine* line = space.line_of(stream);
    const uint64_t begin = line == nullptr ? 0 : lsn_in(line->truncating, space.id, ~stream);
    return {begin, begin == 0 ? 0 : recorded_durable_lsn(space, stream)};
}

bool trusts_durable_lsns(const Space& space, Domain domain) {
    const MediumRow& last = space.catalogue->medium;
    return all_zero(last) || last.domain >= static_cast<uint32_t>(domain);
}

std::vector<TableFault> table_faults(const Space& space) {
    std::vector<TableFault> faults;
    const Catalogue& catalogue = *space.catalogue;
    const auto add = [&]<class T>(const T& place, std::string name, bool affects_recovery = true) {
        faults.push_back({std::is_same_v<T, RegisterLine> ? "corrupt_register" : "corrupt_row",
                          std::move(name),
                          {space.offset_of(&place), sizeof place},
                          affects_recovery});
    };
    if (!ceiling_of(space)) add(catalogue.generation_ceiling, "the generation ceiling");
    if (!last_stream_of(space)) add(catalogue.last_stream, "the last stream number", false);
    if (!medium_row_verifies(space)) add(catalogue.medium, "the medium row", false);
    for (uint32_t row = 0; row < format::kStreamRows; ++row)
        if (!stream_row_verifies(space, row))
            add(catalogue.streams[row], "stream row " + std::to_string(row));
    for (uint32_t row = 0; row < format::kServiceRows; ++row) {
        const ServiceRow& service = catalogue.services[row];
        if (!service_row_verifies(space, row))
            add(service, "service row " + std::to_string(row));
        else if (in_use(service) && !mark_of(space, row))
            add(catalogue.marks[row], "the low-water mark of service '" + name_in(service) + "'");
    }
    return faults;
}

Result<void> check_tables(const Space& space, const std::string& pool_name) {
    const std::vector<TableFault> faults = table_faults(space);
    if (faults.empty()) return {};
    const ByteRange range = faults.front().range;
    return fail({Errc::corrupt,
                 pool_name + " is corrupt: " + faults.front().name + " " + bytes_text(range) +
                     " fails verification; restore it from a backup, or run cinnabar salvage",
                 std::nullopt, range});
}

}  // namespace cinnabar::pool
