#include "harness/run.hpp"

#include <algorithm>

namespace cinnabar::bench {

void Samples::add(const std::string& name, const Sample& sample) {
    for (const auto& [figure, value] : sample.figures) values_[{name, figure}].push_back(value);
}

Series Samples::of(const std::string& name, const std::string& figure) const {
    const std::vector<double>& values = values_.at({name, figure});
    return {values.data(), values.size()};
}

void Noise::add(const Series& values) {
    const double middle = median(values);
    for (const double value : values) relative_.push_back(value / middle);
}

std::optional<std::string> noise_warning(const Quartiles& spread, const std::string& whose) {
    constexpr double kNoisySpread = 1.15;
    if (spread.q3 <= kNoisySpread * spread.q1) return std::nullopt;
    return formatted("NOISY run: %s quartiles differ by %.0f%%; is the machine busy?",
                     whose.c_str(), 100 * (spread.q3 / spread.q1 - 1));
}

Samples Run::interleave(const std::string& what, const std::vector<Case>& cases,
                        const Rounds& rounds) {
    const auto play = [&](uint32_t round, Samples& samples) {
        const double done = static_cast<double>(done_) + static_cast<double>(round) / rounds.count;
        progress_.at(std::min(done / static_cast<double>(expected_), 1.0), what);
        for (size_t turn = 0; turn < cases.size(); ++turn) {
            throw_if_stopped();
            const size_t forward = (round / 2 + turn) % cases.size();
            const Case& next = cases[round % 2 == 0 ? forward : cases.size() - 1 - forward];
            samples.add(next.name, next.slice());
        }
    };
    Samples ignored, samples;
    if (rounds.warms_up) play(0, ignored);
    for (uint32_t round = 0; round < rounds.count && (!rounds.goes_on || rounds.goes_on()); ++round)
        play(round, samples);
    throw_if_stopped();
    for (const Case& one : cases) noise_.add(samples.of(one.name));
    ++done_;
    return samples;
}

Report Run::report(Json json, const std::string& text, std::string failure) {
    environment_.seconds = seconds();
    json["schema"] = 1;
    json["environment"].update(to_json(environment_));
    json["noise"] = noise_.spread();
    std::string heading;
    for (const std::string& label : labels_of(environment_)) heading += label + "\n";
    if (const auto warning = noise_warning(noise_.spread(), "the rounds'"))
        heading += *warning + "\n";
    return {std::move(json), wrapped(heading + "\n" + text), std::move(failure)};
}

}  // namespace cinnabar::bench
