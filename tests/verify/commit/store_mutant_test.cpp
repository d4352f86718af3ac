// The simulation notices each broken rule of early release.
#include <gtest/gtest.h>

#include <array>
#include <csignal>
#include <cstdlib>
#include <iostream>

#include "commit/mutant.hpp"
#include "store_scenario.hpp"

namespace cinnabar::cluster {
namespace {

struct NamedMutant {
    commit::Mutant mutant;
    const char* name;
};
#define CNB_MUTANT(name) NamedMutant{commit::Mutant::name, #name},
constexpr std::array kStoreMutants = {CNB_STORE_MUTANTS(CNB_MUTANT)};
#undef CNB_MUTANT

class StoreMutants : public testing::TestWithParam<NamedMutant> {};
INSTANTIATE_TEST_SUITE_P(Commit, StoreMutants, testing::ValuesIn(kStoreMutants),
                         [](const auto& one) { return one.param.name; });

TEST(StoreMutant, NothingIsNoticedWithoutOne) {
    commit::switched_on = commit::Mutant::none;
    Simulator simulator;
    const Failure failure = run_seeds(in_turn(simulator), store_seeds(1, 50)).failure;
    EXPECT_FALSE(failure) << failure.where << ": " << failure.what;
}

// An assertion of the store may notice a mutant before the oracle does, so a child runs the search.
// The parent owns the simulator's folder.
TEST_P(StoreMutants, AreNoticed) {
    constexpr uint64_t kStoreSeedsMax = 2000;
    Simulator simulator;
    const auto search = [&] {
        commit::switched_on = GetParam().mutant;
        const Failure failure =
            run_seeds(in_turn(simulator), store_seeds(1, kStoreSeedsMax)).failure;
        std::cout << failure.where << ": " << failure.what << std::endl;
        if (failure) std::cerr << "the oracle has noticed it\n";
        std::_Exit(0);
    };
    const auto has_ended = [](int status) {
        return testing::ExitedWithCode(0)(status) || testing::KilledBySignal(SIGABRT)(status);
    };
    EXPECT_EXIT(search(), has_ended, "the oracle has noticed it|check failed: .*key_value/");
}

}  // namespace
}  // namespace cinnabar::cluster
