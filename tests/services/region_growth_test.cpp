// Regions that are opened with a larger size, without power failures. The tests run in both modes.
#include <fcntl.h>

#include "files_fixture.hpp"
#include "memory_fixture.hpp"

namespace {
std::string file_that_fills_the_disk;
}

// NOLINTBEGIN(bugprone-reserved-identifier,readability-identifier-naming)
extern "C" {
int __real_posix_fallocate(int descriptor, off_t offset, off_t bytes);

// As on ext4, the file keeps what was allocated before the disk was full.
int __wrap_posix_fallocate(int descriptor, off_t offset, off_t bytes) {
    if (file_that_fills_the_disk.empty() ||
        std::filesystem::read_symlink("/proc/self/fd/" + std::to_string(descriptor)).filename() !=
            file_that_fills_the_disk)
        return __real_posix_fallocate(descriptor, offset, bytes);
    (void)__real_posix_fallocate(descriptor, offset, bytes - 4096);
    return ENOSPC;
}
}
// NOLINTEND(bugprone-reserved-identifier,readability-identifier-naming)

namespace cinnabar::services_test {
namespace {

// The page medium uses redo logging, and emulated persistent memory the in-place mode.
class RegionGrowth : public node_test::NodeTest {
  protected:
    void SetUp() override {
        NodeTest::SetUp();
        open(kRegionBytes);
        commit(0, "old");
    }
    void TearDown() override {
        file_that_fills_the_disk.clear();
        close();
        NodeTest::TearDown();
    }
    MemoryOptions with_size(uint64_t bytes) const {
        MemoryOptions options = two_regions(folder_, GetParam().emulate != Emulate::no, bytes);
        options.emulate = GetParam().emulate;
        options.check_stores = true;
        return options;
    }
    void close() {
        callee_.reset();
        memory_.reset();
    }
    void open(uint64_t bytes) {
        close();
        memory_.emplace("memory", with_size(bytes));
        callee_.emplace(path_, node_options({&*memory_}));
    }
    void commit(size_t offset, std::string_view text) {
        commit_in_both(*callee_->node, *memory_, offset, text);
    }
    std::map<std::string, std::vector<std::byte>> region_files() const {
        std::map<std::string, std::vector<std::byte>> files;
        for (const char* name : {"first", "second", "third"})
            if (fs::exists(folder_ / name)) files[name] = log_test::file_bytes(folder_ / name);
        return files;
    }
    // It also checks that no region's file has changed.
    Errc refusal_of(const MemoryOptions& options, const fs::path& pool) {
        close();
        const auto before = region_files();
        RecoverableMemory memory("memory", options);
        const Errc code = code_of(Node::open(pool, node_options({&memory})));
        EXPECT_TRUE(region_files() == before);
        EXPECT_TRUE(memory.region().empty());
        return code;
    }

