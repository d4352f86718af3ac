// Five processes transfer money between their pools. They are killed at every force and message of
// the protocol, and killed, or stopped for a while, at random. When all have settled the sum is
// what it was, and nothing waits for anybody. CINNABAR_RUNS=n: so many rounds; CINNABAR_SEED.
#include <gtest/gtest.h>
#include <signal.h>
#include <spawn.h>
#include <sys/wait.h>

#include <chrono>
#include <cstdlib>
#include <filesystem>
#include <fstream>
#include <map>
#include <random>
#include <string>
#include <thread>
#include <vector>

#include "branches.hpp"
#include "full_suite.hpp"
#include "test_program.hpp"

extern char** environ;

namespace cinnabar::integration {
namespace {

using ipc_test::must;
using ipc_test::number_from;
using node_test::Accounts;
using std::chrono::milliseconds;

constexpr uint64_t kNodes = 5, kRounds = 13;

class Process {
  public:
    explicit Process(std::vector<std::string> arguments) : arguments_(std::move(arguments)) {}
    ~Process() { kill(); }

    // It kills itself at this place, if there is one.
    void start(uint64_t seed, const std::string& crash_at = {}) {
        arguments_.back() = std::to_string(seed);
        std::vector<char*> argv;
        for (std::string& argument : arguments_) argv.push_back(argument.data());
        argv.push_back(nullptr);
        ::setenv("CINNABAR_CRASH_AT", crash_at.c_str(), 1);
        ASSERT_EQ(::posix_spawn(&process_, argv[0], nullptr, nullptr, argv.data(), environ), 0);
        ::unsetenv("CINNABAR_CRASH_AT");
    }
    void kill() {
        if (process_ == 0) return;
        ::kill(process_, SIGKILL);
        wait();
    }
    void pause(milliseconds time) {
        ::kill(process_, SIGSTOP);
        std::this_thread::sleep_for(time);
        ::kill(process_, SIGCONT);
    }
    int wait() {
        ::waitpid(process_, &status_, 0);
        process_ = 0;
        return status_;
    }
    bool is_running() {
        if (process_ != 0 && ::waitpid(process_, &status_, WNOHANG) != 0) process_ = 0;
        return process_ != 0;
    }
    // By which it has ended; 0: none.
    int signal() const { return WIFSIGNALED(status_) ? WTERMSIG(status_) : 0; }

  private:
    std::vector<std::string> arguments_;
    pid_t process_ = 0;
    int status_ = 0;
};

// Where a transaction has a vote, and not all acknowledgements.
const std::vector<std::string> kInCommit = {"forced",       "send voted",  "sent voted",
                                            "send commit",  "sent commit", "send acknowledged",
                                            "send inquiry", "sent inquiry"};
// All other places that gRPC's nodes come to: these may be before that, or behind.
const std::vector<std::string> kAround = {"note",
                                          "noted",
                                          "force",
                                          "reply",
                                          "replied",
                                          "send prepare",
                                          "sent prepare",
                                          "send ended",
                                          "sent ended",
                                          "sent acknowledged",
                                          "send unanswered",
                                          "sent unanswered"};

class CommitKill : public testing::Test {
  protected:
    void SetUp() override {
        const uint64_t seed = number_from("CINNABAR_SEED", std::random_device()());
        std::printf("CINNABAR_SEED=%llu\n", static_cast<unsigned long long>(seed));
        random_.seed(seed);
        std::string pattern = "/dev/shm/cinnabar-bank.XXXXXX";
        folder_ = ::mkdtemp(pattern.data());
        town_ = ipc_test::Town(folder_);
        std::filesystem::create_directory(folder_ / "held");
        for (uint64_t id = 1; id <= kNodes; ++id) {
            must(
                Log::create(town_.pool({id}), {.pool_bytes = 12 << 20, .segment_bytes = 64 << 10}));
            segments_free_ = must(Log::open(town_.pool({id}))).segments_free();
            nodes_.push_back(std::make_unique<Process>(
                std::vector<std::string>{in_build_tree("tests/cli/bank_node"), folder_.string(),
                                         std::to_string(id), std::to_string(kNodes), ""}));
            nodes_.back()->start(random_());
        }
    }

    Process& any_node() { return *nodes_[random_() % kNodes]; }

