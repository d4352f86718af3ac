#include "values.hpp"

#include <initializer_list>

#include "base/coding.hpp"

namespace cinnabar::libraft {

namespace {

void add_words(std::string& bytes, std::initializer_list<uint64_t> words) {
    for (const uint64_t word : words) bytes += as_text(fixed_bytes(word));
}

void take_words(ByteReader& in, std::initializer_list<uint64_t*> words) {
    for (uint64_t* const word : words) *word = in.fixed();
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
    ByteReader in(bytes);
    Vote vote;
    take_words(in, {&vote.term, &vote.member});
    if (!in.has_read_all()) return {};
    return vote;
}

std::optional<SnapshotInfo> decode_snapshot(std::string_view bytes) {
    ByteReader in(bytes);
    SnapshotInfo snapshot;
    take_words(in, {&snapshot.index, &snapshot.term, &snapshot.file_number, &snapshot.bytes,
                    &snapshot.checksum, &snapshot.configuration_index});
    for (uint64_t count = in.fixed(); count > 0 && in.is_right(); --count) {
        Server& server = snapshot.servers.emplace_back();
        take_words(in, {&server.id, &server.role});
        server.address = in.bytes(in.fixed());
    }
    if (!in.has_read_all() || snapshot.index == 0 || snapshot.term == 0) return {};
    return snapshot;
}

}  // namespace cinnabar::libraft
