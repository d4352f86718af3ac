// RecoverableHeap against a model, and its errors. The tests run in both modes.
#include <set>

#include "heap_fixture.hpp"
#include "memory_fixture.hpp"

namespace cinnabar::services_test {
namespace {

// The page medium uses redo logging, and emulated persistent memory the in-place mode.
class Heap : public node_test::NodeTest {
  protected:
    void SetUp() override {
        NodeTest::SetUp();
        pool_ = make_pool(2);
        const uint64_t seed = number_from("CINNABAR_SEED", 1);
        std::printf("CINNABAR_SEED=%lu\n", seed);
        random_.seed(seed);
    }
    void TearDown() override {
        node_.reset();
        NodeTest::TearDown();
    }
    void open(uint64_t bytes, bool check_stores = false) {
        node_.reset();
        memory_.emplace("heap", MemoryOptions{.regions = {{folder_ / "heap", bytes}},
                                              .in_place = GetParam().emulate != Emulate::no,
                                              .emulate = GetParam().emulate,
                                              .check_stores = check_stores});
        node_ = open_node({&*memory_}, pool_);
    }
    std::span<std::byte> region() const { return memory_->region(); }
    size_t offset_of(const void* block) const {
        return static_cast<size_t>(static_cast<const std::byte*>(block) - region().data());
    }
    std::string image() const {
        return {reinterpret_cast<const char*>(region().data()), region().size()};
    }

    // Each of these is one transaction.
    Result<void> allocate(size_t count, size_t bytes, std::vector<size_t>& blocks) {
        return memory_->commit_alone(*node_, [&](MemoryEdit& edit) -> Result<void> {
            for (size_t done = 0; done < count; ++done) {
                const Result<void*> block = RecoverableHeap(region()).allocate(edit, bytes);
                if (!block) return fail(block.error());
                blocks.push_back(offset_of(*block));
            }
            return {};
        });
    }
    Result<void> allocate(size_t bytes) {
        std::vector<size_t> blocks;
        return allocate(1, bytes, blocks);
    }
    std::vector<size_t> allocate_many(size_t count, size_t bytes) {
        std::vector<size_t> blocks;
        must(allocate(count, bytes, blocks));
        return blocks;
    }
    Result<void> free(const std::vector<size_t>& blocks) {
        return memory_->commit_alone(*node_, [&](MemoryEdit& edit) -> Result<void> {
            for (const size_t block : blocks)
                if (auto freed = RecoverableHeap(region()).free(edit, &region()[block]); !freed)
                    return freed;
            return {};
        });
    }
    size_t largest_block() const {
        return region().size() / 16 * 16 - kHeapOverhead - kBlockOverhead;
    }

