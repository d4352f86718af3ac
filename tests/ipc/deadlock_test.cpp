// Two transactions lock crosswise on two nodes in different processes, over gRPC.
#include <sys/prctl.h>
#include <sys/wait.h>

#include <csignal>
#include <future>

#include "branches.hpp"
#include "cinnabar/locks.hpp"

namespace cinnabar::ipc_test {
namespace {

// Each call of Add locks the account that it names.
class LockServer final : public test::Bank::Service, public cinnabar::Service {
  public:
    LockServer(const Town& town, NodeId id) : cinnabar::Service("locks", ServiceClass::two_phase) {
        node_ = must(
            GrpcNode::open(town.pool(id), {.id = id, .services = {this}}, {.plain_text = true}));
        grpc::ServerBuilder builder;
        builder.RegisterService(this);
        must(node_->serve(builder, town.address(id)));
    }

    grpc::Status Add(grpc::ServerContext* context, const test::Change*, test::Done*) override {
        const auto work = node_->current(*context).and_then(
            [&](const Tid& tid) { return table_.acquire(tid, {"account"}); });
        return work ? grpc::Status::OK : status_of(work.error());
    }

  private:
    void end(const Tid& tid, Ending) override { table_.release(tid); }

    LockTable table_{[this](const Tid& tid) { return enter(tid); }};
    std::unique_ptr<GrpcNode> node_;
};

// The nodes of one process would share their waits-for graph.
class ServerProcess {
  public:
    ServerProcess(const Town& town, NodeId id) {
        if (child_ != 0) return;
        ::prctl(PR_SET_PDEATHSIG, SIGKILL);
        const LockServer server(town, id);
        for (;;) ::pause();
    }
    ServerProcess(const ServerProcess&) = delete;
    ~ServerProcess() {
        if (child_ > 0 && ::kill(child_, SIGKILL) == 0) ::waitpid(child_, nullptr, 0);
    }

  private:
    const pid_t child_ = ::fork();
};

class Deadlock : public IpcTest {};
INSTANTIATE_TEST_SUITE_P(Ipc, Deadlock, testing::Values(log_test::kCacheLine),
                         log_test::medium_name);

TEST_P(Deadlock, AcrossNodesAbortsTheYoungerAndCommitsTheOlder) {
    const ServerProcess first(town_, {1}), second(town_, {2});
    const auto one = client({{1}, {2}}), other = client({{1}, {2}});
    const auto lock = [&](const GrpcNode& from, const Transaction& transaction, uint64_t node) {
        const Attachment attached(transaction.tid());
        return add(from, at(node), 0);
    };
    // Both orders are tried, so the clients' ids cannot decide.
    for (const auto& [of_older, of_younger] :
         {std::pair(one.get(), other.get()), std::pair(other.get(), one.get())}) {
        Transaction older = of_older->node().begin(std::chrono::hours(1));
        ASSERT_TRUE(lock(*of_older, older, 1).ok());
        Transaction younger = of_younger->node().begin(std::chrono::hours(1));
        ASSERT_TRUE(lock(*of_younger, younger, 2).ok());
        auto waiting =
            std::async(std::launch::async, lock, std::cref(*of_older), std::cref(older), 2);
        const grpc::Status refused = lock(*of_younger, younger, 1);
        EXPECT_TRUE(log_test::contains(refused.error_message(),
                                       "for the older transaction " + text_of(older.tid())))
            << refused.error_message();
        EXPECT_EQ(code_of(younger.commit()), Errc::aborted);
        EXPECT_TRUE(waiting.get().ok());
        must(older.commit());
        // The servers release the locks a moment after the commit has returned.
        ASSERT_TRUE(soon([&, from = of_older] {
            Transaction probe = from->node().begin();
            return lock(*from, probe, 1).ok() && lock(*from, probe, 2).ok() && probe.commit();
        }));
    }
}

}  // namespace
}  // namespace cinnabar::ipc_test
