// Contention: eight threads transfer between four accounts through run_transaction().
#include <algorithm>
#include <array>
#include <limits>
#include <random>

#include "cinnabar/retry.hpp"
#include "force/clock.hpp"
#include "force/throughput.hpp"
#include "store/cases.hpp"
#include "store/cinnabar_store.hpp"
#include "store/rounds.hpp"

namespace cinnabar::store_bench {
namespace {

constexpr uint32_t kAccounts = 4;
constexpr unsigned kTellers = 8;

// The threads that transfer with one kind of read, and what they have done in all their slices.
class Tellers {
  public:
    Tellers(std::string name, CinnabarStore& store, LockMode read_mode)
        : name_(std::move(name)), store_(store), read_mode_(read_mode) {
        for (unsigned thread = 0; thread < kTellers; ++thread)
            tellers_[thread].random.seed(thread + 1);
    }

    Contender contender(uint64_t slice_ns) {
        return {name_, [=, this] {
                    return bench::measure_throughput(
                        kTellers, slice_ns, std::numeric_limits<uint64_t>::max(),
                        [this](unsigned thread) { return transfer(tellers_[thread]); });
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
        KeyValueState& accounts = store_.state();
        const auto payer = accounts.get(tid, from, read_mode_);
        if (!payer) return fail(payer.error());
        const auto payee = accounts.get(tid, to, read_mode_);
        if (!payee) return fail(payee.error());
        return accounts.put(tid, from, std::to_string(std::stoll(*payer) - 1)).and_then([&] {
            return accounts.put(tid, to, std::to_string(std::stoll(*payee) + 1));
        });
    }

    Result<void> transfer(Teller& teller) {
        const auto from = static_cast<uint32_t>(teller.random() % kAccounts);
        const auto to =
            static_cast<uint32_t>((from + 1 + teller.random() % (kAccounts - 1)) % kAccounts);
        const uint64_t start_ns = bench::Clock::monotonic_ns();
        auto done = run_transaction(store_.node(), [&](const Tid& tid) {
            ++teller.attempts;
            return move_one(tid, key_of(from), key_of(to));
        });
        if (!done) return done;
        teller.longest_ns = std::max(teller.longest_ns, bench::Clock::monotonic_ns() - start_ns);
        ++teller.commits;
        --teller.paid_to[from];
        ++teller.paid_to[to];
        return {};
    }

    const std::string name_;
    CinnabarStore& store_;
    const LockMode read_mode_;
    std::array<Teller, kTellers> tellers_;
};

Result<void> check_balance(CinnabarStore& store, uint32_t account, int64_t expected) {
    const Transaction audit = store.node().begin();
    const auto balance = store.state().get(audit.tid(), key_of(account), LockMode::shared);
    if (!balance) return fail(balance.error());
    if (*balance == std::to_string(expected)) return {};
    return fail(Errc::corrupt, "account " + std::to_string(account) + " holds " + *balance +
                                   ", but its committed transfers add up to " +
                                   std::to_string(expected));
}

}  // namespace

Result<void> compare_transfers(benchmark::State& state, const Setup& setup) {
    const auto opened = CinnabarStore::open(setup.site, std::make_unique<MapState>());
    if (!opened) return fail(opened.error());
    CinnabarStore& store = **opened;
    for (uint32_t account = 0; account < kAccounts; ++account)
        if (auto done = store.put(0, std::array{key_of(account)}, "0"); !done) return done;

    Tellers exclusive("exclusive", store, LockMode::exclusive);
    Tellers plain("plain", store, LockMode::shared);
    const std::array contenders = {exclusive.contender(setup.slice_ns),
                                   plain.contender(setup.slice_ns)};
    if (auto done = run_rounds(state, contenders, setup.stop); !done) return done;
    exclusive.report(state);
    plain.report(state);

    for (uint32_t account = 0; account < kAccounts; ++account) {
        const int64_t expected = exclusive.paid_to(account) + plain.paid_to(account);
        if (auto right = check_balance(store, account, expected); !right) return right;
    }
    return {};
}

}  // namespace cinnabar::store_bench
