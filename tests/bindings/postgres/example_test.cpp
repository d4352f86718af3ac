// The example program under kills: the sum stays constant, and no prepared transaction is left.
#include <array>
#include <cstdlib>
#include <random>
#include <thread>

#include "bindings/postgres/fixture.hpp"
#include "full_suite.hpp"
#include "test_program.hpp"

namespace cinnabar::postgres_test {
namespace {

std::mt19937 seeded_random() {
    const char* const given = std::getenv("CINNABAR_SEED");
    const auto seed = static_cast<uint32_t>(given != nullptr ? std::stoul(given) : 1);
    std::printf("CINNABAR_SEED=%u\n", seed);
    return std::mt19937(seed);
}

class PostgresExample : public testing::Test {
  protected:
    void SetUp() override {
        if (!Server::is_installed()) GTEST_SKIP() << "the package postgresql is not installed";
        for (auto& server : servers_) server = std::make_unique<Server>();
    }

    pid_t start(const std::string& transfers, const std::string& variable = {}) {
        std::filesystem::remove(log_);
        return spawn(
            {{in_build_tree(EXAMPLE), folder_.path() / "pool",
              standby_ ? servers_[0]->connection_with(*standby_) : servers_[0]->connection(),
              servers_[1]->connection(), transfers, standby_ ? "8" : "1"},
             log_,
             SIGKILL,
             false,
             variable});
    }

    // A server may be down, but no outcome may differ from the log's.
    std::string output() {
        std::string text = content_of(log_);
        EXPECT_FALSE(contains(text, "by hand") || contains(text, "unknown")) << text;
        return text;
    }

    // Runs the example to its end, and returns the fees. The balances are read past the library.
    long audit(const std::string& transfers) {
        EXPECT_EQ(reap(start(transfers)), 0) << output();
        const std::string text = output();
        const long fees = std::atol(text.substr(text.rfind("fees ") + 5).c_str());
        long sum = fees;
        for (const auto& server : servers_) {
            sum += std::stol(server->sql("SELECT sum(balance) FROM example_accounts"));
            EXPECT_EQ(server->prepared(), "");
        }
        EXPECT_EQ(sum, 20'000) << text;
        EXPECT_TRUE(contains(text, "sum 20000\n"));
        return fees;
    }

    // Returns when a transfer has committed since the call.
    void await_a_transfer() {
        Client east(servers_[0]->connection());
        const std::string newest = "SELECT max(xmin::text::bigint) FROM example_accounts";
        const std::string before = east.sql(newest);
        EXPECT_TRUE(eventually([&] { return east.sql(newest) != before; })) << output();
    }

    // The example dies at a force of its log, during its start, or amid transfers. In the last case
    // a server may crash before it, and may be down still when it dies.
    void kill_once(std::mt19937& random) {
        const auto pause = [&](unsigned most_us) {
            std::this_thread::sleep_for(std::chrono::microseconds(random() % most_us));
        };
        const auto kind = random() % 8;
        const std::string place = kind == 0 ? "force:" : "forced:";
        const pid_t example =
            start("1000000000",
                  kind < 2 ? "CINNABAR_CRASH_AT=" + place + std::to_string(1 + random() % 20) : "");
        if (kind > 2) await_a_transfer();
        pause(kind == 2 ? 50'000 : 5'000);
        Server& victim = *servers_[random() % 2];
        if (kind >= 6) {
            victim.crash();
            ++server_crashes_;
        }
        if (kind == 6) {
            victim.start();
            await_a_transfer();
        }
        if (kind >= 2) ::kill(example, SIGKILL);
        const int status = reap(example);
        EXPECT_TRUE(WIFSIGNALED(status) && WTERMSIG(status) == SIGKILL) << output();
        output();
        if (kind == 7) victim.start();
        left_prepared_ += !(servers_[0]->prepared() + servers_[1]->prepared()).empty();
    }

    void add_synchronous_standby() {
        servers_[0]->set_synchronous(true);
        standby_ = std::make_unique<Server>(servers_[0].get());
    }

    // The standby fails first, so the primary has ended branches that the standby has as prepared.
    // The example may be killed at any step, or survive them all.
    void fail_over_once(std::mt19937& random) {
        pid_t example = start("1000000000");
        const auto kill = [&] {
            ::kill(example, SIGKILL);
            reap(example);
            output();
        };
        const auto maybe_restart = [&] {
            std::this_thread::sleep_for(std::chrono::milliseconds(random() % 300));
            if (random() % 3 == 0) kill(), example = start("1000000000");
        };
        await_a_transfer();
        standby_->crash();
        maybe_restart();
        servers_[0]->sql(std::string(random() % 2 ? "SELECT pg_cancel" : "SELECT pg_terminate") +
                         "_backend(pid) FROM pg_stat_activity WHERE wait_event = 'SyncRep'");
        maybe_restart();
        servers_[0]->crash();
        std::swap(servers_[0], standby_);
        servers_[0]->start();
        servers_[0]->promote();
        standby_->follow(*servers_[0]);
        await_a_transfer();
        kill();
    }

    int server_crashes() const { return server_crashes_; }
    int left_prepared() const { return left_prepared_; }

  private:
    Folder folder_;
    const std::filesystem::path log_ = folder_.path() / "output";
    std::array<std::unique_ptr<Server>, 2> servers_;
    std::unique_ptr<Server> standby_;  // Of the first server.
    int server_crashes_ = 0, left_prepared_ = 0;
};

TEST_F(PostgresExample, TheSumSurvivesKills) {
    std::mt19937 random = seeded_random();
    EXPECT_EQ(audit("25"), 25);

    // Half of the kills are followed by the next one, so that recovery is interrupted too.
    const int kills = is_full_suite() ? 300 : 20;
    for (int kill = 0; kill < kills && !HasFailure(); ++kill) {
        kill_once(random);
        if (random() % 2 == 0) audit("0");
    }
    const long transfers = audit("1");
    EXPECT_GT(transfers, 26);
    std::printf("%d kills, %d with prepared branches; %d server crashes; %ld transfers\n", kills,
                left_prepared(), server_crashes(), transfers);
}

TEST_F(PostgresExample, TheSumSurvivesFailoversUnderEightClients) {
    std::mt19937 random = seeded_random();
    add_synchronous_standby();
    EXPECT_EQ(audit("5"), 40);
    for (int round = 0; round < (is_full_suite() ? 40 : 3) && !HasFailure(); ++round) {
        fail_over_once(random);
        audit("0");
    }
}

}  // namespace
}  // namespace cinnabar::postgres_test
