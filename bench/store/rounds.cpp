#include "store/rounds.hpp"

#include "force/statistics.hpp"

namespace cinnabar::store_bench {

Result<void> run_rounds(benchmark::State& state, std::span<const Contender> contenders,
                        const bench::StopBySignal& stop) {
    for (const Contender& contender : contenders)
        if (auto warm_up = contender.slice(); !warm_up) return fail(warm_up.error());
    std::vector<std::vector<double>> rates(contenders.size());
    for (size_t round = 0; state.KeepRunning(); ++round) {
        if (auto ok = stop.go_on(); !ok) return ok;
        for (size_t turn = 0; turn < contenders.size(); ++turn) {
            const size_t index = (round + turn) % contenders.size();
            const auto rate = contenders[index].slice();
            if (!rate) return fail(rate.error());
            rates[index].push_back(*rate);
        }
    }
    for (size_t index = 0; index < contenders.size(); ++index) {
        const std::string& name = contenders[index].name;
        state.counters[name + "_per_s"] = bench::quartiles(rates[index]).median;
        if (index == 0) continue;
        const bench::Quartiles ratio = bench::ratio_quartiles(rates[0], rates[index]);
        state.counters["ratio_to_" + name] = ratio.median;
        state.counters["ratio_to_" + name + "_q1"] = ratio.q1;
        state.counters["ratio_to_" + name + "_q3"] = ratio.q3;
    }
    return {};
}

}  // namespace cinnabar::store_bench
