// Transactions under the kit: at every msync of a node on an ordinary file power fails, and what
// two services find afterwards is what the acknowledged payments have left, and at most the next
// one. The real node, log and pool; nothing stands in for them.
#include <gtest/gtest.h>

#include <cinnabar/crash.hpp>
#include <cinnabar/node.hpp>
#include <cstdint>
#include <string>
#include <vector>

#include "crashkit/crash/bounded.hpp"
#include "crashkit/crash/folder.hpp"
#include "crashkit/crash/libpmem_world.hpp"
#include "node/accounts.hpp"
#include "node/opening.hpp"

namespace kit_test {
namespace {

namespace crash = cinnabar::crash;

using cinnabar::node::Manager;
using cinnabar::node::open_manager;
using cinnabar::node_test::Accounts;

constexpr uint32_t kAccount = 1;
constexpr uint64_t kImagesOfPayments = 6;  // at each crash point: the pool is opened for each

std::unique_ptr<cinnabar::Node> open_node(const std::string& path,
                                          std::vector<cinnabar::Service*> services) {
    return Manager::face(must(open_manager(open_log(path), {.services = std::move(services)})));
}

struct Bank {
    explicit Bank(const std::string& path) : node(open_node(path, {&left, &right})) {}

    void pay(
        int32_t amount, const std::function<void()>& before_commit = [] {}) {
        cinnabar::Transaction transaction = node->begin();
        must(left.add(transaction.tid(), kAccount, -amount));
        must(right.add(transaction.tid(), kAccount, amount));
        before_commit();
        must(transaction.commit());
    }
    std::string text() {
        return std::to_string(left.balance(kAccount)) + " " +
               std::to_string(right.balance(kAccount));
    }

    Accounts left{"left"}, right{"right"};
    std::unique_ptr<cinnabar::Node> node;
};

std::string recover_bank(const std::string& path) {
    try {
        Bank bank(path);
        const std::string found = bank.text();
        bank.pay(0);  // it can go on
        return found;
    } catch (const std::exception& error) {
        return std::string("wrong: ") + error.what();
    }
}

std::string balances_after(std::span<const crash::History::Operation> payments) {
    const int sum = (1 << payments.size()) - 1;
    return std::to_string(-sum) + " " + std::to_string(sum);
}

// A payment is acknowledged when it has committed; or, wrongly, before.
crash::Report crash_payments(bool acknowledged_too_early, const crash::Options& options) {
    const Folder folder;
    const std::string path = folder.file("pool");
    must(cinnabar::Log::create(path, {.pool_bytes = 8 << 20, .segment_bytes = 64 << 10}));
    const crash::Test test{.workload =
                               [&](crash::History& history) {
                                   Bank bank(path);
                                   for (size_t payment = 0; payment < 4; ++payment) {
                                       const size_t operation = history.begin("pay");
                                       // Another amount each time: the sum tells which payments are
                                       // in it.
                                       bank.pay(1 << payment, [&] {
                                           if (acknowledged_too_early)
                                               history.acknowledge(operation);
                                       });
                                       if (!acknowledged_too_early) history.acknowledge(operation);
                                       if (payment == 1) must(bank.left.write_checkpoint());
                                       if (payment == 2) must(bank.right.write_checkpoint());
                                   }
                               },
                           .recover_file = recover_bank,
                           .check = crash::equal_to_a_run(balances_after)};
    return crash::run_file(path, test, options).value();
}

TEST(Node, EveryPaymentIsThereWholeOrNotAtAll) {
    expect_clean(crash_payments(false, bounded(kImagesOfPayments)));
}

TEST(Node, AnAcknowledgementBeforeTheCommitIsFound) {
    crash::Options options = until_found();
    options.images_per_crash_point_max = kImagesOfPayments;
    ASSERT_FALSE(crash_payments(true, options).clean());
}

// What a service has overwritten it can take back after the crash: the record of what stood there
// is durable first. Here nothing is undone; the records are counted.
std::string count_records(const std::string& path) {
    Accounts accounts("accounts");
    const auto node = open_manager(open_log(path), {.services = {&accounts}});
    return node ? std::to_string(accounts.replayed) : "wrong: " + node.error().message;
}

crash::Report crash_overwriting(bool is_forced, const crash::Options& options) {
    const Folder folder;
    const std::string path = folder.file("pool");
    must(cinnabar::Log::create(path, {.pool_bytes = 8 << 20, .segment_bytes = 64 << 10}));
    const crash::Test test{
        .workload =
            [&](crash::History& history) {
                Accounts accounts("accounts");
                const auto node = open_node(path, {&accounts});
                const cinnabar::Transaction transaction = node->begin();
                for (int change = 0; change < 3; ++change) {
                    const size_t operation = history.begin("overwrite");
                    must(accounts.add(transaction.tid(), kAccount, 1, is_forced));
                    history.acknowledge(operation);
                }
            },
        .recover_file = count_records,
        .check = crash::equal_to_a_run([](std::span<const crash::History::Operation> done) {
            return std::to_string(done.size());
        })};
    return crash::run_file(path, test, options).value();
}

TEST(Node, WhatWasForcedIsThereBeforeItsTransactionEnds) {
    expect_clean(crash_overwriting(true, bounded(kImagesOfPayments)));
    crash::Options options = until_found();
    options.images_per_crash_point_max = kImagesOfPayments;
    ASSERT_FALSE(crash_overwriting(false, options).clean());
}

}  // namespace
}  // namespace kit_test