    std::filesystem::path pool_;
    std::mt19937_64 random_;
    std::optional<RecoverableMemory> memory_;
    std::unique_ptr<Node> node_;
};
INSTANTIATE_TEST_SUITE_P(Services, Heap, log_test::kBoth, log_test::medium_name);

// The content of each block, by its offset.
using HeapModel = std::map<size_t, std::string>;

size_t end_of_block(size_t offset, size_t bytes) {
    return offset + std::max<size_t>(16, (bytes + 15) / 16 * 16);
}

// The largest request that must succeed. A block may have 16 bytes more than it needs.
size_t room_in(const HeapModel& blocks, size_t region_bytes) {
    size_t room = 0, begin = kHeapOverhead + kBlockOverhead;
    for (const auto& [offset, content] : blocks) {
        if (offset > begin + kBlockOverhead) room = std::max(room, offset - kBlockOverhead - begin);
        begin = end_of_block(offset, content.size()) + 16 + kBlockOverhead;
    }
    return std::max(room, std::max(begin, region_bytes / 16 * 16) - begin);
}

bool overlaps(const HeapModel& blocks, size_t offset, size_t bytes) {
    const auto next = blocks.lower_bound(offset);
    if (next != blocks.end() && end_of_block(offset, bytes) + kBlockOverhead > next->first)
        return true;
    return next != blocks.begin() &&
           end_of_block(std::prev(next)->first, std::prev(next)->second.size()) + kBlockOverhead >
               offset;
}

TEST_P(Heap, RandomHistoriesMatchAModelAndEndWithRoomForOneBlock) {
    uint64_t region_bytes = 20'001;
    open(region_bytes, true);
    HeapModel committed;
    size_t refusals = 0;
    for (uint64_t round = 0; round < number_from("CINNABAR_RUNS", 600); ++round) {
        if (round % 100 == 99) open(region_bytes += random_() % 5000, round % 200 == 199);
        const std::string before = image();
        // A block that this transaction frees stays in `taken`.
        HeapModel live = committed, taken = committed;
        const RecoverableHeap heap(region());
        const uint64_t percent_of_frees = round / 50 % 3 == 2 ? 70 : 30;
        const auto change = [&](MemoryEdit& edit) -> Result<void> {
            for (uint64_t steps = 1 + random_() % 8; steps > 0; --steps) {
                if (!live.empty() && random_() % 100 < percent_of_frees) {
                    const auto block =
                        std::next(live.begin(), static_cast<long>(random_() % live.size()));
                    must(heap.free(edit, &region()[block->first]));
                    live.erase(block);
                    continue;
                }
                const size_t room = room_in(taken, region_bytes);
                const size_t bytes = random_() % 16 == 0 ? room : random_() % (8 << random_() % 9);
                const Result<void*> block = heap.allocate(edit, bytes);
                if (!block) {
                    EXPECT_EQ(block.error().code, Errc::no_memory) << block.error().message;
                    EXPECT_TRUE(bytes > room || room == 0) << bytes << " bytes, room for " << room;
                    ++refusals;
                    return fail(block.error());
                }
                const size_t offset = offset_of(*block);
                EXPECT_TRUE(offset % 16 == 0 && offset + bytes <= region_bytes);
                EXPECT_FALSE(overlaps(taken, offset, bytes));
                EXPECT_TRUE(is_zero(region().subspan(offset, bytes)));
                live[offset] = taken[offset] = std::string(bytes, static_cast<char>(random_()));
                live[offset].copy(static_cast<char*>(*block), bytes);
            }
            const std::string now = image();
            for (const auto& [offset, content] : taken)
                EXPECT_EQ(now.compare(offset, content.size(), content), 0) << offset;
            return random_() % 5 == 0 ? fail(Errc::aborted, "as planned") : Result<void>();
        };
        const Result<void> done = memory_->commit_alone(
            *node_, change, random_() % 2 == 0 ? Restore::from_copy : Restore::from_file);
        if (done) {
            committed = live;
        } else {
            EXPECT_NE(done.error().code, Errc::invalid_argument) << done.error().message;
            EXPECT_TRUE(image() == before);
        }
        ASSERT_FALSE(HasFailure()) << "in round " << round;
    }
    EXPECT_GT(refusals, 0u);
    for (const auto& [offset, content] : committed) must(free({offset}));
    EXPECT_EQ(code_of(allocate(largest_block() + 1)), Errc::no_memory);
    must(allocate(largest_block()));
}

// There are more blocks than a transaction releases at once.
TEST_P(Heap, SmallBlocksAreJoinedAndALargeOneIsSplit) {
    constexpr size_t kBlocks = 3000;
    open(kHeapOverhead + 32 * (kBlocks + 1));
    std::vector<size_t> blocks = allocate_many(kBlocks, 16);
    const std::vector<size_t> last = allocate_many(1, 16);
    EXPECT_EQ(code_of(allocate(0)), Errc::no_memory);
    std::ranges::shuffle(blocks, random_);
    must(free(blocks));
    // The transaction's own freed block is not among those that are released for it.
    must(memory_->commit_alone(*node_, [&](MemoryEdit& edit) {
        const RecoverableHeap heap(region());
        must(heap.free(edit, &region()[last[0]]));
        blocks = {offset_of(must(heap.allocate(edit, 32 * kBlocks - kBlockOverhead)))};
        return Result<void>();
    }));
    const std::vector<size_t> again = allocate_many(1, 16);
    EXPECT_EQ(again, last);
    must(free(blocks));
    allocate_many(kBlocks, 16);
    EXPECT_EQ(code_of(allocate(0)), Errc::no_memory);
}

TEST_P(Heap, ATransactionReleasesAFixedNumberOfBlocksAndOneForEachThatItFrees) {
    open(1 << 20);
    const std::vector<size_t> blocks = allocate_many(8000, 16);
    std::vector<size_t> every_other, others;
    for (size_t index = 0; index < blocks.size(); index += 2) every_other.push_back(blocks[index]);
    for (size_t index = 1; index < 1000; index += 2) others.push_back(blocks[index]);
    must(free(every_other));
    // The heap's own data replaces the zeros of a block that is released.
    const auto released = [&] {
        return std::ranges::count_if(
            every_other, [&](size_t block) { return !is_zero(region().subspan(block, 16)); });
    };
    EXPECT_EQ(released(), 0);
    must(allocate(1000));
    EXPECT_EQ(released(), 1024);
    must(free(others));
    EXPECT_EQ(released(), 2 * 1024 + 500);
}

TEST_P(Heap, ADoubleFreeIsRefusedAfterJoinsAndSplits) {
    open(kRegionBytes);
    const std::vector<size_t> blocks = allocate_many(9, 32);
    must(free({blocks[1], blocks[3], blocks[2], blocks[5], blocks[8]}));
    // These leave a free block of the least size, which ends within the third that was freed.
    std::set<size_t> live{blocks[0], blocks[4], blocks[6], blocks[7]};
    for (const size_t bytes : {32, 16, 64}) live.insert(allocate_many(1, bytes)[0]);
    EXPECT_PRED2(contains, free({blocks[8]}).error().message, "double free");
    for (size_t offset = 0; offset < blocks.back() + 100; offset += 8)
        if (!live.contains(offset)) {
            EXPECT_EQ(code_of(free({offset})), Errc::invalid_argument) << offset;
        }
    must(free({live.begin(), live.end()}));
    must(allocate(largest_block()));
}

TEST_P(Heap, EveryOverwrittenByteOfItsOwnDataIsAnError) {
    open(kRegionBytes);
    const std::vector<size_t> blocks = allocate_many(4, 48);
    must(free({blocks[1]}));
    must(allocate(100));
    const auto error_after_store = [&](size_t offset, size_t freed) {
        region()[offset] ^= std::byte{0x10};
        const Errc code = code_of(memory_->commit_alone(*node_, [&](MemoryEdit& edit) {
            return RecoverableHeap(region()).free(edit, &region()[freed]).and_then([&] {
                return RecoverableHeap(region()).allocate(edit, 48).map([](void*) {});
            });
        }));
        region()[offset] ^= std::byte{0x10};
        return code;
    };
    for (size_t offset = blocks[3] - 16; offset < blocks[3]; ++offset)
        EXPECT_EQ(error_after_store(offset, blocks[3]), Errc::invalid_argument);
    for (size_t offset = blocks[1] - 16; offset < blocks[1] + 8; ++offset)
        EXPECT_EQ(error_after_store(offset, blocks[3]), Errc::corrupt);
    must(free({blocks[2]}));
    for (size_t offset = blocks[2] - 24; offset < blocks[2]; ++offset)
        EXPECT_EQ(error_after_store(offset, blocks[0]), Errc::corrupt);
    EXPECT_EQ(allocate_many(1, 112)[0], blocks[1]);
}

}  // namespace
}  // namespace cinnabar::services_test
