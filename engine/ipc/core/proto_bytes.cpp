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
    const size_t length = size() - begin, further = varint_bytes(length) - 1;
    reserve(further);
    std::copy_backward(begin_ + begin, at_, at_ + further);
    put_varint(begin_ + begin - 1, length);
    at_ += further;
}

uint64_t ProtoReader::long_varint() {
    ByteReader in({at_, end_});
    const uint64_t value = in.varint();
    at_ = end_ - in.rest().size();
    require(in.is_right());
    return value;
}

uint64_t ProtoReader::fixed(WireType type) {
    if (type != WireType::fixed64 && type != WireType::fixed32) refuse();
    return type == WireType::fixed64 ? ByteReader(take(8)).fixed(8) : ByteReader(take(4)).fixed(4);
}

}  // namespace cinnabar::ipc
