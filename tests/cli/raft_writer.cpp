// Writes the Raft logs of raft_test.py.
//
//   raft_writer sample POOL          creates a small one, with each kind of change
//   raft_writer record POOL KIND HEX appends a record to its stream, without the store's checks
//   raft_writer churn POOL           prints a line once it reuses segments, and writes until killed
#include <cstdlib>
#include <iostream>
#include <string>
#include <vector>

#include "cinnabar/raft.hpp"

namespace {

using Change = cinnabar::RaftChange;
using cinnabar::RaftLog;

template <class T>
T need(cinnabar::Result<T> result) {
    if (!result) {
        std::cerr << "raft_writer: " << result.error().message << '\n';
        std::_Exit(1);
    }
    if constexpr (!std::is_void_v<T>) return std::move(*result);
}

void write(RaftLog& store, const std::vector<Change>& batch) {
    need(store.write(batch));
}

RaftLog open_store(const std::string& pool) {
    return need(
        RaftLog::open(pool, {.member = "node\x1b[2J\xff",
                             .create = {.pool_bytes = 8 << 20, .segment_bytes = 64 << 10}}));
}

void sample(const std::string& pool) {
    RaftLog store = open_store(pool);
    write(store, {Change::append(1, 1, 1, "one"), Change::put(1, "vo\nte", "it's \\ \xc2\x9b")});
    write(store, {Change::append(1, 2, 1, "second entry", 7)});
    write(store, {Change::append(1, 3, 2, std::string(100'000, 'L'))});
    write(store, {Change::compact_to(1, 1), Change::reset(UINT64_MAX, 41, 5),
                  Change::put(3, "k", ""), Change::remove_group(3)});
}

void append_record(const std::string& pool, const std::string& kind, const std::string& hex) {
    std::vector<std::byte> record;
    for (size_t at = 0; at < hex.size(); at += 2)
        record.push_back(static_cast<std::byte>(std::stoul(hex.substr(at, 2), nullptr, 16)));
    cinnabar::Log log = need(cinnabar::Log::open(pool));
    need(log.claim(log.services().at(0).service));
    need(
        need(log.stream("raft")).append(record, {.kind = static_cast<uint16_t>(std::stoul(kind))}));
}

// Group 1 is idle. After every batch, group 2 has its last ten entries.
[[noreturn]] void churn(const std::string& pool) {
    RaftLog store = open_store(pool);
    write(store, {Change::append(1, 1, 1, "idle"), Change::append(1, 2, 1, "idle too")});
    const std::string data(1000, 'c');
    bool is_reusing = false;
    for (uint64_t last = 0;; last += 10) {
        std::vector<Change> batch;
        for (uint64_t index = last + 1; index <= last + 10; ++index)
            batch.push_back(Change::append(2, index, 1, data));
        batch.push_back(Change::compact_to(2, last));
        write(store, batch);
        if (is_reusing || store.log().services().at(0).low_water.value == 0) continue;
        is_reusing = true;
        std::cout << "reusing" << std::endl;
    }
}

}  // namespace

int main(int argc, char** argv) {
    const std::vector<std::string> words(argv + 1, argv + argc);
    if (words.size() == 2 && words[0] == "sample") {
        sample(words[1]);
    } else if (words.size() == 4 && words[0] == "record") {
        append_record(words[1], words[2], words[3]);
    } else if (words.size() == 2 && words[0] == "churn") {
        churn(words[1]);
    } else {
        std::cerr << "usage: raft_writer sample POOL | record POOL KIND HEX | churn POOL\n";
        return 1;
    }
}
