// Breadcrumbs of every kind, and what the system itself says of them before and after the end.
#include <fcntl.h>
#include <spawn.h>
#include <sys/file.h>
#include <sys/socket.h>

#include <csignal>
#include <fstream>

#include "doubtful.hpp"
#include "fixture.hpp"

namespace cinnabar::node_test {
namespace {

namespace fs = std::filesystem;

int sleeping_child() {
    std::string words[] = {"sleep", "60"};
    char* const arguments[] = {words[0].data(), words[1].data(), nullptr};
    int pid = 0;
    EXPECT_EQ(::posix_spawnp(&pid, "sleep", nullptr, nullptr, arguments, environ), 0);
    return pid;
}

bool is_running(int pid) {
    std::string stat;
    std::getline(std::ifstream("/proc/" + std::to_string(pid) + "/stat"), stat);
    return !stat.empty() && !contains(stat, ") Z");
}

// One of each kind.
class OneOfEach {
  public:
    OneOfEach(Breadcrumbs held, const fs::path& folder) : lock_(folder / "lock") {
        must(held.child_process(child_));
        const auto object = std::make_shared<int>();
        object_ = object;
        must(held.memory(object, "buffer"));
        EXPECT_EQ(::pipe2(pipe_, O_NONBLOCK), 0);
        must(held.descriptor(pipe_[1], "pipe"));
        EXPECT_EQ(::socketpair(AF_UNIX, SOCK_STREAM | SOCK_NONBLOCK, 0, sockets_), 0);
        must(held.socket(::dup(sockets_[1]), "connection"));
        must(held.lock(lock_));
        file_ = must(held.temporary_file(folder)).what;
        memory_ = "/dev/shm" + must(held.shared_memory(4096)).what;
        EXPECT_EQ(fs::file_size(memory_), 4096u);
        must(held.user("window", [this] { has_window_ = false; }));
    }
    ~OneOfEach() {
        for (const int descriptor : {pipe_[0], sockets_[0], sockets_[1]}) ::close(descriptor);
    }

    // A digit for each, in the order of the kinds.
    std::string there() const {
        char byte = 0;
        const int lock = ::open(lock_.c_str(), O_RDONLY);
        std::string digits;
        for (const bool is_there :
             {!object_.expired(), ::read(pipe_[0], &byte, 1) != 0,
              ::read(sockets_[0], &byte, 1) != 0, ::flock(lock, LOCK_EX | LOCK_NB) != 0,
              fs::exists(file_), fs::exists(memory_), ::kill(child_, 0) == 0, has_window_.load()})
            digits += is_there ? '1' : '0';
        ::close(lock);
        return digits;
    }

