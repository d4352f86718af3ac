#include "services/memory/heap_blocks.hpp"

#include "base/check.hpp"
#include "base/throwing.hpp"

namespace cinnabar::services {

namespace {

constexpr unsigned kValueBits = 46, kChecksumBits = 17;
constexpr uint64_t kValueMask = (uint64_t{1} << kValueBits) - 1;
// The flags are in the low bits of the size.
constexpr uint64_t kStateMask = 3, kFollowsFree = 4;

// The value is folded, so that a change of any one byte breaks the seal.
uint64_t sealed(uint64_t position, uint64_t value) {
    const uint64_t checksum =
        value ^ value >> kChecksumBits ^ value >> 2 * kChecksumBits ^ scramble_position(position);
    return value | checksum << kValueBits | uint64_t{1} << 63;
}

bool is_sealed(uint64_t position, uint64_t word) {
    return word == sealed(position, word & kValueMask);
}

std::optional<BlockHeader> header_of_version_1(uint64_t block, uint64_t first, uint64_t link) {
    const uint64_t size_class = first >> 32;
    if (size_class >= ClassLists().size()) return {};
    // 32, 48 and so on to 128 bytes, and then four sizes for each power of two.
    const uint64_t bytes = size_class < 6
                               ? 32 + 16 * size_class
                               : (4 + (size_class - 6) % 4) << (5 + (size_class - 6) / 4);
    const auto has_tag = [&](uint64_t number) {
        return static_cast<uint32_t>(first) == (number * 0x9E3779B97F4A7C15 >> 32 | 1);
    };
    if (has_tag(block)) return BlockHeader{bytes, BlockState::allocated};
    if (has_tag(block + 1) && link <= kValueMask)
        return BlockHeader{bytes, BlockState::freed, false, link};
    return {};
}

}  // namespace

// This is the finaliser of SplitMix64.
uint64_t scramble_position(uint64_t position) {
    position = (position ^ position >> 30) * 0xBF58476D1CE4E5B9;
    position = (position ^ position >> 27) * 0x94D049BB133111EB;
    return position ^ position >> 31;
}

std::optional<BlockHeader> HeapBlocks::find_header(uint64_t block) const {
    if (block < kFirstBlock || block > region_.size() - kBlockBytesMin ||
        block % kBlockAlignment != 0)
        return {};
    const uint64_t first = raw(block), link = raw(block + 8);
    if (!is_sealed(block, first)) return header_of_version_1(block, first, link);
    if (!is_sealed(block + 8, link) || (first & kStateMask) == 0) return {};
    return BlockHeader{first & kValueMask & ~(kBlockAlignment - 1),
                       static_cast<BlockState>(first & kStateMask), (first & kFollowsFree) != 0,
                       link & kValueMask};
}

BlockHeader HeapBlocks::header(uint64_t block) const {
    const std::optional<BlockHeader> found = find_header(block);
    if (!found || found->bytes < kBlockBytesMin || block + found->bytes > heap().state.frontier)
        throw_overwritten(block);
    return *found;
}

BlockHeader HeapBlocks::header(uint64_t block, BlockState state) const {
    const BlockHeader found = header(block);
    if (found.state != state) throw_overwritten(block);
    return found;
}

uint64_t HeapBlocks::free_block_before(uint64_t end) const {
    const uint64_t bytes = word(end - 8);
    if (header(end - bytes, BlockState::free).bytes != bytes) throw_overwritten(end - bytes);
    return end - bytes;
}

void HeapBlocks::set_header(uint64_t block, const BlockHeader& header) const {
    CNB_CHECK(header.bytes >= kBlockBytesMin && header.bytes % kBlockAlignment == 0 &&
                  block + header.bytes <= heap().state.frontier,
              {"block", block}, {"bytes", header.bytes});
    value_of(edit_.declare(&region_[block], kBlockHeaderBytes));
    raw(block) = sealed(block, header.bytes | static_cast<uint64_t>(header.state) |
                                   (header.follows_free ? kFollowsFree : 0));
    raw(block + 8) = sealed(block + 8, header.link);
}

void HeapBlocks::make_free(uint64_t block, uint64_t bytes) const {
    // In place, each new range costs a force. So the first three words are declared together.
    value_of(edit_.declare(&region_[block], kBlockHeaderBytes + 8));
    set_header(block, {bytes, BlockState::free});
    set_word(block + kBlockHeaderBytes, 0);
    set_word(block + bytes - 8, bytes);
}

uint64_t HeapBlocks::word(uint64_t position) const {
    if (!is_sealed(position, raw(position)))
        throw_error(Errc::corrupt, "the heap's own data at offset " + std::to_string(position) +
                                       " was overwritten: look for a store to a freed block");
    return raw(position) & kValueMask;
}

void HeapBlocks::set_word(uint64_t position, uint64_t value) const {
    CNB_CHECK(value <= kValueMask, {"value", value});
    const uint64_t word = sealed(position, value);
    if (raw(position) == word) return;
    value_of(edit_.declare(raw(position)));
    raw(position) = word;
}

uint64_t& HeapBlocks::raw(uint64_t position) const {
    CNB_CHECK(position % 8 == 0 && position <= region_.size() - 8, {"position", position});
    return *reinterpret_cast<uint64_t*>(&region_[position]);
}

std::string HeapBlocks::describe(uint64_t block) {
    return "the block at offset " +
           std::to_string(static_cast<int64_t>(block + kBlockHeaderBytes)) + " of the heap";
}

void HeapBlocks::throw_overwritten(uint64_t block) {
    throw_error(Errc::corrupt, "the header of " + describe(block) + " was overwritten");
}

}  // namespace cinnabar::services
