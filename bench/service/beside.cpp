// Appends beside a reader in another process, beside growth and with a mirror, and the cost of an
// open.
#include <array>
#include <cstring>
#include <fstream>
#include <thread>
#include <vector>

#include "cinnabar/mirror.hpp"
#include "harness/child.hpp"
#include "service/cases.hpp"

namespace cinnabar::service_bench {

namespace {

using namespace std::chrono_literals;
using SmallRecord = std::array<std::byte, 256>;

// Each record begins with the time at which it was appended, and a short one ends the round. Sends
// 0 when it is ready, and the median delay in microseconds at the end.
void follow(const std::filesystem::path& path, OpenOptions options, const bench::Channel& parent) {
    options.read_only = true;
    Log log = value_of(Log::open(path, options));
    const Stream stream = value_of(log.stream("s"));
    Reader reader = value_of(stream.read(stream.durable()));
    parent.send(0.0);
    std::vector<double> delays;
    for (;;) {
        const Bytes payload = value_of(reader.next(10s)).value().payload;
        if (payload.size() < sizeof(SmallRecord)) break;
        Clock::time_point sent;
        std::memcpy(&sent, payload.data(), sizeof sent);
        if (sent != Clock::time_point()) delays.push_back(seconds_since(sent) * 1e6);
    }
    parent.send(bench::quartiles(delays).median);
}

// Forces 256-byte records for a while, and returns thousands of records a second. It keeps the last
// 96 MiB and writes less, so it does not overtake a reader that began at the end of the log.
double force_for(std::chrono::duration<double> time, Log& log, Stream& stream, ServiceId service) {
    constexpr uint64_t kRetainedBytes = 96 * kMiB;
    const SmallRecord record = {};
    const auto start = Clock::now();
    const uint64_t limit = stream.durable().value + kRetainedBytes - kMiB;
    uint64_t count = 0;
    while (Clock::now() - start < time && stream.durable().value < limit) {
        for (int i = 0; i < 64; ++i, ++count) value_of(stream.append(record));
        if (const uint64_t end = stream.durable().value;
            end > stream.low_water().value + kRetainedBytes + 4 * kMiB)
            value_of(log.release(service, Lsn{end - kRetainedBytes}));
    }
    return static_cast<double>(count) / 1e3 / seconds_since(start);
}

// Returns a number from a file of /proc/self.
double own_figure(const std::string& file, const std::string& key) {
    std::ifstream lines("/proc/self/" + file);
    for (std::string line; std::getline(lines, line);)
        if (line.starts_with(key)) return std::stod(line.substr(key.size()));
    return 0;
}

}  // namespace

void tailing(const Place& place) {
    const auto path = place.create("tailed", {.pool_bytes = 128 * kMiB});
    Log log = value_of(Log::open(path, place.options));
    Stream stream = value_of(log.add_stream("s", Writers::one));
    const ServiceId service = value_of(log.add_service("s", "bench"));
    const auto alone = [&] { return force_for(400ms, log, stream, service); };
    alone();
    const auto with_reader = [&](const std::function<double()>& write, double& delay) {
        const bench::Child reader(
            [&](const bench::Channel& parent) { follow(path, place.options, parent); });
        reader.receive<double>();
        const double result = write();
        value_of(stream.append(std::array<std::byte, 1>{}));
        delay = reader.receive<double>();
        return result;
    };
    double delay = 0;
    compare(
        place, "forced appends beside a reader, against alone", "k/s",
        [&] { return with_reader(alone, delay); }, alone);
    with_reader(
        [&] {
            for (int i = 0; i < 500; ++i) {
                std::this_thread::sleep_for(1ms + 7us * i);
                SmallRecord record = {};
                const auto now = Clock::now();
                std::memcpy(record.data(), &now, sizeof now);
                value_of(stream.append(record));
            }
            return 0;
        },
        delay);
    report(place, "from the start of a force to that reader, p50", "us", delay);
}

void growing(const Place& place) {
    const bool is_disk = place.options.emulate == Emulate::no;
    const std::vector<std::byte> record(is_disk ? 16 << 10 : 256);
    const uint64_t total = is_disk ? 64 * kMiB : 512 * kMiB;
    const auto rate_from = [&](const CreateOptions& sizes) {
        Log log = value_of(Log::open(place.create("filled", sizes), place.options));
        Stream stream = value_of(log.add_stream("s", Writers::one));
        const auto start = Clock::now();
        uint64_t count = 0;
        for (; stream.appended().value < total && !bench::is_stopped(); ++count)
            value_of(stream.append(record));
        return static_cast<double>(count) / 1e3 / seconds_since(start);
    };
    compare(
        place, "forced appends while the pool grows, against a fixed pool", "k/s",
        [&] { return rate_from({.pool_bytes = total / 4, .max_pool_bytes = 2 * total}); },
        [&] { return rate_from({.pool_bytes = 2 * total}); });
}

void opening(const Place& place) {
    const std::vector<std::byte> record(4000);
    const auto filled = [&](const std::string& name, uint64_t bytes) {
        auto path = place.create(name, {.pool_bytes = bytes + bytes / 4});
        Log log = value_of(Log::open(path, place.options));
        Stream stream = value_of(log.add_stream("s", Writers::one));
        while (stream.appended().value < bytes && !bench::is_stopped())
            value_of(stream.append(record, {.durability = Durability::lazy}));
        return path;
    };
    const auto small = filled("small", 100 * kMiB);
    const auto large = filled("large", 1000 * kMiB);
    // The child does not close the log, so each open but the first is a restart after a kill.
    const auto restart = [&](const std::filesystem::path& path) -> bench::Sample {
        const auto [ms, read, resident] =
            bench::Child([&](const bench::Channel& parent) {
                const double before = own_figure("status", "VmRSS:");
                const auto start = Clock::now();
                const Log log = value_of(Log::open(path, place.options));
                parent.send(std::array{seconds_since(start) * 1e3,
                                       own_figure("io", "read_bytes:") / kMiB,
                                       (own_figure("status", "VmRSS:") - before) / 1024});
                ::_exit(0);
            }).receive<std::array<double, 3>>();
        return {ms, {{"read", read}, {"resident", resident}}};
    };
    const std::vector<bench::Case> cases = {
        {"restart with 100 MiB of log", [&] { return restart(small); }},
        {"restart with 1000 MiB of log", [&] { return restart(large); }}};
    const bench::Samples samples = place.run.interleave("restarts", cases, {7, true});
    for (const bench::Case& one : cases) {
        report(place, one.name + ": time", "ms", bench::median(samples.of(one.name)));
        for (const char* figure : {"read", "resident"})
            report(place, one.name + ": " + figure, "MiB",
                   bench::median(samples.of(one.name, figure)));
    }
}

// Both files are in the same folder, so on a disk the two syncs share a device.
void mirroring(const Place& place) {
    const auto forcing = [&](const std::string& name, bool has_mirror) {
        const auto path = place.create(name, {.pool_bytes = 128 * kMiB});
        if (has_mirror) value_of(set_mirror(path, place.folder / "mirror"));
        const auto log = std::make_shared<Log>(value_of(Log::open(path, place.options)));
        Stream stream = value_of(log->add_stream("s", Writers::one));
        const ServiceId service = value_of(log->add_service("s", "bench"));
        auto nanoseconds = [=]() mutable { return 1e6 / force_for(400ms, *log, stream, service); };
        nanoseconds();
        return std::function<double()>(nanoseconds);
    };
    compare(place, "a forced append of 256 B with a mirror, against without", "ns",
            forcing("mirrored", true), forcing("single", false));
}

}  // namespace cinnabar::service_bench
