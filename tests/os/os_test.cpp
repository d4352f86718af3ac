// Files, durable creation, mappings and child processes.
#include <gtest/gtest.h>
#include <sys/resource.h>
#include <sys/wait.h>

#include "os/child_process.hpp"
#include "os/durable_file.hpp"
#include "os/mapping.hpp"
#include "os/worker_process.hpp"

namespace cinnabar::os {
namespace {

namespace fs = std::filesystem;

class Os : public testing::Test {
  protected:
    void SetUp() override {
        std::string name = testing::TempDir() + "cinnabar-test.XXXXXX";
        ASSERT_NE(::mkdtemp(name.data()), nullptr);
        folder_ = name;
    }
    void TearDown() override { fs::remove_all(folder_); }
    auto files() const { return std::distance(fs::directory_iterator(folder_), {}); }
    static Result<void> write_number(const fs::path& path, int number) {
        return File::open(path, O_WRONLY | O_CREAT).and_then([&](const File& file) {
            return file.write_durably(0, number);
        });
    }

    fs::path folder_;
};

TEST_F(Os, ALookUpTellsAMissingFileFromAFailure) {
    ASSERT_TRUE(write_number(folder_ / "file", 1));
    fs::create_symlink("loop", folder_ / "loop");
    EXPECT_EQ(look_up(folder_ / "file").value().value().st_size, 4);
    EXPECT_FALSE(look_up(folder_ / "missing").value());
    EXPECT_FALSE(look_up(folder_ / "file" / "below").value());
    EXPECT_FALSE(look_up(folder_ / "loop").has_value());
}

TEST_F(Os, ACreationRemovesTheDraftsOfKilledCreatorsOnly) {
    const auto write_one = [](const fs::path& path) { return write_number(path, 1); };
    const pid_t child = ::fork();
    if (child == 0)
        (void)create_file(folder_ / "killed", [&](const fs::path& draft) -> Result<void> {
            ::_exit(write_one(draft) ? 0 : 1);
        });
    ASSERT_EQ(::waitpid(child, nullptr, 0), child);
    const fs::path abandoned = fs::directory_iterator(folder_)->path();
    const std::array<fs::path, 2> kept = {folder_ / "cinnabar-creating.1.0123456789abcdef",
                                          abandoned.string() + ".saved"};
    for (const fs::path& path : kept) ASSERT_TRUE(write_one(path));
    EXPECT_TRUE(create_file(folder_ / "outer", [&](const fs::path& draft) {
        return write_one(draft).and_then([&] { return create_file(folder_ / "inner", write_one); });
    }));
    EXPECT_FALSE(fs::exists(abandoned));
    EXPECT_EQ(files(), 2 + std::ssize(kept));
}

TEST_F(Os, AnErrorHasItsCodeThePathAndARemedy) {
    const auto missing = File::open(folder_ / "none");
    EXPECT_EQ(missing.error().code, Errc::not_found);
    EXPECT_EQ(missing.error().message, "cannot open " + cinnabar::quoted(folder_ / "none") +
                                           ": No such file or directory; check the path");
    EXPECT_EQ(code_of(ENOMEM), Errc::no_memory);
    EXPECT_FALSE(File::open_quietly(folder_ / "none").read_value<char>(0));
}

TEST_F(Os, ACreationLeavesAWholeFileOrNothing) {
    const fs::path path = folder_ / "file";
    const auto fails = [](const fs::path& name) {
        return write_number(name, 1).and_then(
            []() -> Result<void> { return fail(Errc::io, "no"); });
    };
    EXPECT_FALSE(create_file(path, fails));
    EXPECT_EQ(files(), 0);
    const auto loses_race = [&](const fs::path& name) {
        return write_number(name, 1).and_then([&] { return write_number(path, 2); });
    };
    EXPECT_EQ(create_file(path, loses_race).error().code, Errc::already_exists);
    EXPECT_EQ(File::open_quietly(path).read_value<int>(0), 2);
    const int three = 3;
    EXPECT_TRUE(replace_file(path, folder_ / "next", {std::as_bytes(std::span(&three, 1))}, {}));
    EXPECT_EQ(File::open_quietly(path).read_value<int>(0), 3);
    EXPECT_EQ(files(), 1);
}

TEST_F(Os, TheLimitOfFileSizeIsAnErrorAndNoSignal) {
    const auto file = File::open(folder_ / "file", O_RDWR | O_CREAT);
    rlimit before = {};
    ::getrlimit(RLIMIT_FSIZE, &before);
    const rlimit small{4096, before.rlim_max};
    ::setrlimit(RLIMIT_FSIZE, &small);
    const auto written = file->write_durably(4096, 1), resized = file->resize(8192);
    ::setrlimit(RLIMIT_FSIZE, &before);
    EXPECT_EQ(written.error().code, Errc::disk_full);
    EXPECT_EQ(resized.error().code, Errc::disk_full);
}

TEST_F(Os, APrivateCopyLeavesTheFileAlone) {
    ASSERT_TRUE(write_number(folder_ / "file", 7));
    const File file = File::open_quietly(folder_ / "file");
    const auto mapping = Mapping::map(file, Mapping::Access::private_copy, file.size());
    EXPECT_EQ(*(*mapping)->base(), std::byte{7});
    *(*mapping)->base() = std::byte{8};
    EXPECT_EQ(file.read_value<int>(0), 7);
    EXPECT_TRUE((*mapping)->replace_with_zeros({(*mapping)->base(), 1}));
    EXPECT_EQ(*(*mapping)->base(), std::byte{0});
}

TEST_F(Os, AChildGetsItsVariablesAndDescriptorsAndIsKilledWithItsOwner) {
    const auto output = File::open(folder_ / "output", O_RDWR | O_CREAT);
    const auto child = ChildProcess::start({"/bin/sh",
                                            {"sh", "-c", "printf $LETTER; exit 3"},
                                            {"LETTER=x"},
                                            {{output->descriptor(), STDOUT_FILENO}}});
    EXPECT_EQ((*child)->wait(), W_EXITCODE(3, 0));
    EXPECT_EQ(output->read_value<char>(0), 'x');
    EXPECT_TRUE(ChildProcess::start({"/bin/sleep", {"sleep", "1000"}}));
    EXPECT_EQ(::waitpid(-1, nullptr, WNOHANG), -1);
    EXPECT_EQ(ChildProcess::start({folder_ / "none", {"none"}}).error().code, Errc::not_found);
}

TEST(WorkerProcess, ExchangesMessagesOfAnyLength) {
    const auto echo = WorkerProcess::start([](const Channel& parent) {
        while (const auto message = parent.receive()) parent.send(*message);
    });
    ASSERT_TRUE(echo);
    const std::array<const WorkerProcess*, 2> workers{nullptr, &*echo};
    EXPECT_EQ(wait_for_any(workers, std::chrono::milliseconds(1)), std::nullopt);
    for (const std::string& message : {std::string(), std::string(size_t{8} << 20, 'x')}) {
        echo->channel().send(message);
        EXPECT_EQ(wait_for_any(workers, std::chrono::minutes(1)), 1U);
        EXPECT_TRUE(echo->channel().receive() == message);
    }
}

TEST(WorkerProcess, APartOfAMessageIsNotReceived) {
    const auto worker = WorkerProcess::start(
        [](const Channel& parent) { parent.send(std::string(size_t{64} << 20, 'x')); });
    ASSERT_TRUE(worker);
    ASSERT_EQ(wait_for_any(std::array{&*worker}, std::chrono::minutes(1)), 0U);
    worker->process().kill();
    EXPECT_FALSE(worker->channel().receive().has_value());
    EXPECT_EQ(WTERMSIG(worker->process().wait()), SIGKILL);
}

// The inner worker inherits the outer one's channel, which therefore ends only when both have.
TEST(WorkerProcess, EndsWithItsParent) {
    const auto outer = WorkerProcess::start([](const Channel& test) {
        const auto inner = WorkerProcess::start([&](const Channel&) {
            test.send("running");
            ::sleep(60);
            test.send("still running");
        });
        ::pause();
    });
    ASSERT_TRUE(outer);
    EXPECT_EQ(outer->channel().receive(), "running");
    outer->process().kill();
    EXPECT_EQ(outer->channel().receive(), std::nullopt);
}

}  // namespace
}  // namespace cinnabar::os