    // A node that is there soon, while the others go on. Not every one comes to every place.
    void kill_at(const std::string& place) {
        const bool needs_loss = place.ends_with("inquiry") || place.ends_with("unanswered");
        for (int attempt = 0; attempt < 40; ++attempt) {
            Process& node =
                place.ends_with("commit") ? *nodes_.back() : *nodes_[random_() % (kNodes - 1)];
            restart(node, place + ":" + std::to_string(needs_loss ? 1 : 1 + random_() % 5));
            // On a busy machine, nodes that restart too often never get to a transaction.
            const milliseconds step(5 * (1 + attempt / 4));
            for (int waited = 1; node.is_running() && waited < 300; ++waited) {
                if (Process& other = any_node(); needs_loss && waited % 40 == 0 && &other != &node)
                    restart(other);
                std::this_thread::sleep_for(step);
            }
            const bool is_hit = !node.is_running();
            restart(node);
            hits_[place] += is_hit;
            if (is_hit) return;
        }
        FAIL() << "no node is ever at the place '" << place << "'";
    }
    void restart(Process& node, const std::string& crash_at = {}, milliseconds away = {}) {
        node.kill();
        EXPECT_EQ(node.signal(), SIGKILL) << "a node has ended by itself";
        ++kills_;
        std::this_thread::sleep_for(away);
        node.start(random_(), crash_at);
    }

    void kill_one_and_stop_one() {
        std::this_thread::sleep_for(milliseconds(random_() % 200));
        restart(any_node(), {}, milliseconds(random_() % 100));
        any_node().pause(milliseconds(random_() % 300));
    }

    void settle() {
        { std::ofstream(folder_ / "quiet"); }
        for (uint64_t id = 1; id <= kNodes; ++id)
            for (int waited = 0;
                 !std::filesystem::exists(folder_ / ("settled" + std::to_string(id))); ++waited) {
                ASSERT_LT(waited, 3000) << "node " << id << " does not settle; see " << folder_;
                ASSERT_TRUE(nodes_[id - 1]->is_running()) << "node " << id << "; see " << folder_;
                std::this_thread::sleep_for(milliseconds(10));
            }
        { std::ofstream(folder_ / "end"); }
        for (const auto& node : nodes_) EXPECT_EQ(node->wait(), 0);
    }

    void check_pools() {
        EXPECT_TRUE(std::filesystem::is_empty(folder_ / "held"));
        EXPECT_FALSE(std::filesystem::exists(folder_ / "alarms"))
            << std::ifstream(folder_ / "alarms").rdbuf();
        int64_t sum = 0, transfers = 0;
        for (uint64_t id = 1; id <= kNodes; ++id) {
            Accounts accounts("accounts");
            const auto node =
                must(Node::open(town_.pool({id}), {.id = {id}, .services = {&accounts}}));
            sum += accounts.balance(1);
            transfers += accounts.balance(ipc_test::kTransfers);
            EXPECT_EQ(node->transactions().size(), 0u) << "node " << id;
            // A release relocates the live records, such as a peer's address, only from the older
            // half of the log. So each checkpoint may free no more than half of what is left.
            for (uint32_t left = segments_free_; left != 0; left /= 2)
                must(accounts.write_checkpoint());
            EXPECT_GE(node->log()->segments_free() + 3, segments_free_) << "node " << id;
        }
        EXPECT_EQ(sum, 0);
        const auto heard = static_cast<int64_t>(std::filesystem::file_size(folder_ / "committed"));
        std::cout << transfers << " transfers, of which owners heard " << heard << "\n";
        EXPECT_GT(heard, 0);
        ASSERT_TRUE(std::filesystem::exists(folder_ / "relayed"));
        std::cout << std::filesystem::file_size(folder_ / "relayed") << " relayed sessions\n";
        EXPECT_GE(transfers, heard);
        if (!HasFailure()) std::filesystem::remove_all(folder_);
    }

    std::mt19937_64 random_;
    std::filesystem::path folder_;
    ipc_test::Town town_;
    std::vector<std::unique_ptr<Process>> nodes_;
    uint32_t segments_free_ = 0;  // at first
    uint64_t kills_ = 0;
    std::map<std::string, uint64_t> hits_;  // of these, by the place at which a node killed itself
};

TEST_F(CommitKill, MoneyIsNeitherMadeNorLost) {
    const uint64_t rounds = number_from("CINNABAR_RUNS", is_full_suite() ? kRounds : 2);
    for (uint64_t round = 0; round < rounds; ++round) {
        std::vector<std::string> places = kInCommit;
        if (round % 5 == 0) places.insert(places.end(), kAround.begin(), kAround.end());
        for (const std::string& place : places) ASSERT_NO_FATAL_FAILURE(kill_at(place));
        for (int i = 0; i < 2; ++i) kill_one_and_stop_one();
    }
    uint64_t in_commit = 0, around = 0;
    for (const std::string& place : kInCommit) in_commit += hits_[place];
    for (const std::string& place : kAround) around += hits_[place];
    std::cout << kills_ << " kills: " << in_commit
              << " at places between a first vote and the last acknowledgement, " << around
              << " at other places, the rest from outside, also of nodes that were just starting\n";
    EXPECT_TRUE(rounds < kRounds || (kills_ >= 300 && in_commit >= 100));
    ASSERT_NO_FATAL_FAILURE(settle());
    check_pools();
}

}  // namespace
}  // namespace cinnabar::integration
