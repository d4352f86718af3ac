// Moves money between two PostgreSQL servers, and pays a fee to a service of this process. The sum
// of all three stays the same, whatever crashes.
//
//   example_postgres_transfer POOL CONNECTION CONNECTION [TRANSFERS [CLIENTS]]
//
// It creates the table example_accounts in both databases, and waits for a server that is down.
#include <cinnabar/postgres.hpp>
#include <cstdio>
#include <cstdlib>
#include <cstring>
#include <map>
#include <mutex>
#include <random>
#include <string>
#include <thread>
#include <vector>

namespace postgres = cinnabar::postgres;
using cinnabar::Result;
using cinnabar::Tid;
using cinnabar::value_or_exit;

// A balance in the node's log. first_transaction.cpp explains such a service.
class Fees : public cinnabar::Service {
  public:
    Fees() : Service("fees", cinnabar::ServiceClass::two_phase, cinnabar::Keeps::records) {}

    Result<void> add(const Tid& tid, long fee) {
        auto work = enter(tid);
        if (!work) return cinnabar::fail(work.error());
        const auto written = work->append(std::as_bytes(std::span(&fee, 1)));
        if (!written) return cinnabar::fail(written.error());
        std::lock_guard lock(mutex_);
        open_[tid] += fee;
        return {};
    }
    Result<void> save() {
        std::lock_guard lock(mutex_);
        std::vector<Tid> open;
        open.reserve(open_.size());
        for (const auto& [tid, fee] : open_) open.push_back(tid);
        return checkpoint(std::as_bytes(std::span(&balance_, 1)), open);
    }
    long balance() {
        std::lock_guard lock(mutex_);
        return balance_;
    }

  private:
    void end(const Tid& tid, cinnabar::Ending how) override {
        std::lock_guard lock(mutex_);
        if (how == cinnabar::Ending::committed) balance_ += open_[tid];
        open_.erase(tid);
    }
    Result<void> recover(cinnabar::Replay& replay) override {
        if (const auto& state = replay.checkpoint())
            std::memcpy(&balance_, state->data(), sizeof balance_);
        for (;;) {
            const auto written = replay.next();
            if (!written) return cinnabar::fail(written.error());
            if (!*written) return {};
            long fee = 0;
            std::memcpy(&fee, (*written)->payload.data(), sizeof fee);
            if ((*written)->outcome == cinnabar::Outcome::committed) balance_ += fee;
        }
    }

    std::mutex mutex_;
    long balance_ = 0;
    std::map<Tid, long> open_;
};

struct Bank {
    cinnabar::Node& node;
    postgres::Database &east, &west;
    Fees& fees;
};

void report(const std::string& text) {
    std::fprintf(stderr, "%s\n", text.c_str());
}

// Reports a failure, and gives a server that is down some time to come back.
bool has_succeeded(const Result<void>& done) {
    if (done) return true;
    report(done.error().message);
    std::this_thread::sleep_for(std::chrono::milliseconds(100));
    return false;
}

Result<void> open_accounts(const Bank& bank) {
    const std::string create =
        "CREATE TABLE IF NOT EXISTS example_accounts AS"
        " SELECT id, 1000::bigint AS balance FROM generate_series(1, 10) AS id";
    cinnabar::Transaction setup = bank.node.begin();
    for (postgres::Database* database : {&bank.east, &bank.west})
        if (const auto rows = database->execute(setup.tid(), create); !rows)
            return cinnabar::fail(rows.error());
    return setup.commit();
}

// An early return aborts the transaction.
Result<void> transfer(const Bank& bank, const std::string& account, long amount) {
    const std::string add = "UPDATE example_accounts SET balance = balance + $1 WHERE id = $2";
    cinnabar::Transaction payment = bank.node.begin();
    auto rows = bank.east.execute(payment.tid(), add, {std::to_string(-amount - 1), account});
    if (rows) rows = bank.west.execute(payment.tid(), add, {std::to_string(amount), account});
    if (!rows) return cinnabar::fail(rows.error());
    if (auto paid = bank.fees.add(payment.tid(), 1); !paid) return paid;
    return payment.commit();
}

long total_of(const Bank& bank, postgres::Database& database) {
    value_or_exit(database.wait_until_settled(std::chrono::seconds(30)));
    const cinnabar::Transaction audit = bank.node.begin();
    const auto rows =
        value_or_exit(database.execute(audit.tid(), "SELECT sum(balance) FROM example_accounts"));
    return std::atol(rows.values[0][0].value_or("0").c_str());
}

// A transfer that fails has changed nothing, and the next one takes its place.
void run_client(const Bank& bank, long transfers, long client) {
    std::minstd_rand random(static_cast<uint32_t>(client) << 16 | bank.node.life().incarnation);
    for (long done = 0; done < transfers;) {
        const std::string account = std::to_string(1 + random() % 10);
        if (has_succeeded(transfer(bank, account, static_cast<long>(random() % 199) - 99))) ++done;
    }
}

void run(const Bank& bank, long transfers, long clients) {
    while (!has_succeeded(open_accounts(bank))) continue;
    std::vector<std::thread> threads;
    while (std::ssize(threads) < clients)
        threads.emplace_back(run_client, bank, transfers, std::ssize(threads));
    for (std::thread& thread : threads) thread.join();
    const long east = total_of(bank, bank.east), west = total_of(bank, bank.west);
    const long fees = bank.fees.balance();
    std::printf("east %ld, west %ld, fees %ld, sum %ld\n", east, west, fees, east + west + fees);
}

int main(int argc, char** argv) {
    if (argc < 4 || argc > 6) {
        report("usage: example_postgres_transfer POOL CONNECTION CONNECTION [TRANSFERS [CLIENTS]]");
        return 1;
    }
    const auto created = cinnabar::Log::create(argv[1]);
    if (!created && created.error().code != cinnabar::Errc::already_exists)
        cinnabar::exit_with(created.error());

    Fees fees;
    postgres::Participant east_participant("east", {.connection = argv[2]});
    postgres::Participant west_participant("west", {.connection = argv[3]});
    cinnabar::NodeOptions options = {.services = {&fees}, .on_alarm = report, .on_notice = report};
    options.log.on_low_space = [&](const cinnabar::LowSpace&) { (void)fees.save(); };
    east_participant.add_to(options);
    west_participant.add_to(options);
    const auto node = value_or_exit(cinnabar::Node::open(argv[1], options));
    auto east = value_or_exit(postgres::Database::open(*node, east_participant));
    auto west = value_or_exit(postgres::Database::open(*node, west_participant));
    value_or_exit(fees.save());
    run({*node, east, west, fees}, argc > 4 ? std::atol(argv[4]) : 100,
        argc > 5 ? std::atol(argv[5]) : 1);
}
