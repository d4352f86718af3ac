// A branch at a node that another node coordinates.
#include <future>

#include "bank.grpc.pb.h"
#include "bindings/postgres/fixture.hpp"
#include "cinnabar/grpc.hpp"
#include "test_program.hpp"

namespace cinnabar::postgres_test {
namespace {

std::string address_in(const std::filesystem::path& folder, const std::string& node) {
    return "unix:" + (folder / node).string();
}

// Node 2 inserts an item for each call, and votes on its replies if its services do.
class Shop final : public test::Bank::Service {
  public:
    explicit Shop(const Settings& settings) : participant_("shop", {settings.connection}) {
        (void)Log::create(settings.pool, kSmallPool);
        NodeOptions options = {.id = {2}};
        participant_.add_to(options);
        node_ = must(GrpcNode::open(settings.pool, options,
                                    {.plain_text = true, .early_vote = EarlyVote::always}));
        database_ = std::make_unique<postgres::Database>(
            must(postgres::Database::open(node_->node(), participant_)));
        grpc::ServerBuilder builder;
        builder.RegisterService(this);
        must(node_->serve(builder, address_in(settings.pool.parent_path(), "shop")));
    }

    Node& node() { return node_->node(); }

    grpc::Status Add(grpc::ServerContext* context, const test::Change* change,
                     test::Done*) override {
        const auto rows = node_->current(*context).and_then([&](const Tid& tid) {
            return database_->execute(tid, "INSERT INTO items VALUES ($1)",
                                      {std::to_string(change->by())});
        });
        return rows ? grpc::Status::OK : status_of(rows.error());
    }

  private:
    postgres::Participant participant_;
    std::unique_ptr<GrpcNode> node_;
    std::unique_ptr<postgres::Database> database_;
};

// Node 3 votes when the test says so.
class Courier final : public Service {
  public:
    explicit Courier(const std::filesystem::path& folder)
        : Service("courier", ServiceClass::two_phase), calls_(*this) {
        must(Log::create(folder / "courier.pool", kSmallPool));
        node_ = must(GrpcNode::open(folder / "courier.pool", {.id = {3}, .services = {this}},
                                    {.plain_text = true, .early_vote = EarlyVote::off}));
        grpc::ServerBuilder builder;
        builder.RegisterService(&calls_);
        must(node_->serve(builder, address_in(folder, "courier")));
    }

    Question await_question() { return asked_.get_future().get(); }

  private:
    struct Calls final : test::Bank::Service {
        explicit Calls(Courier& owner) : courier(owner) {}
        grpc::Status Add(grpc::ServerContext* context, const test::Change*, test::Done*) override {
            (void)must(courier.enter(must(courier.node_->current(*context))));
            return grpc::Status::OK;
        }
        Courier& courier;
    };

    std::optional<Vote> vote(const Question& question) override {
        asked_.set_value(question);
        return {};
    }
    void end(const Tid&, Ending) override {}

    std::promise<Question> asked_;
    Calls calls_;
    std::unique_ptr<GrpcNode> node_;
};

// Node 1 coordinates.
class Customer {
  public:
    explicit Customer(const std::filesystem::path& folder) : folder_(folder) {
        must(Log::create(folder / "customer.pool", kSmallPool));
        node_ = must(
            GrpcNode::open(folder / "customer.pool", {},
                           {.peers = {address_in(folder, "shop"), address_in(folder, "courier")},
                            .plain_text = true}));
        grpc::ServerBuilder builder;
        must(node_->serve(builder, address_in(folder, "customer")));
    }

    Transaction order(const std::vector<std::pair<std::string, int>>& calls) {
        Transaction transaction = node_->node().begin(std::chrono::hours(1));
        const Attachment attached(transaction.tid());
        for (const auto& [peer, item] : calls) {
            const std::string address = address_in(folder_, peer);
            must(node_->wait_for(address, kPatience));
            grpc::ClientContext context;
            test::Change change;
            change.set_by(item);
            test::Done done;
            const grpc::Status status =
                test::Bank::NewStub(node_->channel(address))->Add(&context, change, &done);
            EXPECT_TRUE(status.ok()) << status.error_message();
        }
        return transaction;
    }
    bool has_vote_of_shop() {
        for (const TransactionStatus& transaction : node_->node().transactions())
            for (const TransactionStatus::Member& member : transaction.members)
                if (member.node == NodeId{2} && member.vote == Vote::recoverable) return true;
        return false;
    }

  private:
    const std::filesystem::path folder_;
    std::unique_ptr<GrpcNode> node_;
};

// Returns the breadcrumbs of the shop, through the command line if the build has it.
std::string listed_for([[maybe_unused]] Shop& shop,
                       [[maybe_unused]] const std::filesystem::path& folder) {
#ifdef PROGRAM
    const std::filesystem::path output = folder / "output";
    std::filesystem::remove(output);
    reap(spawn({{in_build_tree(PROGRAM), "txn", "breadcrumbs", "--plain-text", "--node",
                 address_in(folder, "shop")},
                output,
                SIGKILL}));
    return content_of(output);
#else
    return breadcrumbs_of(shop.node());
#endif
}

TEST_F(Postgres, SeveralCallsShareOneBranch) {
    Shop shop(settings);
    Customer customer(folder.path());
    Transaction transaction = customer.order({{"shop", 1}, {"shop", 2}});
    EXPECT_EQ(server->prepared(), "");
    must(transaction.commit());
    EXPECT_TRUE(eventually([&] { return items() == "1,2"; }));
    customer.order({{"shop", 3}}).abort();
    EXPECT_TRUE(eventually([&] { return shop.node().transactions().empty(); }));
    EXPECT_EQ(server->prepared() + items(), "1,2");
}

TEST_F(Postgres, ABranchInDoubtWaitsForItsCoordinatorAcrossRestarts) {
    for (const Vote vote : {Vote::abort, Vote::volatile_state}) {
        const Folder nodes;
        settings.pool = nodes.path() / "pool";
        auto shop = std::make_unique<Shop>(settings);
        Courier courier(nodes.path());
        Customer customer(nodes.path());
        Transaction transaction = customer.order({{"shop", 7}, {"courier", 0}});
        auto committed = std::async(std::launch::async, [&] { return transaction.commit(); });
        const Question question = courier.await_question();
        EXPECT_TRUE(eventually([&] { return customer.has_vote_of_shop(); }));

        const std::string gid = server->prepared();
        EXPECT_TRUE(contains(listed_for(*shop, nodes.path()), "database 'shop': branch " + gid));
        for (int restart = 0; restart < 2; ++restart) {
            shop.reset();
            shop = std::make_unique<Shop>(settings);
            EXPECT_EQ(server->prepared(), gid);
            EXPECT_TRUE(contains(listed_for(*shop, nodes.path()), gid + " awaits its outcome"));
        }
        question.answer(vote);
        EXPECT_EQ(committed.get().has_value(), vote != Vote::abort);
        EXPECT_TRUE(eventually([&] { return shop->node().transactions().empty(); }));
        EXPECT_EQ(server->prepared() + items(), vote == Vote::abort ? "" : "7");
    }
}

}  // namespace
}  // namespace cinnabar::postgres_test
