#include "services/state/state_format.hpp"

#include <utility>

namespace cinnabar::services {

namespace {

// The flags of a lock. Without kSingleKey and kBounded, its range has no upper bound.
constexpr char kExclusive = 1, kSingleKey = 2, kBounded = 4;

std::optional<Lock> take_lock(std::string_view& in) {
    const auto flags = take_string(in);
    const auto begin = take_string(in);
    if (!flags || flags->size() != 1 || !begin) return {};
    const LockMode mode =
        (flags->front() & kExclusive) != 0 ? LockMode::exclusive : LockMode::shared;
    const int extent = flags->front() & ~kExclusive;
    if (extent == kSingleKey) return Lock{*begin, mode};
    if (extent == 0) return Lock{{std::string(*begin), std::nullopt}, mode};
    const auto end = take_string(in);
    if (extent != kBounded || !end) return {};
    return Lock{{std::string(*begin), std::string(*end)}, mode};
}

}  // namespace

std::optional<std::string_view> take_string(std::string_view& in) {
    constexpr size_t kLengthBytesMax = 9;
    ByteReader reader(in);
    const uint64_t length = reader.varint();
    reader.require(in.size() - reader.rest().size() <= kLengthBytesMax);
    const std::string_view text = reader.bytes(length);
    if (!reader.is_right()) return {};
    in = reader.rest();
    return text;
}

void put_lock(ByteBuffer& out, const LockView& lock) {
    using Extent = LockView::Extent;
    const char extent = lock.extent == Extent::single_key ? kSingleKey
                        : lock.extent == Extent::bounded  ? kBounded
                                                          : '\0';
    out += '\1';  // This is the length of the flags.
    out += static_cast<char>(extent | (lock.mode == LockMode::exclusive ? kExclusive : 0));
    put_string(out, lock.begin);
    if (extent == kBounded) put_string(out, lock.end);
}

void put_fields(ByteBuffer& out, const Fields& fields) {
    for (const std::string& field : fields) put_string(out, field);
}

void put_entry(ByteBuffer& out, const Fields& fields) {
    size_t bytes = 0;
    for (const std::string& field : fields) {
        bytes += 1 + field.size();
        for (size_t length = field.size(); length >= 0x80; length >>= 7) ++bytes;
    }
    put_varint(out, bytes);
    put_fields(out, fields);
}

std::optional<Fields> parse_fields(std::string_view in) {
    Fields fields;
    while (const auto field = take_string(in)) fields.emplace_back(*field);
    if (!in.empty()) return {};
    return fields;
}

std::string encode_record(std::span<const Lock> locks, const Fields& fields) {
    ByteBuffer encoded_locks;
    for (const Lock& lock : locks) put_lock(encoded_locks, LockView::of(lock.keys, lock.mode));
    ByteBuffer out;
    put_string(out, encoded_locks);
    put_fields(out, fields);
    return std::string(out);
}

std::optional<StateRecord> parse_record(std::string_view in) {
    auto locks = take_string(in);
    auto fields = parse_fields(in);
    if (!locks || !fields) return {};
    StateRecord record{{}, std::move(*fields)};
    while (!locks->empty()) {
        auto lock = take_lock(*locks);
        if (!lock) return {};
        record.locks.push_back(std::move(*lock));
    }
    return record;
}

Result<void> read_checkpoint(Replay& replay, const std::function<bool(const Fields&)>& load,
                             const Error& malformed) {
    if (!replay.checkpoint_bytes()) return {};
    bool has_magic = false;
    std::string buffer;
    for (;;) {
        const Result<Bytes> piece = replay.next_checkpoint_piece();
        if (!piece) return fail(piece.error());
        if (piece->empty()) break;
        buffer += as_text(*piece);
        std::string_view rest = buffer;
        while (const auto entry = take_string(rest)) {
            if (!std::exchange(has_magic, true)) {
                if (*entry != kStateMagic) return fail(malformed);
                continue;
            }
            const auto fields = parse_fields(*entry);
            if (!fields || !load(*fields)) return fail(malformed);
        }
        buffer.erase(0, buffer.size() - rest.size());
    }
    if (!has_magic || !buffer.empty()) return fail(malformed);
    return {};
}

}  // namespace cinnabar::services
