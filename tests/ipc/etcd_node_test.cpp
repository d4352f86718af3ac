// Nodes that decide in etcd, while etcd and their coordinator fail. tests/cli/etcd_test.py kills
// the coordinator as a process.
#include <atomic>
#include <thread>

#include "branches.hpp"
#include "certified.hpp"
#include "cinnabar/copy.hpp"
#include "etcd_server.hpp"
#include "ipc/etcd/etcd_client.hpp"
#include "ipc/etcd/etcd_quota.hpp"

namespace cinnabar::ipc_test {
namespace {

class WithEtcd : public Certified<IpcTest> {
  protected:
    void start_etcd(size_t members = 1) {
        etcd_.emplace(members);
        etcd_->start_all();
    }
    // A node's first start needs etcd, which a busy machine can delay.
    std::unique_ptr<Branch> branch(uint64_t id, const std::vector<NodeId>& peers,
                                   const std::optional<EtcdOptions>& etcd, bool restored = false) {
        const auto on_alarm = [this, id](const std::string& what) {
            const std::lock_guard lock(mutex_);
            alarms_ += std::to_string(id) + ": " + what + "\n";
        };
        for (int attempt = 1;; ++attempt) {
            try {
                return std::make_unique<Branch>(
                    town_, NodeId{id}, peers, GrpcOptions{.etcd = etcd},
                    NodeOptions{.restored = restored, .on_alarm = on_alarm});
            } catch (const std::runtime_error& error) {
                if (attempt == 10 || !log_test::contains(error.what(), "unavailable: ")) throw;
            }
        }
    }
    // Node 1 coordinates, and has sessions with 2 and 3.
    void start_nodes() {
        two_ = branch(2, {}, etcd_->options());
        three_ = branch(3, {}, etcd_->options());
        start_coordinator(etcd_->options());
    }
    void start_coordinator(const std::optional<EtcdOptions>& etcd, bool restored = false) {
        one_ = branch(1, {{2}, {3}}, etcd, restored);
        expect_peers(*one_->node, {{2}, {3}});
    }
    Result<std::unique_ptr<GrpcNode>> try_open(uint64_t id, std::optional<EtcdOptions> etcd) {
        return GrpcNode::open(town_.pool({id}), {.id = {id}, .log = options()},
                              {.plain_text = true, .etcd = std::move(etcd)});
    }
    void expect_refusal(uint64_t id, const std::optional<EtcdOptions>& etcd, Errc code,
                        const std::string& text) {
        auto opened = try_open(id, etcd);
        // A known pool opens if a busy machine makes etcd seem unavailable.
        for (int again = 0; again < 5 && code_of(opened) != code; ++again) {
            if (opened) opened->reset();
            opened = try_open(id, etcd);
        }
        ASSERT_FALSE(opened);
        EXPECT_EQ(opened.error().code, code) << opened.error().message;
        EXPECT_TRUE(log_test::contains(opened.error().message, text)) << opened.error().message;
    }

    // Moves one unit from node 2 to node 3. Both are prepared at return.
    void prepare(const GrpcNode& owner, const Transaction& transaction) {
        const Attachment attached(transaction.tid());
        EXPECT_TRUE(add(owner, at(2), -1).ok());
        EXPECT_TRUE(add(owner, at(3), 1).ok());
    }
    Result<void> transfer() {
        Transaction transaction = one_->node->node().begin();
        prepare(*one_->node, transaction);
        return transaction.commit();
    }
    // The deadline passes while the coordinator waits for etcd.
    Tid transfer_undecided() {
        for (milliseconds deadline(300);; deadline *= 2) {
            Transaction transaction = one_->node->node().begin(deadline);
            const Attachment attached(transaction.tid());
            if (!add(*one_->node, at(2), -1).ok() || !add(*one_->node, at(3), 1).ok()) continue;
            const Errc code = code_of(transaction.commit());
            if (code == Errc::aborted) continue;  // The machine was too slow.
            EXPECT_EQ(code, Errc::undecided);
            return transaction.tid();
        }
    }
    // Leaves nodes 2 and 3 prepared for a client's transaction, and stops its coordinator. The
    // client would abort it for them, so it stays idle and never finds the coordinator again.
    Tid lose_coordinator() {
        const std::filesystem::path link = folder_ / "9";
        std::filesystem::create_symlink("1", link);
        idle_owner_ = client({{9}, {2}, {3}});
        abandoned_ = must(idle_owner_->begin_at(at(9)));
        prepare(*idle_owner_, *abandoned_);
        EXPECT_EQ(state_at(*two_), TransactionState::prepared);
        std::filesystem::remove(link);
        one_.reset();
        return abandoned_->tid();
    }

