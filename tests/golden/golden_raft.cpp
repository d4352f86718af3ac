// Writes and reads the golden pool of a Raft log.
//
//   golden_raft make POOL     creates the pool
//   golden_raft read POOL     opens it read-only, and prints all that it holds, with bytes in hex
//   golden_raft append POOL   opens it for writing, adds an entry to group 0, and then reuses every
//                             segment, which relocates all live items
//   golden_raft claimed POOL  prints 1 if the Raft log owns the pool, and otherwise 0
#include <cstdlib>
#include <iostream>
#include <string>
#include <vector>

#include "cinnabar/raft.hpp"

namespace cinnabar::golden {
namespace {

using Change = RaftChange;

const std::string kMember = "golden member";
const std::string kBinaryKey("\0\xff", 2);
constexpr uint64_t kFiller = 1;  // It is a group.

template <class T>
T need(Result<T> result) {
    if (!result) {
        std::cerr << "golden_raft: " << result.error().message << '\n';
        std::_Exit(1);
    }
    if constexpr (!std::is_void_v<T>) return std::move(*result);
}

void write(RaftLog& store, const std::vector<Change>& batch) {
    need(store.write(batch));
}

std::string repeated(const std::string& text, size_t bytes) {
    std::string data;
    while (data.size() < bytes) data += text;
    return data.substr(0, bytes);
}

uint64_t low_water(const RaftLog& store) {
    return store.log().services().at(0).low_water.value;
}

// Each batch has a record for each entry, and compacts all but the last two.
void fill_until(RaftLog& store, uint64_t group, const std::function<bool()>& is_done) {
    const std::string data = repeated("filler ", 3000);
    while (!is_done()) {
        const uint64_t last = need(store.group(group)).last_index;
        std::vector<Change> batch;
        for (uint64_t index = last + 1; index <= last + 20; ++index)
            batch.push_back(Change::append(group, index, 1 + index / 500, data));
        batch.push_back(Change::compact_to(group, last + 18));
        write(store, batch);
    }
}

void make(const std::string& path) {
    RaftLog store = need(RaftLog::open(
        path, {.member = kMember, .create = {.pool_bytes = 8 << 20, .segment_bytes = 128 << 10}}));
    // These are relocated later, except for what is replaced or compacted.
    write(store, {Change::append(0, 1, 1, "first"), Change::append(0, 2, 1, "", 255),
                  Change::append(0, 3, 1, "replaced"), Change::put(0, "term", "1"),
                  Change::put(0, kBinaryKey, ""), Change::reset(2, 1000, 7),
                  Change::append(2, 1001, 8, "compacted"), Change::append(2, 1002, 8, "kept"),
                  Change::compact_to(2, 1001), Change::append(3, 1, 1, "removed later"),
                  Change::append(4, 1, 1, repeated("large and relocated ", 40'000))});
    fill_until(store, kFiller, [&] { return need(store.group(kFiller)).last_index >= 200; });
    // The replay meets these entries before the bounds and the earlier entries of their groups.
    write(store, {Change::append(0, 3, 2, "replacement"), Change::put(0, "term", "2"),
                  Change::append(2, 1003, 9, "before its bounds")});
    fill_until(store, kFiller, [&] { return low_water(store) > 0; });
    write(store, {Change::remove_group(3), Change::put(5, "vote", "gone"), Change::remove_group(5),
                  Change::append(5, 1, 3, "created again"), Change::append(5, 2, 3, "truncated"),
                  Change::truncate_from(5, 2), Change::reset(6, 41, 5)});
    write(store, {Change::reset(UINT64_MAX, kRaftIndexMax - 1, UINT64_MAX - 1),
                  Change::append(UINT64_MAX, kRaftIndexMax, UINT64_MAX,
                                 repeated("longer than a segment ", 150'000), 1)});
    need(store.close());
}

std::string hex(std::string_view bytes) {
    constexpr std::string_view kDigits = "0123456789abcdef";
    std::string text = "x";
    for (const char one : bytes)
        text += {kDigits[static_cast<uint8_t>(one) / 16], kDigits[static_cast<uint8_t>(one) % 16]};
    return text;
}

void read(const std::string& path) {
    RaftOptions options{.member = kMember};
    options.open.read_only = true;
    const RaftLog store = need(RaftLog::open(path, options));
    std::cout << "member " << hex(store.member()) << '\n';
    for (const RaftGroup& one : need(store.groups())) {
        std::cout << "group " << one.group << ' ' << one.first_index << ' '
                  << need(store.term(one.group, one.first_index - 1)) << '\n';
        for (const RaftEntry& entry :
             need(store.entries(one.group, one.first_index, one.last_index + 1)))
            std::cout << "entry " << entry.index << ' ' << entry.term << ' ' << int{entry.type}
                      << ' ' << hex(entry.data) << '\n';
        for (const std::string& key : {kBinaryKey, std::string("term"), std::string("vote")})
            if (const auto value = need(store.get(one.group, key)))
                std::cout << "value " << hex(key) << ' ' << hex(*value) << '\n';
    }
}

void append(const std::string& path) {
    constexpr uint64_t kScratch = 9;  // It is a group.
    RaftLog store = need(RaftLog::open(path, {.member = kMember}));
    write(store, {Change::append(0, 4, 2, "appended")});
    const uint64_t beyond = low_water(store) + store.log().pool_bytes();
    fill_until(store, kScratch, [&] { return low_water(store) > beyond; });
    write(store, {Change::remove_group(kScratch)});
    need(store.close());
}

}  // namespace
}  // namespace cinnabar::golden

int main(int argc, char** argv) {
    const std::string_view verb = argc == 3 ? argv[1] : "";
    if (verb == "make") {
        cinnabar::golden::make(argv[2]);
    } else if (verb == "read") {
        cinnabar::golden::read(argv[2]);
    } else if (verb == "append") {
        cinnabar::golden::append(argv[2]);
    } else if (verb == "claimed") {
        const auto log = cinnabar::Log::open(argv[2]);
        std::cout << (log && cinnabar::RaftLog::is_in(*log)) << "\n";
    } else {
        std::cerr << "usage: golden_raft make|read|append|claimed POOL\n";
        return 1;
    }
}
