// Each shard is a PostgreSQL server with stored procedures. A transaction at one shard is one
// statement. The client coordinates any other with prepared transactions, and logs no decision.
#include <algorithm>

#include "postgres/client.hpp"
#include "smallbank/bank.hpp"

namespace cinnabar::bench::smallbank {

namespace {

// They are in the order of Procedure. Each has the arguments `who` and `amount`, and sets `result`.
constexpr std::array kProcedureBodies = {
    "SELECT savings + checking INTO result FROM customers WHERE id = who;",

    "UPDATE customers SET checking = checking + amount WHERE id = who; result := amount;",

    "UPDATE customers SET savings = savings + amount WHERE id = who; result := amount;",

    "UPDATE customers SET checking = checking - amount - (savings + checking < amount)::int "
    "WHERE id = who RETURNING -amount - (savings + checking < 0)::int INTO result;",

    "UPDATE customers SET checking = checking - amount WHERE id = who AND checking >= amount; "
    "result := -amount * FOUND::int;",

    "SELECT -savings - checking INTO result FROM customers WHERE id = who FOR UPDATE; "
    "UPDATE customers SET savings = 0, checking = 0 WHERE id = who;"};

std::string call_of(Procedure procedure, uint32_t who, const std::string& amount) {
    return formatted("procedure%d(%u, %s)", static_cast<int>(procedure), who, amount.c_str());
}

void create_shard(PostgresClient& server, unsigned shard, uint32_t customers) {
    server.run(
        "CREATE TABLE customers (id int PRIMARY KEY, savings bigint, checking bigint) WITH "
        "(fillfactor = 80)");
    server.run(formatted("INSERT INTO customers SELECT generate_series(%u, %u, 2), %ld, %ld", shard,
                         customers - 1, kFirstBalance, kFirstBalance));
    server.run("VACUUM ANALYZE customers");
    for (int number = 0; const char* body : kProcedureBodies)
        server.run(
            formatted("CREATE FUNCTION procedure%d(who int, amount bigint, OUT result bigint) "
                      "LANGUAGE plpgsql AS $$ BEGIN %s END $$",
                      number++, body));
}

class PostgresBank final : public Bank {
  public:
    // Only a timeout ends a deadlock between the two servers.
    explicit PostgresBank(const BankOptions& options) : clients_(options.clients) {
        for (const unsigned shard : {0U, 1U}) {
            for (Servers& servers : clients_) servers.emplace_back(options.connections.at(shard));
            create_shard(clients_[0][shard], shard, options.customers);
            for (Servers& servers : clients_) servers[shard].run("SET lock_timeout = '50ms'");
        }
    }

    int64_t run(unsigned client, const Request& request) override {
        for (;;) {
            const Result<int64_t> change = caught([&] { return attempt(client, request); });
            if (change || std::ranges::none_of(clients_[client], &PostgresClient::has_timed_out))
                return value_of(Result<int64_t>(change));
            for (PostgresClient& server : clients_[client]) server.run("ROLLBACK");
        }
    }
    std::vector<int64_t> totals(unsigned shard) override {
        const auto column =
            clients_[0][shard].run("SELECT savings + checking FROM customers ORDER BY id");
        std::vector<int64_t> all;
        all.reserve(column.size());
        for (const std::string& total : column) all.push_back(std::stol(total));
        return all;
    }

  private:
    using Servers = std::vector<PostgresClient>;

    int64_t attempt(unsigned client, const Request& request) {
        Servers& servers = clients_[client];
        const auto number_from = [&](uint32_t customer, const std::string& sql) {
            return std::stol(servers[customer % 2].run(sql).at(0));
        };
        const auto deposit = [&](const std::string& amount) {
            return call_of(Procedure::deposit_checking, request.payee, amount);
        };
        const std::string first =
            call_of(request.procedure, request.customer, std::to_string(request.amount));
        if (!request.has_payee()) return number_from(request.customer, "SELECT " + first);
        if (request.payee % 2 == request.customer % 2)
            return -number_from(request.customer, "SELECT " + deposit("-" + first));

        const int64_t change = number_from(request.customer, "BEGIN; SELECT " + first);
        number_from(request.payee, "BEGIN; SELECT " + deposit(std::to_string(-change)));
        for (const char* verb : {"PREPARE TRANSACTION", "COMMIT PREPARED"}) {
            for (PostgresClient& server : servers) server.send(formatted("%s '%u'", verb, client));
            for (PostgresClient& server : servers) server.receive();
        }
        return change;
    }

    std::vector<Servers> clients_;
};

}  // namespace

std::unique_ptr<Bank> make_postgres_bank(const BankOptions& options) {
    return std::make_unique<PostgresBank>(options);
}

}  // namespace cinnabar::bench::smallbank