    std::optional<RecoverableMemory> memory_;
    std::optional<Callee> callee_;
};
INSTANTIATE_TEST_SUITE_P(Services, RegionGrowth, log_test::kBoth, log_test::medium_name);

// The sizes end within the last page, within the old trailer, at its end and beyond it.
TEST_P(RegionGrowth, KeepsTheOldBytesAndAddsZeros) {
    std::string expected = "old" + std::string(kRegionBytes - 3, '.');
    for (const size_t more : {1, 100, 3995, 4090, 6, 4096, 100'000}) {
        expected.append(more, '.');
        open(expected.size());
        ASSERT_EQ(memory_->region(1).size(), expected.size());
        ASSERT_TRUE(text_in(*memory_, expected.size()) == expected) << more;
        commit(expected.size() - 1, "x");
        expected.back() = 'x';
        if (more % 2 == 0) must(memory_->truncate());
    }
    open(expected.size());
    EXPECT_TRUE(text_in(*memory_, expected.size()) == expected);
}

TEST_P(RegionGrowth, KeepsATransactionInDoubt) {
    uint64_t bytes = kRegionBytes, sequence = 0;
    for (const Outcome outcome : {Outcome::aborted, Outcome::committed}) {
        const node::Call call = callee_->admit(++sequence);
        edit_both(*memory_, call.tag.tid, 1, "NE");
        callee_->reply_with_early_vote(call);
        ASSERT_TRUE(callee_->prepare(call.tag.tid));
        open(bytes *= 2);
        commit(bytes - 1, "x");
        open(bytes *= 2);
        callee_->decide(call.tag.tid, outcome);
        EXPECT_EQ(text_in(*memory_), outcome == Outcome::committed ? "oNE." : "old.");
        EXPECT_EQ(memory_->region()[bytes / 2 - 1], std::byte{'x'});
        EXPECT_TRUE(is_zero(memory_->region().subspan(bytes / 2)));
    }
}

TEST_P(RegionGrowth, ARefusalOfALaterRegionChangesNoFile) {
    MemoryOptions options = with_size(2 * kRegionBytes);
    options.regions.push_back({folder_ / "third", 100});
    file_that_fills_the_disk = "second";
    EXPECT_EQ(refusal_of(options, path_), Errc::disk_full);
    file_that_fills_the_disk = "third.cinnabar-creating";
    EXPECT_EQ(refusal_of(options, path_), Errc::disk_full);
    file_that_fills_the_disk.clear();
    options.regions.push_back({folder_ / "fourth", 0});
    EXPECT_EQ(refusal_of(options, path_), Errc::invalid_argument);
    options.regions.pop_back();
    for (const uint64_t bytes : {uint64_t{kRegionBytes - 1}, UINT64_MAX}) {
        options.regions[1].bytes = bytes;
        EXPECT_EQ(refusal_of(options, path_), Errc::invalid_argument);
    }
    open(kRegionBytes);
    EXPECT_EQ(text_in(*memory_), "old.");
    open(kRegionBytes + 1);
    EXPECT_EQ(refusal_of(with_size(kRegionBytes), path_), Errc::invalid_argument);
}

TEST_P(RegionGrowth, TheOldSizeOpensAtOnceAfterAFullDisk) {
    close();
    file_that_fills_the_disk = "first";
    RecoverableMemory refused("memory", with_size(2 * kRegionBytes));
    EXPECT_EQ(code_of(Node::open(path_, node_options({&refused}))), Errc::disk_full);
    open(kRegionBytes);
    EXPECT_EQ(text_in(*memory_), "old.");
}

TEST_P(RegionGrowth, AnyLargerSizeOpensAfterAnInterruptedGrowth) {
    close();
    const uint64_t file_bytes = fs::file_size(folder_ / "first");
    fs::resize_file(folder_ / "first", file_bytes + 10 * kRegionBytes);
    open(kRegionBytes);
    commit(3, "!");
    open(2 * kRegionBytes);
    EXPECT_EQ(text_in(*memory_), "old!");
    EXPECT_TRUE(is_zero(memory_->region().subspan(4)));
    EXPECT_EQ(fs::file_size(folder_ / "first"), file_bytes + kRegionBytes);
}

// Only the trailer tells these pools apart, because no checkpoint is written between them.
TEST_P(RegionGrowth, AnOlderPoolIsRefusedBeforeAndAfterIt) {
    const fs::path older = folder_ / "older";
    fs::copy_file(path_, older);
    commit(0, "new");
    open(kRegionBytes);
    EXPECT_EQ(refusal_of(with_size(2 * kRegionBytes), older), Errc::wrong_layout);
    open(2 * kRegionBytes);
    EXPECT_EQ(refusal_of(with_size(2 * kRegionBytes), older), Errc::wrong_layout);
}

TEST_P(RegionGrowth, ACopyThatBeganBeforeItIsRefused) {
    close();
    const fs::path first = folder_ / "first", older = folder_ / "older";
    fs::copy_file(path_, older);
    const auto before = region_files();
    open(2 * kRegionBytes);
    commit(0, "new");
    must(memory_->truncate());
    close();
    const auto overwrite = [&](const char* name, size_t bytes) {
        std::fstream(folder_ / name)
            .write(reinterpret_cast<const char*>(before.at(name).data()),
                   static_cast<std::streamsize>(bytes));
    };
    fs::resize_file(folder_ / "second", before.at("second").size());
    overwrite("second", before.at("second").size());
    overwrite("first", 4096);
    // One program copies to the end of the file, and another stops at the size that it saw first.
    for (const uint64_t length : {fs::file_size(first), uint64_t{before.at("first").size()}}) {
        fs::resize_file(first, length);
        for (const uint64_t bytes : {kRegionBytes, 2 * kRegionBytes})
            EXPECT_EQ(refusal_of(with_size(bytes), older), Errc::wrong_layout);
    }
    // A whole file from before the growth is too old for the pool.
    overwrite("first", before.at("first").size());
    EXPECT_EQ(refusal_of(with_size(2 * kRegionBytes), path_), Errc::wrong_layout);
}

TEST_P(RegionGrowth, ACorruptSizeInTheHeaderIsNotTakenForASmallerRegion) {
    close();
    std::fstream(folder_ / "first").seekp(24).write("\0\x10\0", 3);
    EXPECT_EQ(refusal_of(with_size(kRegionBytes), path_), Errc::wrong_layout);
    // An earlier release wrote no note that says where the trailer is.
    std::fstream(folder_ / "first").seekp(80).put(0);
    EXPECT_EQ(refusal_of(with_size(kRegionBytes), path_), Errc::wrong_layout);
}

}  // namespace
}  // namespace cinnabar::services_test
