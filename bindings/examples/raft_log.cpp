// What a Raft library does with its store, for two groups. Each run is a new term.
// Usage: example_raft_log POOL
#include <cinnabar/raft.hpp>
#include <fstream>
#include <iostream>

using cinnabar::RaftChange;
using cinnabar::value_or_exit;

int main(int argc, char** argv) {  // NOLINT(bugprone-exception-escape)
    if (argc != 2) return std::cerr << "usage: example_raft_log POOL\n", 1;
    // After the first start, a missing pool means that the member has forgotten its votes.
    const std::string marker = std::string(argv[1]) + ".started";
    const bool has_started = std::filesystem::exists(marker);
    auto raft = value_or_exit(
        cinnabar::RaftLog::open(argv[1], {.member = "alpha", .must_exist = has_started}));
    std::ofstream(marker).close();

    const cinnabar::RaftGroup before = value_or_exit(raft.group(1));
    const uint64_t index = before.last_index + 1, term = before.last_term + 1;
    const std::vector<RaftChange> batch = {
        RaftChange::put(1, "vote", "alpha"),
        RaftChange::append(1, index, term, "set x"),
        RaftChange::append(2, index, term, "set y"),
        RaftChange::compact_to(2, index - 1),
    };
    value_or_exit(raft.write(batch));  // One force makes all four changes durable.

    for (const cinnabar::RaftGroup& one : value_or_exit(raft.groups())) {
        const auto entries = raft.entries(one.group, one.first_index, one.last_index + 1);
        for (const cinnabar::RaftEntry& entry : value_or_exit(entries))
            std::cout << one.group << " " << entry.index << " " << entry.data << "\n";
    }
}
