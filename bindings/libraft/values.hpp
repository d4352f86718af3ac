// The values that a member stores in its pool beside the entries. README.md describes the format.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

namespace cinnabar::libraft {

inline constexpr uint64_t kGroup = 0;
inline constexpr std::string_view kFormatKey = "libraft.format";
inline constexpr std::string_view kFormatVersion = "1";
inline constexpr std::string_view kVoteKey = "libraft.vote";
inline constexpr std::string_view kSnapshotKey = "libraft.snapshot";

struct Vote {
    uint64_t term = 0;
    uint64_t member = 0;  // It is 0 if the member has not voted in this term.
};

struct Server {
    uint64_t id = 0;
    uint64_t role = 0;
    std::string address;
};

struct SnapshotInfo {
    uint64_t index = 0;  // It is 0 if there is no snapshot.
    uint64_t term = 0;
    uint64_t file_number = 0;
    uint64_t bytes = 0;
    uint64_t checksum = 0;
    uint64_t configuration_index = 0;
    std::vector<Server> servers = {};
};

std::string encode(const Vote& vote);
std::string encode(const SnapshotInfo& snapshot);
// These return nothing unless the bytes are exactly one value.
std::optional<Vote> decode_vote(std::string_view bytes);
std::optional<SnapshotInfo> decode_snapshot(std::string_view bytes);

}  // namespace cinnabar::libraft
