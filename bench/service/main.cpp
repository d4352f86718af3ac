// cinnabar_service_bench [CASE [DISK_FOLDER]]: what large state, growth, live readers and a mirror
// cost, and how the cost of a participant's calls grows.
#include <unistd.h>

#include <array>
#include <iomanip>
#include <iostream>
#include <string_view>
#include <utility>
#include <vector>

#include "force/statistics.hpp"
#include "service/cases.hpp"

namespace cinnabar::service_bench {

namespace {

constexpr int kRounds = 7;

constexpr std::array<std::pair<std::string_view, void (*)(const Place&)>, 7> kCases = {{
    {"large", large_records},
    {"checkpoint", checkpoints},
    {"tail", tailing},
    {"grow", growing},
    {"open", opening},
    {"mirror", mirroring},
    {"scaling", scaling},
}};

std::ostream& begin_row(const Place& place, const std::string& what) {
    return std::cout << std::left << std::setw(10) << place.name << std::setw(58) << what
                     << std::fixed << std::setprecision(2);
}

bool run(std::string_view chosen, const Place& place) {
    bool is_known = false;
    for (const auto& [name, body] : kCases) {
        if (chosen != "all" && chosen != name) continue;
        is_known = true;
        std::filesystem::create_directory(place.folder);
        body(place);
        std::filesystem::remove_all(place.folder);
    }
    return is_known;
}

}  // namespace

std::filesystem::path Place::create(const std::string& pool, const CreateOptions& sizes) const {
    std::filesystem::remove(folder / pool);
    need(Log::create(folder / pool, sizes));
    return folder / pool;
}

void compare(const Place& place, const std::string& what, const char* unit,
             const std::function<double()>& measured, const std::function<double()>& reference) {
    std::vector<double> values;
    std::vector<double> references;
    for (int round = 0; round < kRounds; ++round) {
        if (round % 2 == 0) values.push_back(measured());
        references.push_back(reference());
        if (round % 2 == 1) values.push_back(measured());
    }
    begin_row(place, what) << bench::ratio_quartiles(values, references).median << " x  ("
                           << bench::quartiles(values).median << " against "
                           << bench::quartiles(references).median << " " << unit << ")"
                           << std::endl;
}

void report(const Place& place, const std::string& what, const char* unit, double value) {
    begin_row(place, what) << value << " " << unit << std::endl;
}

}  // namespace cinnabar::service_bench

int main(int argc, char** argv) {
    using cinnabar::service_bench::Place;
    const std::string_view chosen = argc > 1 ? argv[1] : "all";
    const std::string own = "cinnabar-service-bench." + std::to_string(::getpid());
    std::array<Place, 2> places = {
        Place{"emulated", "/dev/shm/" + own, {}},
        Place{"disk", std::filesystem::path(argc > 2 ? argv[2] : ".") / own, {}}};
    places[0].options.emulate = cinnabar::Emulate::cache_line;
    for (const Place& place : places) {
        try {
            if (cinnabar::service_bench::run(chosen, place)) continue;
            std::cerr << "usage: cinnabar_service_bench "
                         "[all|large|checkpoint|tail|grow|open|mirror|scaling "
                         "[DISK_FOLDER]]\n";
        } catch (const std::exception& error) {
            std::error_code ignored;
            std::filesystem::remove_all(place.folder, ignored);
            std::cerr << "cinnabar_service_bench: " << error.what() << "\n";
        }
        return 1;
    }
    return 0;
}
