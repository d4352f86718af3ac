#include "node/remote/pool_records.hpp"

#include <charconv>
#include <string>
#include <string_view>

#include "node/log/records.hpp"

namespace cinnabar::node {

namespace {

Tid tid_of_pool_record(NodeId node) {
    return {{node, UINT32_MAX}, commit::kOfNoTransaction + 1};
}

std::vector<uint64_t> parse_numbers(std::string_view text) {
    std::vector<uint64_t> numbers;
    const char* const end = text.data() + text.size();
    for (const char* at = text.data(); at != end;) {
        at = std::from_chars(at, end, numbers.emplace_back()).ptr;
        if (at != end) ++at;
    }
    return numbers;
}

}  // namespace

std::vector<PoolRecord> read_pool_records(const NodeLog& log) {
    std::vector<PoolRecord> records;
    for (const auto& [origin, payload] : log.metadata(kReason)) {
        const auto record = decode_reason(payload);
        if (record && record->tid == tid_of_pool_record(record->tid.birth.node))
            records.push_back({origin, record->tid.birth.node, parse_numbers(record->text)});
    }
    return records;
}

bool replace_pool_record(NodeLog& log, std::optional<Lsn>& origin, NodeId node,
                         std::span<const uint64_t> numbers) {
    GivenReason record{tid_of_pool_record(node), ""};
    for (const uint64_t number : numbers) record.text += std::to_string(number) + " ";
    const Result<Lsn> added = log.add_metadata_lazily(kReason, encode(record));
    if (!added) return false;
    if (origin) log.drop_metadata(*origin);
    origin = *added;
    return true;
}

}  // namespace cinnabar::node