    static TransactionState state_at(const Branch& node) {
        const auto all = node.node->node().transactions();
        return all.empty() ? TransactionState::ended : all.front().state;
    }
    void expect_settled(int64_t moved) {
        EXPECT_TRUE(is_soon_idle(two_->node->node()) && is_soon_idle(three_->node->node()));
        EXPECT_EQ(two_->balance(), -moved);
        EXPECT_EQ(three_->balance(), moved);
    }
    // Waits for the outcome of an undecided transfer, and returns the units that it has moved. It
    // aborts if a participant, which asks etcd after the deadline, is there before the coordinator.
    int64_t moved_by(const Tid& tid) {
        const auto outcome = [&] { return must(one_->node->node().outcome(tid)); };
        EXPECT_TRUE(soon([&] { return outcome() != Outcome::undecided; }));
        return outcome() == Outcome::committed ? 1 : 0;
    }
    bool is_soon_clean() {
        return soon([&] {
            return etcd_->count_keys("cinnabar/commit/") + etcd_->count_keys("cinnabar/abort/") ==
                   0;
        });
    }
    testing::AssertionResult has_alarm(const std::string& node, const std::string& text) {
        std::string alarms;
        const bool has = soon([&] {
            const std::lock_guard lock(mutex_);
            std::istringstream lines(alarms = alarms_);
            for (std::string line; std::getline(lines, line);)
                if (line.starts_with(node + ": ") && log_test::contains(line, text)) return true;
            return false;
        });
        return testing::AssertionResult(has) << "the alarms:\n" << alarms;
    }
    void copy_data(const std::filesystem::path& from, const std::filesystem::path& to) {
        etcd_->kill_all();
        std::filesystem::remove_all(to);
        std::filesystem::copy(from, to, std::filesystem::copy_options::recursive);
        etcd_->start_all();
    }
    std::filesystem::path snapshot() const { return etcd_->data(0).string() + ".copy"; }

    void TearDown() override {
        abandoned_.reset(), idle_owner_.reset();
        one_.reset(), two_.reset(), three_.reset();
        Certified::TearDown();
    }

