#include "pool/pmemobj/checksum.hpp"

#include <algorithm>
#include <cstring>

namespace cinnabar::pool {

namespace {

uint64_t checksum_of(Bytes block, uint64_t summed_bytes) {
    const uint64_t end = std::min<uint64_t>(summed_bytes, block.size() - sizeof(uint64_t));
    uint32_t low = 0, high = 0;
    for (uint64_t at = 0; at < block.size(); at += sizeof(uint32_t)) {
        uint32_t word = 0;
        if (at < end) std::memcpy(&word, &block[at], sizeof word);
        low += word;
        high += low;
    }
    return uint64_t{high} << 32 | low;
}

}  // namespace

void put_checksum(std::span<std::byte> block, uint64_t summed_bytes) {
    const uint64_t sum = checksum_of(block, summed_bytes);
    std::memcpy(block.last(sizeof sum).data(), &sum, sizeof sum);
}

bool has_valid_checksum(Bytes block, uint64_t summed_bytes) {
    const uint64_t sum = checksum_of(block, summed_bytes);
    return std::memcmp(block.last(sizeof sum).data(), &sum, sizeof sum) == 0;
}

void add_under_checksum(std::span<std::byte> bytes, uint64_t word, uint32_t amount,
                        uint64_t spare) {
    const auto add = [&](uint64_t offset, uint32_t more) {
        uint32_t value = 0;
        std::memcpy(&value, &bytes[offset], sizeof value);
        value += more;
        std::memcpy(&bytes[offset], &value, sizeof value);
    };
    const auto distance = static_cast<uint32_t>((spare - word) / sizeof amount);
    add(word, amount);
    add(spare, -amount * (distance + 1));
    add(spare + sizeof amount, amount * distance);
}

}  // namespace cinnabar::pool
