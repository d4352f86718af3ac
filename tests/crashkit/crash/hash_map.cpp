// A hash map in a libpmemobj pool, as a workload for `cinnabar crash run`.
//
//   hash_map create POOL     creates an empty map, in the whole file if that exists
//   hash_map insert POOL     inserts one key in a transaction, and prints it
//   hash_map unadded POOL    does the same, but does not add the count to the transaction
//   hash_map early POOL      does the same, but raises the count before the transaction begins
//   hash_map check IMAGE     compares the count with the entries and with the standard input
#include <libpmemobj.h>
#include <unistd.h>

#include <array>
#include <cstdint>
#include <cstdio>
#include <string_view>

namespace {

struct Entry {
    uint64_t key;
    std::array<char, 200> value;
    PMEMoid next;
};

struct Map {
    std::array<PMEMoid, 64> buckets;
    uint64_t count;
};

void insert(PMEMobjpool* pool, Map& map, uint64_t key, std::string_view how) {
    PMEMoid& bucket = map.buckets[key % map.buckets.size()];
    if (how == "early") ++map.count;
    pmemobj_tx_begin(pool, nullptr, TX_PARAM_NONE);
    const PMEMoid id = pmemobj_tx_zalloc(sizeof(Entry), 1);
    auto* entry = static_cast<Entry*>(pmemobj_direct(id));
    entry->key = key;
    entry->value.fill('x');
    entry->next = bucket;
    pmemobj_tx_add_range_direct(&bucket, sizeof bucket);
    bucket = id;
    if (how == "insert") pmemobj_tx_add_range_direct(&map.count, sizeof map.count);
    if (how != "early") ++map.count;
    pmemobj_tx_commit();
    pmemobj_tx_end();
    std::puts("inserted");
}

int check(const Map& map) {
    uint64_t entries = 0;
    for (PMEMoid id : map.buckets)
        for (; !OID_IS_NULL(id); id = static_cast<const Entry*>(pmemobj_direct(id))->next)
            ++entries;
    if (entries == map.count && (entries > 0 || std::getchar() == EOF)) return 0;
    std::puts("the count is wrong, or the key is lost");
    return 1;
}

}  // namespace

int main(int count, char** words) {
    if (count != 3) return 3;
    const std::string_view how = words[1];
    const size_t bytes = ::access(words[2], F_OK) == 0 ? 0 : PMEMOBJ_MIN_POOL;
    PMEMobjpool* pool = how == "create" ? pmemobj_create(words[2], "map", bytes, 0600)
                                        : pmemobj_open(words[2], "map");
    if (pool == nullptr) return 2;
    Map& map = *static_cast<Map*>(pmemobj_direct(pmemobj_root(pool, sizeof(Map))));
    if (how != "create" && how != "check") insert(pool, map, 7, how);
    const int code = how == "check" ? check(map) : 0;
    pmemobj_close(pool);
    return code;
}
