// SmallBank (Alomari and others, 2008) over two shards, with the SendPayment of H-Store.
//
// Each customer has a savings and a checking account, at the shard of the id's lowest bit. Failures
// are thrown as an Error.
#pragma once

#include <array>
#include <memory>
#include <string>
#include <vector>

#include "harness/run.hpp"

namespace cinnabar::bench::smallbank {

inline constexpr int64_t kFirstBalance = 10'000;  // Of each account.

enum class Procedure : uint8_t {
    balance,
    deposit_checking,
    transact_savings,
    write_check,
    send_payment,
    amalgamate
};

struct Request {
    Procedure procedure = Procedure::balance;
    uint32_t customer = 0, payee = 0;  // They differ.
    int64_t amount = 0;

    // Then the payee's checking account gets what the customer loses.
    bool has_payee() const { return procedure >= Procedure::send_payment; }
    bool spans_shards() const { return has_payee() && payee % 2 != customer % 2; }
};

class Bank {
  public:
    virtual ~Bank() = default;
    // Call it once, before the others. It may start threads.
    virtual void connect() {}
    // Commits one transaction, with any retries. Returns the change of the customer's total, or for
    // `balance` that total. Each client has its own thread.
    virtual int64_t run(unsigned client, const Request& request) = 0;
    // Returns the totals of the shard's customers, in the order of their ids.
    virtual std::vector<int64_t> totals(unsigned shard) = 0;
};

struct BankOptions : Options {
    std::array<std::string, 2> connections = {};  // Two empty PostgreSQL databases.
    uint32_t customers = 100'000, clients = 16;
};

// These three fork, so the process must not have threads yet. Each needs a folder of its own.
std::unique_ptr<Bank> make_node_bank(const BankOptions& options, const std::string& folder);
std::unique_ptr<Bank> make_coroutine_bank(const BankOptions& options, const std::string& folder);
std::unique_ptr<Bank> make_floor_bank(const BankOptions& options, const std::string& folder);

std::unique_ptr<Bank> make_postgres_bank(const BankOptions& options);

// Measures all four, and then checks each customer's total in each.
Report measure(Run& run, const BankOptions& options);

}  // namespace cinnabar::bench::smallbank