  private:
    const int child_ = sleeping_child();
    std::weak_ptr<int> object_;
    int pipe_[2] = {}, sockets_[2] = {};
    fs::path lock_, file_, memory_;
    std::atomic<bool> has_window_ = true;
};

class Crumbs : public NodeTest {
  protected:
    // Of the other node's transaction, for which this one has voted.
    fs::path leave_file_in_doubt(const std::function<void(node::Manager&)>& before = {}) {
        Doubtful node(path_, options());
        if (before) before(*node.manager);
        fs::path file = folder_ / "file";
        node.serve(1, 1, EarlyVote::always, [&](const Tid& tid) {
            must(node.accounts.add(tid, 1, 1));
            must(node.manager->participants().resources().leave_lasting(
                tid, BreadcrumbKind::temporary_file, {}, file));
            std::ofstream(file) << "new";
        });
        return file;
    }
};
INSTANTIATE_TEST_SUITE_P(Node, Crumbs, testing::Values(log_test::kCacheLine),
                         log_test::medium_name);

TEST_P(Crumbs, EveryKindGoesWithCommitAndAbort) {
    const auto node = open_node();
    for (const bool commits : {true, false}) {
        Transaction transaction = node->begin();
        const OneOfEach each({*node, transaction.tid()}, folder_);
        EXPECT_EQ(each.there(), "11111111");
        for (const auto& [kind, held] : node->counters().breadcrumbs_held) EXPECT_EQ(held, 1u);
        EXPECT_EQ(node->transactions().at(0).breadcrumbs.at(1).what, "buffer");
        commits ? must(transaction.commit()) : transaction.abort();
        EXPECT_EQ(each.there(), "00000000");
    }
    for (const auto& [kind, gone] : node->counters().breadcrumbs_reclaimed) EXPECT_EQ(gone, 2u);
    EXPECT_EQ(alarms_, "");
}

// T10
TEST_P(Crumbs, EveryKindGoesWithItsClientWhenTheHandlerHasLeft) {
    auto opened = must(node::open_manager_without_log({}));
    node::Manager& manager = *opened;
    const auto node = node::Manager::face(std::move(opened));
    const NodeLife client{{2}, 1};
    const node::Call call{{{client, 1}, client, node->life(), 1, client}, std::chrono::hours(1)};
    must(manager.remote().admit(call));
    const OneOfEach each({*node, call.tag.tid}, folder_);
    manager.remote().peer_lost(client);
    EXPECT_EQ(node->transactions().at(0).busy_services, std::vector<std::string>{"a handler"});
    EXPECT_EQ(each.there(), "11111111");
    manager.remote().leave(call.tag, EarlyVote::off);
    EXPECT_EQ(each.there(), "00000000");
}

// The log has gone round meanwhile.
TEST_P(Crumbs, WhatLastsGoesWhenItsServerIsBackFromAKill) {
    std::vector<std::string> rooms;
    NodeOptions with = node_options({&left_});
    with.reclaimers["room"] = [&](const std::string& name) { rooms.push_back(name); };
    const auto live = [&] {
        ::close_range(3, ~0U, CLOSE_RANGE_CLOEXEC);  // the test's own pipe; the pool comes later
        const auto node = must(Node::open(path_, with));
        const Transaction transaction = node->begin();
        Breadcrumbs held(*node, transaction.tid());
        std::ofstream(folder_ / "left") << must(held.temporary_file(folder_)).what << " /dev/shm"
                                        << must(held.shared_memory(1)).what << " "
                                        << must(held.child_process(sleeping_child())).what;
        must(held.lasting("room", "kept"));
        for (int i = 0; i < 1000; ++i)
            must(left_.write_checkpoint_of(std::vector<std::byte>(15'000)));
        must(left_.write_checkpoint());
        must(held.reclaim(must(held.lasting("room", "given back")).number));
        ::raise(SIGKILL);
    };
    testing::GTEST_FLAG(death_test_style) = "fast";  // in this folder; no thread runs yet
    ASSERT_EXIT(live(), testing::KilledBySignal(SIGKILL), "");
    std::string file, memory;
    int child = 0;
    std::ifstream(folder_ / "left") >> file >> memory >> child;
    ASSERT_TRUE(fs::exists(file) && fs::exists(memory) && is_running(child));
    Accounts ignorant("left"), again("left");
    EXPECT_EQ(open_node({&ignorant}, path_)->transactions().at(0).breadcrumbs.at(0).what,
              "room kept");
    EXPECT_FALSE(fs::exists(file) || fs::exists(memory));
    EXPECT_TRUE(soon([&] { return !is_running(child); }));
    EXPECT_TRUE(must(Node::open(path_, with))->transactions().empty());
    with.services = {&again};
    must(Node::open(path_, with));
    EXPECT_EQ(rooms, std::vector<std::string>{"kept"});
}

TEST_P(Crumbs, InDoubtTheyStayUntilTheOutcomeComes) {
    const fs::path file = leave_file_in_doubt();
    Doubtful node(path_, options());
    EXPECT_TRUE(fs::exists(file));
    const Tid tid{Doubtful::kCoordinator, 1};
    node.manager->remote().receive(tid.birth, commit::Ended{tid, Outcome::committed, {}});
    EXPECT_FALSE(fs::exists(file));
}

// It may have to make of the file what has committed.
TEST_P(Crumbs, TheyWaitForAServiceThatIsLeftOut) {
    const fs::path file = leave_file_in_doubt();
    must(open_node({}, path_)->resolve({Doubtful::kCoordinator, 1}, Outcome::committed, "why not"));
    open_node({}, path_);
    EXPECT_TRUE(fs::exists(file));
    const Doubtful node(path_, options());
    EXPECT_FALSE(fs::exists(file));
}

TEST_P(Crumbs, InDoubtTheyGoWithAnOperatorsDecision) {
    const fs::path file = leave_file_in_doubt();
    must(Doubtful(path_, options())
             .manager->operations()
             .resolve({Doubtful::kCoordinator, 1}, Outcome::aborted));
    EXPECT_FALSE(fs::exists(file));
}

// As a full log leaves it, which had no room to drop it.
TEST_P(Crumbs, AnOldNoteOfTheSameNameTakesNothing) {
    const fs::path file = leave_file_in_doubt([&](node::Manager& manager) {
        const node::Lasting old{
            {{{1}, 1}, 1}, BreadcrumbKind::temporary_file, {}, folder_ / "file"};
        must(manager.node_log().add_metadata(node::kBreadcrumb, encode(old)));
    });
    const Doubtful node(path_, options());
    EXPECT_TRUE(fs::exists(file));
}

TEST_P(Crumbs, AChildIsKilledOnlyIfItIsKnownToBeTheSame) {
    const auto node = open_node();
    const Transaction transaction = node->begin();
    Breadcrumbs held(*node, transaction.tid());
    const std::string first = must(held.child_process(sleeping_child())).what;
    std::this_thread::sleep_for(milliseconds(30));
    const int second = sleeping_child();
    must(held.child_process(second));
    node::reclaim_by_name(BreadcrumbKind::child_process,
                          std::to_string(second) + first.substr(first.find(' ')));
    EXPECT_TRUE(is_running(second));
}

TEST_P(Crumbs, WhatCannotBeTakenStaysTheCallers) {
    const auto node = open_node();
    Transaction transaction = node->begin();
    Breadcrumbs held(*node, transaction.tid());
    const int open = ::open("/dev/null", O_RDONLY);
    for (const auto& taken :
         {held.descriptor(-1, "none"), held.socket(open, "none"), held.child_process(1),
          held.child_process(-1), held.lasting("unknown", "x"), held.user("empty", {}),
          held.temporary_file(std::string(2000, 'x'))})
        EXPECT_EQ(code_of(taken), Errc::invalid_argument);
    for (const auto& taken : {held.temporary_file(folder_ / "none"), held.shared_memory(UINT64_MAX),
                              held.lock(folder_ / "none" / "lock")})
        EXPECT_EQ(code_of(taken), Errc::io);
    const uint64_t lock = must(held.lock(folder_ / "lock")).number;
    EXPECT_EQ(code_of(held.lock(folder_ / "lock")), Errc::locked);
    must(held.reclaim(lock));
    EXPECT_EQ(code_of(held.reclaim(lock)), Errc::not_found);
    EXPECT_TRUE(node->transactions().at(0).breadcrumbs.empty());
    transaction.abort();
    EXPECT_EQ(code_of(held.descriptor(open, "late")), Errc::not_found);
    EXPECT_EQ(::close(open), 0);
}

}  // namespace
}  // namespace cinnabar::node_test
