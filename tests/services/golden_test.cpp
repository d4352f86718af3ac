// The stored forms of the ready-made participants, as tests/golden/services-N.tar.xz have them.
#include "files_fixture.hpp"
#include "heap_fixture.hpp"
#include "memory_fixture.hpp"
#include "test_program.hpp"

namespace cinnabar::services_test {
namespace {

struct AllParticipants {
    explicit AllParticipants(const fs::path& top, uint64_t bytes = kRegionBytes)
        : files("files", top / "files"),
          redo("redo", two_regions(top / "redo", false, bytes)),
          undo("undo", two_regions(top / "undo", true, bytes)),
          heap("heap", {.regions = {{top / "heap", bytes}}, .lock_ranges = false}),
          callee(top / "pool", {.services = {&store, &files, &redo, &undo, &heap}}) {}

    // Each participant gets the digit, the memories at its offset.
    void change(const Tid& tid, size_t digit) {
        const std::string text = std::to_string(digit);
        must(store.put(tid, text, "v" + text));
        must(files.write(tid, text, "v" + text));
        for (RecoverableMemory* memory : {&redo, &undo}) edit_both(*memory, tid, digit, text);
    }
    // Replaces the block to which the root points, and returns the text of the old one.
    std::string exchange_on_heap(const std::string& text) {
        std::string old;
        must(heap.commit_alone(*callee.node, [&](MemoryEdit& edit) {
            const RecoverableHeap blocks(heap.region());
            auto& root = *static_cast<OffsetPointer<char>*>(must(blocks.root(edit, 8)));
            if (root) old = root.get();
            must(blocks.free(edit, root.get()));
            must(edit.declare(root));
            root = static_cast<char*>(must(blocks.allocate(edit, 100)));
            text.copy(root.get(), 99);
            return edit.finish();
        }));
        return old;
    }

