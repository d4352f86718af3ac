#include "ipc/core/proto_bytes.hpp"

#include <algorithm>
#include <utility>

namespace cinnabar::ipc {

void ProtoWriter::grow(size_t more) {
    const size_t used = size(), capacity = 2 * (used + more);
    auto larger = std::make_unique_for_overwrite<char[]>(capacity);  // NOLINT(*-avoid-c-arrays)
    std::copy(begin_, at_, larger.get());
    heap_ = std::move(larger);
    begin_ = heap_.get();
    at_ = begin_ + used;
    end_ = begin_ + capacity;
}

// One byte was left for the length, before the field's bytes at `begin`.
void ProtoWriter::put_long_length(size_t begin) {
    const size_t length = size() - begin, further = (std::bit_width(length) - 1) / 7;
    reserve(further);
    std::copy_backward(begin_ + begin, at_, at_ + further);
    put_varint(begin_ + begin - 1, length);
    at_ += further;
}

uint64_t ProtoReader::long_varint() {
    uint64_t value = 0;
    for (unsigned shift = 0; shift < 64 && at_ != end_; shift += 7) {
        const auto byte = static_cast<uint8_t>(*at_++);
        value |= uint64_t{byte & 0x7fU} << shift;
        if (byte < 0x80) return value;
    }
    refuse();
    return 0;
}

uint64_t ProtoReader::fixed(WireType type) {
    if (type != WireType::fixed64 && type != WireType::fixed32) refuse();
    uint64_t value = 0;
    take(type == WireType::fixed64 ? 8 : 4).copy(reinterpret_cast<char*>(&value), sizeof value);
    return value;
}

}  // namespace cinnabar::ipc
