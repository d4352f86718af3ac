// Contention: eight threads transfer between four accounts through run_transaction().
#include <algorithm>
#include <array>
#include <random>

#include "cinnabar/key_value_store.hpp"
#include "cinnabar/retry.hpp"
#include "harness/throughput.hpp"
#include "store/cases.hpp"
#include "store/cinnabar_store.hpp"

namespace cinnabar::store_bench {
namespace {

constexpr uint32_t kAccounts = 4;
constexpr unsigned kTellers = 8;

// The threads that transfer with one kind of read, and what they have done in all their slices.
class Tellers {
  public:
    Tellers(std::string name, Node& node, KeyValueStore& accounts, LockMode read_mode)
        : name_(std::move(name)), node_(node), accounts_(accounts), read_mode_(read_mode) {
        for (unsigned thread = 0; thread < kTellers; ++thread)
            tellers_[thread].random.seed(thread + 1);
    }

    bench::Case as_case(uint64_t slice_ns) {
        return {name_, [=, this] {
                    return bench::measure_throughput(kTellers, slice_ns, [this](unsigned thread) {
                        transfer(tellers_[thread]);
                    });
                }};
    }

    int64_t paid_to(uint32_t account) const {
        int64_t sum = 0;
        for (const Teller& teller : tellers_) sum += teller.paid_to[account];
        return sum;
    }

    void report(benchmark::State& state) const {
        uint64_t attempts = 0, commits = 0, longest_ns = 0;
        for (const Teller& teller : tellers_) {
            attempts += teller.attempts;
            commits += teller.commits;
            longest_ns = std::max(longest_ns, teller.longest_ns);
        }
        state.counters[name_ + "_aborted_percent"] =
            100 * static_cast<double>(attempts - commits) / static_cast<double>(attempts);
        state.counters[name_ + "_longest_wait_ms"] = static_cast<double>(longest_ns) / 1e6;
    }

  private:
    struct alignas(64) Teller {
        std::mt19937 random;
        uint64_t attempts = 0;
        uint64_t commits = 0;
        uint64_t longest_ns = 0;
        std::array<int64_t, kAccounts> paid_to = {};
    };

    // The accounts are locked in the order of the transfer, so exclusive reads can deadlock too.
    Result<void> move_one(const Tid& tid, const std::string& from, const std::string& to) {
        const auto payer = accounts_.get(tid, from, read_mode_);
        if (!payer) return fail(payer.error());
        const auto payee = accounts_.get(tid, to, read_mode_);
        if (!payee) return fail(payee.error());
        return accounts_.put(tid, from, std::to_string(std::stoll(payer->value_or("")) - 1))
            .and_then([&] {
                return accounts_.put(tid, to, std::to_string(std::stoll(payee->value_or("")) + 1));
            });
    }

    void transfer(Teller& teller) {
        const auto from = static_cast<uint32_t>(teller.random() % kAccounts);
        const auto to =
            static_cast<uint32_t>((from + 1 + teller.random() % (kAccounts - 1)) % kAccounts);
        const uint64_t start_ns = bench::Clock::monotonic_ns();
        value_of(run_transaction(node_, [&](const Tid& tid) {
            ++teller.attempts;
            return move_one(tid, key_of(from), key_of(to));
        }));
        teller.longest_ns = std::max(teller.longest_ns, bench::Clock::monotonic_ns() - start_ns);
        ++teller.commits;
        --teller.paid_to[from];
        ++teller.paid_to[to];
    }

    const std::string name_;
    Node& node_;
    KeyValueStore& accounts_;
    const LockMode read_mode_;
    std::array<Teller, kTellers> tellers_;
};

}  // namespace

void compare_transfers(benchmark::State& state, const Setup& setup) {
    KeyValueStore accounts("accounts");
    const auto node = value_of(open_node(setup.site, accounts));
    for (uint32_t account = 0; account < kAccounts; ++account)
        value_of(run_transaction(
            *node, [&](const Tid& tid) { return accounts.put(tid, key_of(account), "0"); }));

    Tellers exclusive("exclusive", *node, accounts, LockMode::exclusive);
    Tellers plain("plain", *node, accounts, LockMode::shared);
    bench::run_rounds(state, setup.run,
                      {exclusive.as_case(setup.slice_ns), plain.as_case(setup.slice_ns)});
    exclusive.report(state);
    plain.report(state);

    const KeyValueStore::Snapshot audit = value_of(accounts.snapshot());
    for (uint32_t account = 0; account < kAccounts; ++account)
        if (audit.get(key_of(account)) !=
            std::to_string(exclusive.paid_to(account) + plain.paid_to(account)))
            throw_error(Errc::corrupt, "the balance of account " + std::to_string(account) +
                                           " is not the sum of its committed transfers");
}

}  // namespace cinnabar::store_bench