    Store store{"store"};
    TransactionalFiles files;
    RecoverableMemory redo, undo, heap;
    Callee callee;
};

// Change 0 is in checkpoints, 1 is in the log, 2 is in doubt, and 3 has not voted.
void write_golden_folder(const fs::path& top) {
    for (const char* name :
         {"files/gone/x", "files/moved/y", "files/z", "redo/.keep", "undo/.keep"})
        put_file(top / name, "");
    must(Log::create(top / "pool", {.pool_bytes = 8 << 20, .segment_bytes = 64 << 10}));
    AllParticipants all(top);
    for (const size_t digit : {0, 1}) {
        must(all.store.write_checkpoint());
        for (RecoverableMemory* memory : {&all.redo, &all.undo, &all.heap})
            must(memory->truncate());
        Transaction transaction = all.callee.node->begin();
        all.change(transaction.tid(), digit);
        must(transaction.commit());
        all.exchange_on_heap("block " + std::to_string(digit));
    }
    const node::Call call = all.callee.admit(1);
    const Tid& tid = call.tag.tid;
    all.change(tid, 2);
    for (const char* path : {"gone/x", "gone"}) must(all.files.remove(tid, path));
    must(all.files.rename(tid, "moved", "there"));
    must(all.files.rename(tid, "z", "there/z"));
    must(all.files.chmod(tid, "there", 0700));
    all.callee.reply_with_early_vote(call);
    ASSERT_TRUE(all.callee.prepare(tid));
    all.change(all.callee.admit(2).tag.tid, 3);
}

void check_golden_folder(const fs::path& top, bool commits, uint64_t bytes = kRegionBytes) {
    AllParticipants all(top, bytes);
    for (const RecoverableMemory* memory : {&all.redo, &all.undo, &all.heap})
        EXPECT_TRUE(is_zero(memory->region().subspan(kRegionBytes)));
    EXPECT_FALSE(all.store.put(all.callee.node->begin(milliseconds(20)).tid(), "2", "locked"));
    all.callee.decide({Callee::kCaller, 1}, commits ? Outcome::committed : Outcome::aborted);
    Data expected{{"0", "v0"}, {"1", "v1"}};
    if (commits) expected["2"] = "v2";
    EXPECT_EQ(all.store.data, expected);
    EXPECT_EQ(text_in(all.redo) + text_in(all.undo), commits ? "012.012." : "01..01..");
    EXPECT_EQ(listing_of(top / "files"), commits ? "0=v0 1=v1 2=v2 there/ there/y= there/z="
                                                 : "0=v0 1=v1 gone/ gone/x= moved/ moved/y= z=");
    EXPECT_EQ(all.exchange_on_heap("next"), "block 1");
}

void unpack_golden(const std::string& name, const fs::path& top) {
    fs::create_directory(top);
    const std::string unpack = "tar -xof '" + in_source_tree("tests/golden/" + name) +
                               ".tar.xz' -C '" + top.native() + "'";
    ASSERT_EQ(std::system(unpack.c_str()), 0);
}

// heap-1 has a region of 256 KiB. heap-2 is the same heap, after grow_golden_heap().
constexpr size_t kGoldenSlots = 3000, kBlocksOfHeap1 = 1000, kBlocksOfHeap2 = 1022;
constexpr uint64_t kGoldenHeapBytes = 256 << 10, kGrownHeapBytes = 300'000;

// One transaction releases too few blocks to empty the lists of version 1.
void grow_golden_heap(const fs::path& top) {
    OpenHeap open(top, {.regions = {{top / "heap", kGrownHeapBytes}}});
    std::mt19937_64 random(2);
    open.commit_on_table(kGoldenSlots, [&](BlockTable& table) { table.churn(random, 60, 200); });
}

void check_golden_heap(const fs::path& top, uint64_t bytes, size_t blocks) {
    OpenHeap open(top, {.regions = {{top / "heap", bytes}}});
    std::mt19937_64 random(3);
    open.commit_on_table(kGoldenSlots, [&](BlockTable& table) {
        EXPECT_EQ(table.count_intact(), blocks);
        table.churn(random, 300, 20);
    });
    open.commit_on_table(kGoldenSlots, [&](BlockTable& table) { table.free_all(); });
    open.commit_on_table(kGoldenSlots, [&](BlockTable& table) { table.allocate_the_rest(); });
}

class Golden : public log_test::LogTest {};
INSTANTIATE_TEST_SUITE_P(Services, Golden, testing::Values(log_test::kPage), log_test::medium_name);

TEST_P(Golden, TheStoredFolderOpensWhole) {
    for (const std::string version : {"1", "2"})
        for (const bool commits : {false, true}) {
            const fs::path top = folder_ / (version + (commits ? "commit" : "abort"));
            unpack_golden("services-" + version, top);
            check_golden_folder(top, commits);
        }
}

TEST_P(Golden, TheStoredRegionsGrowWithATransactionInDoubt) {
    for (const std::string version : {"1", "2"})
        for (const bool commits : {false, true}) {
            const fs::path top = folder_ / (version + (commits ? "commit" : "abort"));
            unpack_golden("services-" + version, top);
            const auto old_file = log_test::file_bytes(top / "redo/first");
            MemoryOptions refused = two_regions(top / "redo", false);
            refused.regions[0].bytes *= 2;
            refused.regions[1].bytes /= 2;
            RecoverableMemory memory("redo", refused);
            const auto node = Node::open(top / "pool", {.services = {&memory}});
            EXPECT_PRED2(contains, node ? "" : node.error().message, "cannot shrink");
            EXPECT_TRUE(log_test::file_bytes(top / "redo/first") == old_file);
            (void)AllParticipants(top, 2 * kRegionBytes);
            check_golden_folder(top, commits, 3 * kRegionBytes + 1);
        }
}

TEST_P(Golden, TheStoredHeapsHaveTheirBlocksAndAllOfTheirFreeSpace) {
    unpack_golden("heap-1", folder_ / "1");
    check_golden_heap(folder_ / "1", kGoldenHeapBytes, kBlocksOfHeap1);
    unpack_golden("heap-2", folder_ / "2");
    check_golden_heap(folder_ / "2", kGrownHeapBytes, kBlocksOfHeap2);
}

TEST_P(Golden, AStoredHeapUsesAGrownRegion) {
    unpack_golden("heap-1", folder_ / "heap");
    grow_golden_heap(folder_ / "heap");
    if (const char* const keep = std::getenv("CINNABAR_KEEP_GOLDEN"))
        fs::copy(folder_ / "heap", keep, fs::copy_options::recursive);
    check_golden_heap(folder_ / "heap", kGrownHeapBytes, kBlocksOfHeap2);
}

TEST_P(Golden, ANewFolderOpensWhole) {
    write_golden_folder(folder_);
    if (const char* const keep = std::getenv("CINNABAR_KEEP_GOLDEN"))
        fs::copy(folder_, keep, fs::copy_options::recursive);
    check_golden_folder(folder_, true);
}

}  // namespace
}  // namespace cinnabar::services_test
