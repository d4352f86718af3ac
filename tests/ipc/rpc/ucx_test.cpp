// What UCX may touch: no file of the process, and nothing of a parent.
#include <sys/shm.h>
#include <sys/wait.h>

#include <fstream>

#include "ipc/link/ucx_context.hpp"
#include "ipc/link/ucx_memory.hpp"
#include "linked.hpp"

namespace cinnabar::ipc_test {
namespace {

class Ucx : public Rpc {
  protected:
    struct Pair {
        std::shared_ptr<ipc::UcxCarrier> sender, receiver;
    };

    void SetUp() override {
        Rpc::SetUp();
        if (!kHasUcx) GTEST_SKIP() << "the UCX link was not built";
    }
    static Pair connect(const std::string& transports = "", bool avoids_posix = true) {
        const auto context = must(ipc::UcxContext::open(transports, true));
        Pair pair{must(context->make_carrier(avoids_posix, nullptr)),
                  must(context->make_carrier(avoids_posix, nullptr))};
        must(pair.sender->connect(pair.receiver->address()));
        must(pair.receiver->connect(pair.sender->address()));
        return pair;
    }
    static std::vector<std::string> mappings_of(const std::string& name) {
        std::vector<std::string> lines;
        std::ifstream maps("/proc/self/maps");
        for (std::string line; std::getline(maps, line);)
            if (log_test::contains(line, name)) lines.push_back(line);
        return lines;
    }
    // Counts the sockets for whose input an epoll set of this process waits.
    static size_t awaited_inputs() {
        size_t count = 0;
        for (const auto& entry : std::filesystem::directory_iterator("/proc/self/fdinfo")) {
            std::ifstream info(entry.path());
            for (std::string word; info >> word;)
                if (word == "events:" && info >> word) count += std::stoul(word, nullptr, 16) & 1;
        }
        return count;
    }
};
INSTANTIATE_TEST_SUITE_P(Ipc, Ucx, testing::Values(log_test::kCacheLine), log_test::medium_name);

TEST_P(Ucx, ALateMessageReachesNoFileThatHasTakenThePeersDescriptors) {
    const std::string path = file_at("bystander");
    const std::vector<std::byte> zeros(8 << 20);
    must(must(os::File::open(path, O_RDWR | O_CREAT)).write(0, zeros));
    for (const char* transports : {"", "posix", "sm", "all", "^tcp"})
        for (const bool avoids_posix : {true, false}) {
            Pair pair = connect(transports, avoids_posix);
            pair.receiver.reset();
            std::vector<os::File> files(64);
            for (os::File& file : files) file = must(os::File::open(path, O_RDWR));
            pair.sender->send(std::string(5000, 'x'));
            EXPECT_TRUE(mappings_of(path).empty()) << transports;
        }
    EXPECT_TRUE(log_test::file_bytes(path) == zeros);
}

TEST_P(Ucx, ItsMemoryIsTheOwnersAloneAndEndsWithTheProcess) {
    const Pair pair = connect();
    EXPECT_TRUE(mappings_of("ucx_shm").empty());
    EXPECT_GE(mappings_of("SYSV").size(), 4U);
    for (const std::string& line : mappings_of("SYSV")) {
        std::string skipped;
        int id = -1;
        std::istringstream(line) >> skipped >> skipped >> skipped >> skipped >> id;
        shmid_ds status = {};
        ASSERT_EQ(::shmctl(id, IPC_STAT, &status), 0) << line;
        EXPECT_EQ(status.shm_perm.mode, SHM_DEST | 0600U);
    }
}

TEST_P(Ucx, ForAnOlderReleaseItNamesFilesAndMapsNothingLater) {
    const Pair pair = connect("", false);
    const std::vector<std::string> before = mappings_of("ucx_shm");
    ASSERT_FALSE(before.empty());
    for (const std::string& line : before) EXPECT_FALSE(line.ends_with("(deleted)")) << line;
    const std::string message(100'000, 'x');
    std::string received(message.size(), ' ');
    for (size_t sent = 0, filled = 0; filled < message.size();) {
        while (sent < message.size() && pair.sender->has_room())
            sent += pair.sender->send(std::string_view(message).substr(sent));
        filled += must(pair.receiver->receive(std::span(received).subspan(filled)));
        std::array<char, 1> nothing = {};
        must(pair.sender->receive(nothing));
    }
    EXPECT_EQ(received, message);
    EXPECT_EQ(mappings_of("ucx_shm"), before);
}

// A child shares the epoll set of UCX's thread with its parent.
TEST_P(Ucx, AChildsSessionDoesNotWakeItsParent) {
    const Pair inherited = connect();
    const size_t before = awaited_inputs();
    const pid_t child = ::fork();
    if (child == 0) {
        const Pair own = connect();
        ::raise(SIGSTOP);
        ::_exit(code_of(ipc::UcxContext::open("tcp", true)) == Errc::invalid_argument ? 0 : 1);
    }
    int status = -1;
    ASSERT_TRUE(::waitpid(child, &status, WUNTRACED) == child && WIFSTOPPED(status));
    EXPECT_EQ(awaited_inputs(), before);
    ::kill(child, SIGCONT);
    EXPECT_TRUE(::waitpid(child, &status, 0) == child && status == 0) << status;
}

TEST(UcxTransports, OthersThanPosixStay) {
    EXPECT_EQ(ipc::without_posix("rc,tcp"), "rc,tcp");
    EXPECT_EQ(ipc::without_posix("shm,tcp"), "sysv,tcp");
    EXPECT_EQ(ipc::without_posix("^tcp"), "^tcp,posix");
}

}  // namespace
}  // namespace cinnabar::ipc_test
