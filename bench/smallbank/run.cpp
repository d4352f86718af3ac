// Draws SmallBank's transactions, times them, and keeps its own record of each customer's total.
#include <atomic>
#include <random>

#include "cinnabar/log.hpp"
#include "harness/histogram.hpp"
#include "harness/place.hpp"
#include "harness/throughput.hpp"
#include "smallbank/bank.hpp"

namespace cinnabar::bench::smallbank {

namespace {

constexpr uint32_t kHotCustomers = 100, kHotPercent = 90;

class Clients {
  public:
    Clients(std::string name, std::unique_ptr<Bank> bank, const BankOptions& options)
        : name_(std::move(name)),
          bank_(std::move(bank)),
          options_(options),
          changes_(options.customers) {
        for (uint32_t client = 0; client < options.clients; ++client) randoms_.emplace_back(client);
    }

    void connect() { bank_->connect(); }

    Case with_keys(bool has_hot_spot) {
        return {name_, [this, has_hot_spot] { return run_slice(has_hot_spot); }};
    }

    void check_totals() {
        const std::array totals = {bank_->totals(0), bank_->totals(1)};
        for (uint32_t id = 0; id < options_.customers; ++id)
            if (totals.at(id % 2).at(id / 2) != 2 * kFirstBalance + changes_[id])
                throw_error(Errc::failed,
                            name_ + " has a wrong balance for customer " + std::to_string(id));
    }

  private:
    // SendPayment has 25 %, and each of the others 15 %.
    Request draw(std::mt19937_64& random, bool has_hot_spot) const {
        const auto customer = [&] {
            const bool is_hot = has_hot_spot && random() % 100 < kHotPercent;
            return static_cast<uint32_t>(random() % (is_hot ? kHotCustomers : options_.customers));
        };
        const uint64_t percent = random() % 100;
        Request request{
            percent < 90 ? static_cast<Procedure>(percent / 15) : Procedure::send_payment,
            customer(), customer(), static_cast<int64_t>(1 + random() % 100)};
        while (request.payee == request.customer) request.payee = customer();
        return request;
    }

    Sample run_slice(bool has_hot_spot) {
        std::vector<Histogram> times(options_.clients);
        const auto transact = [&](unsigned client) {
            const Request request = draw(randoms_[client], has_hot_spot);
            const uint64_t began = Clock::monotonic_ns();
            const int64_t change = bank_->run(client, request);
            times[client].add(Clock::monotonic_ns() - began);
            if (request.procedure != Procedure::balance) changes_[request.customer] += change;
            if (request.has_payee()) changes_[request.payee] -= change;
        };
        const double per_s = measure_throughput(
            options_.clients, options_.quick ? 50'000'000 : 1'000'000'000, transact);
        Histogram all;
        for (const Histogram& own : times) all.merge(own);
        return {per_s, {{"p99_ns", static_cast<double>(all.percentile(0.99))}}};
    }

    const std::string name_;
    const std::unique_ptr<Bank> bank_;
    const BankOptions& options_;
    std::vector<std::mt19937_64> randoms_;
    std::vector<std::atomic<int64_t>> changes_;
};

}  // namespace

Report measure(Run& run, const BankOptions& options) {
    const Scratch scratch({options.disk_directory}, 7, CreateOptions().pool_bytes);
    std::array systems = {
        Clients("cinnabar", make_node_bank(options, scratch / "blocking"), options),
        Clients("cinnabar, coroutines", make_coroutine_bank(options, scratch / "coroutines"),
                options),
        Clients("floor", make_floor_bank(options, scratch / "floor"), options),
        Clients("PostgreSQL", make_postgres_bank(options), options)};
    for (Clients& system : systems) system.connect();
    value_of(Log::create(scratch / "medium.pool", {.pool_bytes = 16 << 20}));
    run.environment().note_medium(scratch, value_of(Log::open(scratch / "medium.pool")).medium());
    Json rows;
    run.expect_comparisons(2);
    for (const bool has_hot_spot : {false, true}) {
        const std::string keys = has_hot_spot ? "hot spot" : "uniform";
        std::vector<Case> cases;
        cases.reserve(systems.size());
        for (Clients& system : systems) cases.push_back(system.with_keys(has_hot_spot));
        const Samples samples = run.interleave(keys, cases, {options.round_count(), true});
        for (const Case& one : cases)
            rows.push_back({{"keys", keys},
                            {"system", one.name},
                            {"commits_per_s", quartiles(samples.of(one.name))},
                            {"p99_ns", quartiles(samples.of(one.name, "p99_ns"))},
                            {"ratio_to_postgres", samples.ratio(one.name, "PostgreSQL")},
                            {"ratio_to_floor", samples.ratio(one.name, "floor")}});
    }
    for (Clients& system : systems) system.check_totals();
    const std::string heading = "SmallBank over two shards on " + scratch.place().file_system +
                                ", with " + counted(options.clients, "client") +
                                ". All balances are right. cinnabar keeps its state in memory, and "
                                "only its log in a file.\n\n";
    return run.report(
        {{"clients", options.clients}, {"results", rows}},
        wrapped(heading) + table(rows, {{"keys", "keys"},
                                        {"system", "system"},
                                        {"commits/s", "commits_per_s"},
                                        {"p99", "p99_ns", as_duration},
                                        {"rate / PostgreSQL", "ratio_to_postgres", as_spread},
                                        {"rate / floor", "ratio_to_floor", as_spread}}));
}

}  // namespace cinnabar::bench::smallbank