    std::optional<EtcdCluster> etcd_;
    std::unique_ptr<Branch> one_, two_, three_;
    std::unique_ptr<GrpcNode> idle_owner_;
    std::optional<Transaction> abandoned_;
};
INSTANTIATE_TEST_SUITE_P(Etcd, WithEtcd, testing::Values(log_test::kCacheLine),
                         log_test::medium_name);

TEST_P(WithEtcd, ConcurrentCommitsLeaveNoKeys) {
    start_etcd();
    start_nodes();
    {
        std::vector<std::jthread> clients(16);
        for (std::jthread& thread : clients)
            thread = std::jthread([&] {
                for (int i = 0; i < 10; ++i) EXPECT_TRUE(transfer());
            });
    }
    expect_settled(160);
    EXPECT_GE(one_->node->node().counters().messages_sent.at("decide"), 160u);
    EXPECT_EQ(one_->node->node().counters().peers, 2u);
    EXPECT_TRUE(is_soon_clean());
    EXPECT_EQ(etcd_->count_keys("cinnabar/"), 4u);  // The register, and three nodes.
}

TEST_P(WithEtcd, ParticipantsAbortWithoutTheirCoordinator) {
    start_etcd();
    start_nodes();
    lose_coordinator();
    expect_settled(0);
    EXPECT_EQ(etcd_->count_keys("cinnabar/abort/1/"), 1u);
    start_coordinator(etcd_->options());
    EXPECT_TRUE(is_soon_clean());
}

TEST_P(WithEtcd, AClusterSurvivesTheLossOfEachMember) {
    start_etcd(3);
    start_nodes();
    for (size_t member = 0; member < 3; ++member) {
        etcd_->kill(member);
        EXPECT_TRUE(transfer());
        etcd_->start_all();
    }
    expect_settled(3);
}

// The stopped server reads the first request only after the node has given up on it. The
// participants have no etcd, so they do not abort the transaction there after its deadline.
TEST_P(WithEtcd, AnAmbiguousRequestIsRepeated) {
    start_etcd();
    two_ = branch(2, {}, {});
    three_ = branch(3, {}, {});
    start_coordinator(etcd_->options());
    etcd_->signal(0, SIGSTOP);
    const Tid tid = transfer_undecided();
    EXPECT_TRUE(has_alarm("1", "is unavailable"));
    etcd_->signal(0, SIGCONT);
    EXPECT_EQ(moved_by(tid), 1);
    expect_settled(1);
    EXPECT_TRUE(is_soon_clean());
}

TEST_P(WithEtcd, ALostQuorumGivesUndecidedAndLocalCommitsGoOn) {
    start_etcd(3);
    start_nodes();
    etcd_->kill(1);
    etcd_->kill(2);
    const Tid tid = transfer_undecided();
    EXPECT_TRUE(has_alarm("1", "is unavailable"));
    EXPECT_EQ(must(one_->node->node().outcome(tid)), Outcome::undecided);
    const TransactionStatus status = one_->node->node().transactions().at(0);
    EXPECT_EQ(status.state, TransactionState::in_doubt);
    EXPECT_EQ(status.awaited.at(0).node, kEtcdNode);

    Transaction local = one_->node->node().begin();
    must(one_->accounts.add(local.tid(), 1, 5));
    EXPECT_TRUE(local.commit());
    EXPECT_EQ(two_->balance(), 0);
    etcd_->start_all();
    expect_settled(moved_by(tid));
}

// The request for the commit is still queued when etcd returns.
TEST_P(WithEtcd, AnOperatorsAbortWithdrawsTheRequestForACommit) {
    start_etcd();
    start_nodes();
    etcd_->kill_all();
    const Tid tid = transfer_undecided();
    EXPECT_TRUE(has_alarm("1", "is unavailable"));
    must(one_->node->node().resolve(tid, Outcome::aborted, "etcd is down"));
    expect_settled(0);
    etcd_->start_all();
    EXPECT_TRUE(transfer());
    expect_settled(1);
    const std::lock_guard lock(mutex_);
    EXPECT_FALSE(log_test::contains(alarms_, "contradicts")) << alarms_;
}

TEST_P(WithEtcd, OnlyAKnownPoolOpensWhileEtcdIsDown) {
    start_etcd();
    start_nodes();
    etcd_->kill_all();
    EtcdOptions impatient = etcd_->options();
    impatient.timeout = milliseconds(500);
    expect_refusal(4, impatient, Errc::unavailable, etcd_->endpoint(0));
    EXPECT_TRUE(try_open(4, std::nullopt));

    // The incarnation that coordinates here never reaches etcd. The next one registers it.
    one_.reset();
    start_coordinator(impatient);
    EXPECT_TRUE(has_alarm("1", "is unavailable"));
    lose_coordinator();
    etcd_->start_all();
    start_coordinator(etcd_->options());
    expect_settled(0);
}

TEST_P(WithEtcd, AWipedEtcdIsRefusedAndAnOperatorDecides) {
    start_etcd();
    start_nodes();
    etcd_->kill_all();
    std::filesystem::remove_all(etcd_->data(0));
    etcd_->start_all();
    const Tid tid = transfer_undecided();
    EXPECT_TRUE(has_alarm("1", "it was wiped"));
    EXPECT_EQ(etcd_->count_keys("cinnabar/"), 0u);
    must(one_->node->node().resolve(tid, Outcome::aborted, "etcd was wiped"));
    expect_settled(0);

    one_.reset(), two_.reset(), three_.reset();
    expect_refusal(1, etcd_->options(), Errc::replaced, "it was wiped");
    two_ = branch(2, {}, etcd_->options(), true);
    expect_refusal(1, etcd_->options(), Errc::replaced, "it was wiped");
    three_ = branch(3, {}, etcd_->options(), true);
    start_coordinator(etcd_->options(), true);
    EXPECT_TRUE(transfer());
    expect_settled(1);
}

TEST_P(WithEtcd, ARestoredEtcdIsRefusedByRunningNodes) {
    start_etcd();
    start_nodes();
    copy_data(etcd_->data(0), snapshot());
    for (int i = 0; i < 20; ++i) EXPECT_TRUE(transfer());
    copy_data(snapshot(), etcd_->data(0));
    EXPECT_TRUE(has_alarm("1", "was restored from a snapshot"));
    // The participants do not take the missing key for an abort.
    lose_coordinator();
    EXPECT_TRUE(has_alarm("2", "was restored from a snapshot"));
    EXPECT_TRUE(soon([&] { return state_at(*two_) == TransactionState::in_doubt; }));
    EXPECT_EQ(etcd_->count_keys("cinnabar/abort/"), 0u);
    expect_refusal(4, etcd_->options(), Errc::replaced, "choose a new prefix");
}

// Another node raises etcd's revision and the register's count above what node 1 has seen.
TEST_P(WithEtcd, ARestoredEtcdIsRefusedAtTheNextStart) {
    start_etcd();
    start_nodes();
    copy_data(etcd_->data(0), snapshot());
    for (int i = 0; i < 10; ++i) EXPECT_TRUE(transfer());
    one_.reset(), two_.reset(), three_.reset();
    copy_data(snapshot(), etcd_->data(0));
    for (int i = 0; i < 30; ++i) branch(4, {}, etcd_->options());
    expect_refusal(1, etcd_->options(), Errc::replaced, "was restored from a snapshot");
}

TEST_P(WithEtcd, AnEndpointOfAnotherClusterIsSkipped) {
    start_etcd();
    start_nodes();
    EtcdCluster other;
    other.start_all();
    one_.reset();
    expect_refusal(1, other.options(), Errc::replaced, "belongs to another cluster");
    EtcdOptions both = other.options();
    both.endpoints.push_back(" http://" + etcd_->endpoint(0) + "/, ");
    start_coordinator(both);
    EXPECT_TRUE(transfer());
    EXPECT_EQ(other.count_keys("cinnabar"), 0u);
}

// The participants have no etcd, so none of them can abort the transaction there.
TEST_P(WithEtcd, AnEtcdOverItsQuotaRaisesAnAlarmAndTheCommitFollowsTheRepair) {
    etcd_.emplace();
    etcd_->add_flag("--quota-backend-bytes=300000");
    etcd_->start_all();
    two_ = branch(2, {}, {});
    three_ = branch(3, {}, {});
    start_coordinator(etcd_->options());
    while (!log_test::contains(etcd_->control({"alarm", "list"}), "NOSPACE"))
        (void)etcd_->try_control({"put", "other", std::string(100'000, 'x')});
    const Tid tid = transfer_undecided();
    EXPECT_TRUE(has_alarm("1", "is over its quota"));
    etcd_->kill_all();
    etcd_->add_flag("--quota-backend-bytes=100000000");
    etcd_->start_all();
    etcd_->control({"alarm", "disarm"});
    EXPECT_EQ(moved_by(tid), 1);
    expect_settled(1);
}

std::unique_ptr<ipc::EtcdClient> connected_client(const EtcdOptions& options) {
    auto client = must(ipc::EtcdClient::make(options));
    EXPECT_TRUE(soon([&] { return client->run({}).has_value(); }));
    return client;
}

ipc::EtcdClient::Space space_of(ipc::EtcdClient& client) {
    std::optional<ipc::EtcdClient::Space> space;
    EXPECT_TRUE(soon([&] { return (space = client.read_space()).has_value(); }));
    return space.value_or(ipc::EtcdClient::Space());
}

// Without its key, a client keeps its connection but cannot read the metrics.
TEST_P(WithEtcd, AFailedReadOfTheQuotaIsRepeatedAndForgetsNothing) {
    const Certificates user = sign("user", "node/1");
    etcd_.emplace();
    etcd_->add_flag("--quota-backend-bytes=2000000");
    etcd_->require_tls(sign("etcd", "etcd,IP:" + etcd_->host()), user);
    etcd_->start_all();
    const auto client = connected_client(etcd_->options());
    std::filesystem::rename(user.key, folder_ / "hidden");
    EXPECT_EQ(space_of(*client).quota_bytes, int64_t{2} << 30);
    std::filesystem::rename(folder_ / "hidden", user.key);
    EXPECT_TRUE(soon([&] { return space_of(*client).quota_bytes == 2'000'000; }));
    std::filesystem::remove(user.key);
    client->recheck_quota();
    EXPECT_EQ(space_of(*client).quota_bytes, 2'000'000);
}

TEST_P(WithEtcd, AnAlarmComesWhenFreePagesFillTheQuota) {
    start_etcd();
    for (int i = 0; i < 10; ++i) etcd_->control({"put", "other", std::string(100'000, 'x')});
    const auto client = connected_client(etcd_->options());
    const int64_t revision = must(client->run({})).header().revision();
    (void)etcd_->try_control({"compact", "--physical", std::to_string(revision)});
    ASSERT_TRUE(soon([&] {
        etcd_->control({"put", "small", ""});  // A later write frees the compacted pages.
        const auto space = space_of(*client);
        return space.used_bytes < space.file_bytes / 2;
    }));
    const int64_t quota = space_of(*client).file_bytes * 100 / 85;
    etcd_->kill_all();
    etcd_->add_flag("--quota-backend-bytes=" + std::to_string(quota));
    etcd_->start_all();
    const auto node = branch(1, {}, etcd_->options());
    EXPECT_TRUE(has_alarm("1", "etcdctl defrag"));
}

TEST_P(WithEtcd, AnAlarmComesBeforeTheQuotaIsReached) {
    for (const bool has_tls : {false, true}) {
        etcd_.emplace();
        etcd_->add_flag("--quota-backend-bytes=2000000");
        if (has_tls)
            etcd_->require_tls(sign("etcd", "etcd,IP:" + etcd_->host()), sign("user", "node/1"));
        etcd_->start_all();
        const auto node = branch(has_tls ? 2 : 1, {}, etcd_->options());
        // etcd may refuse the last ones.
        for (int i = 0; i < 44; ++i)
            (void)etcd_->try_control({"put", "other", std::string(30'000, 'x')});
        EXPECT_TRUE(has_alarm(has_tls ? "2" : "1", "of its 2000000 bytes"));
    }
}

TEST_P(WithEtcd, ANodeMovesToMembersThatItWasNotGiven) {
    start_etcd(3);
    two_ = branch(2, {}, etcd_->options());
    three_ = branch(3, {}, etcd_->options());
    start_coordinator(
        EtcdOptions{.endpoints = {etcd_->endpoint(0)}, .timeout = milliseconds(10'000)});
    // The node asks for the members after its first request.
    for (int i = 0; i < 2; ++i) EXPECT_TRUE(transfer());
    etcd_->kill(0);
    ASSERT_TRUE(one_->has_noticed("which is not configured"));
    EXPECT_TRUE(transfer());
    expect_settled(3);
}

TEST_P(WithEtcd, RequestsAreSplitForALowLimitOfOperations) {
    etcd_.emplace();
    etcd_->add_flag("--max-txn-ops=8");
    etcd_->start_all();
    start_nodes();
    etcd_->signal(0, SIGSTOP);
    std::vector<Tid> tids(16);
    std::vector<std::jthread> owners;
    owners.reserve(tids.size());
    for (Tid& tid : tids) owners.emplace_back([&] { tid = transfer_undecided(); });
    owners.clear();
    etcd_->signal(0, SIGCONT);
    int64_t moved = 0;
    for (const Tid& tid : tids) moved += moved_by(tid);
    expect_settled(moved);
    EXPECT_TRUE(is_soon_clean());
}

TEST_P(WithEtcd, AnEmptyPoolTakesAnIdOverOnlyAsRestored) {
    start_etcd();
    start_nodes();
    one_.reset();
    const auto old_pool = folder_ / "old.pool";
    std::filesystem::rename(town_.pool({1}), old_pool);
    must(Log::create(town_.pool({1}), {.pool_bytes = 16 << 20, .segment_bytes = 64 << 10}));
    // Each attempt raises the incarnation, which must not help.
    for (int i = 0; i < 3; ++i)
        expect_refusal(1, etcd_->options(), Errc::already_exists, "open it as restored");
    start_coordinator(etcd_->options(), true);
    EXPECT_TRUE(transfer());
    one_.reset();
    std::filesystem::rename(old_pool, town_.pool({1}));
    expect_refusal(1, etcd_->options(), Errc::already_exists, "with another pool");
}

TEST_P(WithEtcd, AnOutdatedCopyFencesItsOriginalOnlyAsRestored) {
    start_etcd();
    start_nodes();
    one_.reset();
    const auto pool = town_.pool({1}), backup = folder_ / "backup", moved = folder_ / "moved";
    must(copy_pool(pool, backup));
    start_coordinator(etcd_->options());
    one_.reset();
    std::filesystem::rename(pool, moved);
    std::filesystem::rename(backup, pool);
    for (int i = 0; i < 2; ++i)
        expect_refusal(1, etcd_->options(), Errc::already_exists, "open it as restored");

    std::filesystem::remove(pool);
    must(copy_pool(moved, pool));  // This copy lacks no incarnation.
    for (int i = 0; i < 2; ++i) {
        one_.reset();
        start_coordinator(etcd_->options());
        EXPECT_TRUE(transfer());
    }
}

TEST_P(WithEtcd, APoolLeavesEtcdOnlyAsRestored) {
    start_etcd();
    start_nodes();
    one_.reset();
    expect_refusal(1, std::nullopt, Errc::invalid_argument, "has stored its decisions in etcd");
    start_coordinator(std::nullopt, true);
    one_.reset();
    start_coordinator(std::nullopt);
    EXPECT_TRUE(has_alarm("2", "node 1 does not use etcd"));
    EXPECT_TRUE(transfer());
    expect_settled(1);

    // etcd knows an earlier incarnation of node 1, but must not abort for this one.
    const Tid tid = lose_coordinator();
    EXPECT_TRUE(soon([&] { return state_at(*two_) == TransactionState::in_doubt; }));
    must(two_->node->node().resolve(tid, Outcome::aborted, "the coordinator is gone"));
    EXPECT_EQ(etcd_->count_keys("cinnabar/abort/"), 0u);
    EXPECT_TRUE(branch(1, {}, etcd_->options()));  // The pool can return to its register.
}

// Such a participant may run a release that has no etcd.
TEST_P(WithEtcd, TheCoordinatorAsksForAParticipantWithoutEtcd) {
    start_etcd();
    two_ = branch(2, {}, std::nullopt);
    three_ = branch(3, {}, std::nullopt);
    start_coordinator(etcd_->options());
    EXPECT_TRUE(transfer());
    expect_settled(1);
    lose_coordinator();
    EXPECT_TRUE(soon([&] { return state_at(*two_) == TransactionState::in_doubt; }));
    start_coordinator(etcd_->options());
    expect_settled(1);
    const std::lock_guard lock(mutex_);
    EXPECT_FALSE(log_test::contains(alarms_, "operator")) << alarms_;
}

TEST_P(WithEtcd, NodesWithDifferentRegistersGetNoSession) {
    start_etcd();
    EtcdOptions other = etcd_->options();
    other.prefix = "other/";
    two_ = branch(2, {}, other);
    one_ = branch(1, {{2}}, etcd_->options());
    EXPECT_TRUE(soon([&] {
        return log_test::contains(one_->node->wait_for(at(2), {}).error().message,
                                  "use different decision registers");
    }));
}

TEST_P(WithEtcd, BothSidesShowCertificates) {
    etcd_.emplace();
    const Certificates server = sign("etcd", "etcd,IP:" + etcd_->host());
    etcd_->require_tls(server, sign("user", "node/1"));
    etcd_->start_all();
    start_nodes();
    EXPECT_TRUE(transfer());
    expect_settled(1);

    EtcdOptions anonymous = etcd_->options();
    anonymous.timeout = milliseconds(300);
    anonymous.certificates = {.authority = server.authority};
    expect_refusal(4, anonymous, Errc::unavailable, etcd_->endpoint(0));
    make_authority("other");
    EtcdOptions distrustful = anonymous;
    distrustful.certificates = etcd_->options().certificates;
    distrustful.certificates.authority = file_at("other.pem");
    expect_refusal(4, distrustful, Errc::unavailable, etcd_->endpoint(0));
}

TEST_P(WithEtcd, ACertificateForAnotherHostIsRefused) {
    etcd_.emplace();
    etcd_->require_tls(sign("etcd", "etcd,IP:" + etcd_->host()), sign("user", "node/1"));
    etcd_->start_all();
    EtcdOptions options = etcd_->options();
    const auto reads_quota = [&] {
        return ipc::read_etcd_quota(etcd_->endpoint(0), options.certificates).has_value();
    };
    EXPECT_TRUE(soon(reads_quota));
    sign("etcd", "etcd");  // etcd reads its files for each connection.
    EXPECT_FALSE(reads_quota());
    options.timeout = milliseconds(300);
    expect_refusal(4, options, Errc::unavailable, etcd_->endpoint(0));
}

// Node 3 has voted, and stops before the outcome. The coordinator is not there when it returns.
TEST_P(WithEtcd, AForgottenNodeStillLearnsTheCommit) {
    start_etcd();
    start_nodes();
    Transaction transaction = one_->node->node().begin();
    prepare(*one_->node, transaction);
    three_.reset();
    ASSERT_TRUE(one_->has_noticed("lost node 3"));
    must(transaction.commit());
    must(one_->node->node().write_off({3}));
    EXPECT_TRUE(is_soon_idle(one_->node->node()));
    one_.reset();  // It sends its last deletions now.
    one_ = branch(1, {}, etcd_->options());
    EXPECT_TRUE(one_->node->node().transactions().empty());
    one_.reset();
    three_ = branch(3, {}, etcd_->options());
    expect_settled(1);
}

TEST_P(WithEtcd, AForeignKeyIsLeftAlone) {
    start_etcd();
    etcd_->control({"put", "cinnabar/register", "precious"});
    expect_refusal(1, etcd_->options(), Errc::corrupt, "choose a prefix");
    EXPECT_TRUE(log_test::contains(etcd_->control({"get", "cinnabar/register"}), "precious"));
}

// None of these gets as far as a connection.
TEST_P(WithEtcd, BadOptionsAreRefused) {
    const Certificates files = sign("user", "node/1");
    const std::vector<std::pair<EtcdOptions, std::string>> cases = {
        {{.endpoints = {" , "}}, "no etcd endpoint"},
        {{.endpoints = {"127.9.9.9:70000"}}, "port from 1 to 65535"},
        {{.endpoints = {"127.9.9.9:"}}, "host:port"},
        {{.endpoints = {"ftp://127.9.9.9:1"}}, "host:port"},
        {{.endpoints = {"127.9.9.9:1/v3"}}, "host:port"},
        {{.endpoints = {"etcd.invalid"}}, "needs TLS"},
        {{.endpoints = {"https://etcd.invalid"}}, "needs the authority"},
        {{.endpoints = {"http://etcd.invalid"}, .certificates = files}, "use https"},
        {{.endpoints = {"127.9.9.9:1"}, .prefix = ""}, "prefix"},
        {{.endpoints = {"127.9.9.9:1"}, .certificates = {.key = files.key}}, "needs all of"},
        {{.endpoints = {"127.9.9.9:1"}, .certificates = {.authority = files.key}}, "PEM"},
        {{.endpoints = {"127.9.9.9:1"}, .timeout = {}}, "timeout"}};
    for (const auto& [options, text] : cases)
        expect_refusal(1, options, Errc::invalid_argument, text);
}

}  // namespace
}  // namespace cinnabar::ipc_test
