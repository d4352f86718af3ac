// What a node grants its clients: limits, breadcrumbs for as long as one is there, and a warning
// before it closes.
#include <filesystem>

#include "branches.hpp"

namespace cinnabar::ipc_test {
namespace {

class Clients : public IpcTest {
  protected:
    grpc::StatusCode add_in(const Transaction& change, const GrpcNode& from) {
        const Attachment attached(change.tid());
        return add(from, at(2), 1).error_code();
    }
};
INSTANTIATE_TEST_SUITE_P(Ipc, Clients, testing::Values(log_test::kCacheLine),
                         log_test::medium_name);

TEST_P(Clients, EachHasSoManyTransactions) {
    Branch server(town_, {2}, {}, {}, {.limits = {.transactions = 2}});
    const auto greedy = client({{2}}), other = client({{2}});
    Transaction first = must(greedy->begin_at(at(2))), second = must(greedy->begin_at(at(2)));
    EXPECT_EQ(code_of(greedy->begin_at(at(2))), Errc::over_limit);
    EXPECT_EQ(server.refused("limit"), 1u);
    EXPECT_EQ(add_in(first, *greedy), grpc::OK);
    must(other->begin_at(at(2)));
    must(first.commit());
    EXPECT_TRUE(soon([&] { return greedy->begin_at(at(2)).has_value(); }));
}

TEST_P(Clients, EachHasSoManyBreadcrumbs) {
    Branch server(town_, {2}, {}, {}, {.limits = {.breadcrumbs = 2}}, folder_);
    const auto greedy = client({{2}}), other = client({{2}});
    Transaction first = greedy->node().begin(), second = greedy->node().begin();
    EXPECT_EQ(add_in(first, *greedy), grpc::OK);
    EXPECT_EQ(add_in(second, *greedy), grpc::OK);
    EXPECT_EQ(add_in(second, *greedy), grpc::RESOURCE_EXHAUSTED);
    EXPECT_EQ(add_in(other->node().begin(), *other), grpc::OK);
    first.abort();
    EXPECT_TRUE(soon([&] { return add_in(second, *greedy) == grpc::OK; }));
}

TEST_P(Clients, WhatIsHeldForOneOutlastsItsTransactions) {
    Branch server(town_, {2}, {});
    std::vector<std::string> files;
    server.before_reply = [&](grpc::ServerContext& context) {
        Breadcrumbs held(server.node->node(), must(server.node->client(context)));
        files.push_back(must(held.temporary_file(folder_)).what);
    };
    auto leaves = client({{2}}), stays = client({{2}});
    for (GrpcNode* from : {leaves.get(), leaves.get(), stays.get()})
        EXPECT_EQ(add_in(from->node().begin(), *from), grpc::OK);
    must(server.node->node().drain(milliseconds(15'000)));
    EXPECT_EQ(server.node->node().counters().transactions.at("standing"), 2u);
    for (const std::string& file : files) EXPECT_TRUE(std::filesystem::exists(file));
    leaves.reset();
    EXPECT_TRUE(soon([&] { return !std::filesystem::exists(files[0]); }));
    EXPECT_FALSE(std::filesystem::exists(files[1]));
    EXPECT_TRUE(std::filesystem::exists(files[2]));
}

TEST_P(Clients, ANodeThatDrainsEndsWhatHasBegunAndSendsOthersOn) {
    Branch server(town_, {2}, {}), other(town_, {3}, {});
    const auto from = client({{2}, {3}});
    Transaction begun = must(from->begin_at(at(2)));
    EXPECT_EQ(code_of(server.node->node().drain(milliseconds(10))), Errc::timed_out);
    EXPECT_EQ(add_in(from->node().begin(), *from), grpc::UNAVAILABLE);
    EXPECT_TRUE(soon([&] { return from->channel_to_one_of({at(2)}) == nullptr; }));
    EXPECT_EQ(client({{2}})->channel_to_one_of({at(2)}), nullptr);
    EXPECT_EQ(from->channel_to_one_of({at(2), at(3)}), from->channel(at(3)));
    EXPECT_EQ(add_in(begun, *from), grpc::OK);
    must(begun.commit());
    must(server.node->node().drain(milliseconds(15'000)));
    EXPECT_EQ(server.balance(), 1);
}

}  // namespace
}  // namespace cinnabar::ipc_test
