// cinnabar_service_bench [CASE [DISK_FOLDER]] [--json]: what large state, growth, live readers and
// a mirror cost, and how the cost of a participant's calls grows.
#include <array>
#include <string_view>

#include "harness/program.hpp"
#include "service/cases.hpp"

namespace cinnabar::service_bench {

namespace {

constexpr std::array<std::pair<std::string_view, void (*)(const Place&)>, 7> kCases = {{
    {"large", large_records},
    {"checkpoint", checkpoints},
    {"tail", tailing},
    {"grow", growing},
    {"open", opening},
    {"mirror", mirroring},
    {"scaling", scaling},
}};

bench::Report measure_cases(bench::Run& run, const std::vector<std::string>& words) {
    bench::Json rows;
    run.expect_comparisons(words[0] == "all" ? 26 : 4);
    for (const bool is_on_disk : {false, true})
        for (const auto& [name, body] : kCases) {
            if (words[0] != "all" && words[0] != name) continue;
            const bench::Scratch scratch({is_on_disk ? words[1] : "/dev/shm"}, 1, kMiB);
            run.environment().note_emulated_or_disk(scratch, is_on_disk);
            Place place{is_on_disk ? "disk" : "emulated", scratch.path(), {}, run, rows};
            if (!is_on_disk) place.options.emulate = Emulate::cache_line;
            body(place);
        }
    if (rows.empty())
        throw_error(
            Errc::invalid_argument,
            "usage: cinnabar_service_bench [all|large|checkpoint|tail|grow|open|mirror|scaling "
            "[DISK_FOLDER]] [--json]");
    return run.report({{"results", rows}}, bench::table(rows, {{"medium", "medium"},
                                                               {"case", "case"},
                                                               {"ratio", "ratio", bench::as_spread},
                                                               {"value", "value"},
                                                               {"against", "baseline"},
                                                               {"unit", "unit"}}));
}

}  // namespace

std::filesystem::path Place::create(const std::string& pool, const CreateOptions& sizes) const {
    std::filesystem::remove(folder / pool);
    value_of(Log::create(folder / pool, sizes));
    return folder / pool;
}

void compare(const Place& place, const std::string& what, const char* unit,
             const std::function<double()>& measured, const std::function<double()>& reference) {
    const bench::Samples samples =
        place.run.interleave(what, {{"own", measured}, {"other", reference}}, {7});
    report(place, what, unit, bench::median(samples.of("own")));
    place.rows.back().update({{"baseline", bench::median(samples.of("other"))},
                              {"ratio", samples.ratio("own", "other")}});
}

void report(const Place& place, const std::string& what, const char* unit, double value) {
    place.rows.push_back({{"medium", place.name},
                          {"case", what},
                          {"unit", unit},
                          {"value", value},
                          {"baseline", nullptr},
                          {"ratio", nullptr}});
}

}  // namespace cinnabar::service_bench

int main(int argc, char** argv) {  // NOLINT(bugprone-exception-escape)
    return cinnabar::bench::run_program(argc, argv, {"all", "."},
                                        cinnabar::service_bench::measure_cases);
}
