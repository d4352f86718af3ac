// Times one kind of call on an existing pool, and prints the median in microseconds. compare.py
// builds it against two releases, so it uses only what release 0.3.0 has.
#include <algorithm>
#include <chrono>
#include <cinnabar/log.hpp>
#include <cstdlib>
#include <iostream>
#include <string_view>
#include <vector>

namespace {

using Clock = std::chrono::steady_clock;
using cinnabar::Log;

constexpr int kRounds = 9;
constexpr size_t kRecordBytes = 256;

template <class T>
T checked(cinnabar::Result<T> result) {
    if (!result) {
        std::cerr << result.error().message << '\n';
        std::_Exit(EXIT_FAILURE);
    }
    if constexpr (!std::is_void_v<T>) return std::move(*result);
}

double microseconds_since(Clock::time_point start) {
    return std::chrono::duration<double, std::micro>(Clock::now() - start).count();
}

std::vector<double> time_opens(const char* pool, const cinnabar::OpenOptions& options,
                               bool times_close) {
    std::vector<double> times;
    for (int round = 0; round < kRounds; ++round) {
        const auto opening = Clock::now();
        Log log = checked(Log::open(pool, options));
        const double open_time = microseconds_since(opening);
        const auto closing = Clock::now();
        checked(log.close());
        times.push_back(times_close ? microseconds_since(closing) : open_time);
    }
    return times;
}

std::vector<double> time_appends(const char* pool, const cinnabar::OpenOptions& options,
                                 int appends) {
    Log log = checked(Log::open(pool, options));
    auto stream = checked(log.stream("records"));
    const auto service = log.services().at(0).service;
    const std::vector<std::byte> record(kRecordBytes);
    std::vector<double> times;
    for (int round = 0; round < kRounds; ++round) {
        cinnabar::Lsn last;
        const auto start = Clock::now();
        for (int i = 0; i < appends; ++i) last = checked(stream.append(record));
        times.push_back(microseconds_since(start) / appends);
        checked(log.release(service, last));
    }
    return times;
}

}  // namespace

int main(int count, char** words) {
    if (count != 4) {
        std::cerr << "usage: timed_calls POOL open|close|append disk|emulated\n";
        return EXIT_FAILURE;
    }
    const std::string_view call = words[2];
    const bool is_emulated = std::string_view(words[3]) == "emulated";
    cinnabar::OpenOptions options;
    if (is_emulated) options.emulate = cinnabar::Emulate::cache_line;
    std::vector<double> times = call == "append"
                                    ? time_appends(words[1], options, is_emulated ? 10'000 : 50)
                                    : time_opens(words[1], options, call == "close");
    std::ranges::sort(times);
    std::cout << times[times.size() / 2] << '\n';
}
