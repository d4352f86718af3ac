#include "workload.hpp"

#include <algorithm>
#include <cstring>

namespace cinnabar::faults {

std::string value_of(uint64_t number) {
    const uint64_t hash = (number + 1) * 0x9e3779b97f4a7c15 >> 24;
    const uint64_t bytes = sizeof number + hash / 2 % (hash % 2 == 0 ? 600 : kValueBytesMax - 8);
    std::string value(bytes, static_cast<char>(1 + number % 251));
    std::memcpy(value.data(), &number, sizeof number);
    return value;
}

uint64_t number_of(Bytes value) {
    uint64_t number = 0;
    if (value.size() >= sizeof number) std::memcpy(&number, value.data(), sizeof number);
    if (std::string_view(reinterpret_cast<const char*>(value.data()), value.size()) !=
        value_of(number))
        throw Wrong("no step wrote the " + std::to_string(value.size()) +
                    " bytes that begin with the number " + std::to_string(number));
    return number;
}

void create_grown_pool(uint64_t free_segments) {
    must(Log::create(kPool, {.pool_bytes = kPoolBytes, .segment_bytes = kSegmentBytes}));
    Log log = must(Log::open(kPool));
    Stream filler = must(log.add_stream("filler", Writers::one));
    const std::string record(filler.record_bytes_max(), 'f');
    for (uint64_t left = 3 * log.segments_total(); left > 0 && log.segments_free() > 0; --left)
        must(filler.append(bytes_of(record), {.durability = Durability::lazy}));
    must(log.grow(log.pool_bytes() + free_segments * kSegmentBytes));
    must(log.close());
}

void expect_sound(const Log& log) {
    for (const Damage& damage : must(log.check()))
        throw Wrong("check finds " + damage.verdict + " at byte " +
                    std::to_string(damage.range.offset_bytes) +
                    (damage.in_mirror ? " of the mirror" : " of the pool"));
}

}  // namespace cinnabar::faults
