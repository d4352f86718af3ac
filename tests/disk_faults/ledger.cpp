#include "ledger.hpp"

#include <algorithm>
#include <cstring>

namespace cinnabar::disk_faults {

RecordEntry& Ledger::attempt(uint32_t writer, uint64_t bytes, std::vector<std::byte>& payload) {
    WriterLedger& own = writers.at(writer);
    const RecordId id = {writer, own.attempted};
    RecordEntry& entry = own.records.at(id.number);
    entry.bytes = bytes;
    ++own.attempted;
    const Bytes body = body_of(id, bytes);
    payload.resize(bytes);
    std::memcpy(payload.data(), &id, sizeof id);
    std::memcpy(payload.data() + sizeof id, body.data(), body.size());
    return entry;
}

void Ledger::acknowledge(size_t stream, Lsn record) {
    raise_to(streams.at(stream).durable, record.value + 1);
}

void Ledger::note_error(const Error& error, const char* call, std::initializer_list<Errc> usual) {
    if (std::ranges::find(usual, error.code) != usual.end()) return;
    if (!has_fault) fail_child(std::string("before the fault, ") + call, error);
    ++errors;
}

void raise_to(std::atomic<uint64_t>& value, uint64_t least) {
    uint64_t seen = value;
    while (seen < least && !value.compare_exchange_weak(seen, least)) continue;
}

Bytes body_of(RecordId id, uint64_t record_bytes) {
    constexpr uint64_t kStarts = 65'521;
    static const std::vector<uint64_t> noise = [] {
        std::vector<uint64_t> words((kRecordBytesMax + kStarts) / sizeof(uint64_t) + 1);
        std::ranges::generate(words, std::mt19937_64());
        return words;
    }();
    const uint64_t start = (uint64_t{id.number} * kWritersMax + id.writer) % kStarts;
    return {reinterpret_cast<const std::byte*>(noise.data()) + start, record_bytes - sizeof id};
}

}  // namespace cinnabar::disk_faults
