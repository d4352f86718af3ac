#include "values.hpp"

#include <initializer_list>

namespace cinnabar::libraft {

namespace {

constexpr size_t kWordBytes = 8;

void add_words(std::string& bytes, std::initializer_list<uint64_t> words) {
    for (const uint64_t word : words)
        for (size_t i = 0; i < kWordBytes; ++i) bytes += static_cast<char>(word >> (8 * i));
}

bool take_words(std::string_view& bytes, std::initializer_list<uint64_t*> words) {
    if (bytes.size() < kWordBytes * words.size()) return false;
    for (uint64_t* const word : words) {
        *word = 0;
        for (size_t i = 0; i < kWordBytes; ++i)
            *word |= uint64_t{static_cast<uint8_t>(bytes[i])} << (8 * i);
        bytes.remove_prefix(kWordBytes);
    }
    return true;
}

}  // namespace

std::string encode(const Vote& vote) {
    std::string bytes;
    add_words(bytes, {vote.term, vote.member});
    return bytes;
}

std::string encode(const SnapshotInfo& snapshot) {
    std::string bytes;
    add_words(bytes, {snapshot.index, snapshot.term, snapshot.file_number, snapshot.bytes,
                      snapshot.checksum, snapshot.configuration_index, snapshot.servers.size()});
    for (const Server& server : snapshot.servers) {
        add_words(bytes, {server.id, server.role, server.address.size()});
        bytes += server.address;
    }
    return bytes;
}

std::optional<Vote> decode_vote(std::string_view bytes) {
    Vote vote;
    if (!take_words(bytes, {&vote.term, &vote.member}) || !bytes.empty()) return {};
    return vote;
}

std::optional<SnapshotInfo> decode_snapshot(std::string_view bytes) {
    SnapshotInfo snapshot;
    uint64_t count = 0;
    if (!take_words(bytes, {&snapshot.index, &snapshot.term, &snapshot.file_number, &snapshot.bytes,
                            &snapshot.checksum, &snapshot.configuration_index, &count}))
        return {};
    for (; count > 0; --count) {
        Server& server = snapshot.servers.emplace_back();
        uint64_t length = 0;
        if (!take_words(bytes, {&server.id, &server.role, &length}) || length > bytes.size())
            return {};
        server.address = bytes.substr(0, length);
        bytes.remove_prefix(length);
    }
    if (!bytes.empty() || snapshot.index == 0 || snapshot.term == 0) return {};
    return snapshot;
}

}  // namespace cinnabar::libraft
