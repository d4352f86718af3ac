// The cases of the device benchmark.
#include <algorithm>
#include <deque>
#include <mutex>

#include "cinnabar/log.hpp"
#include "device/background.hpp"
#include "device/device_bench.hpp"
#include "device/latencies.hpp"
#include "device/pace.hpp"
#include "device/report.hpp"
#include "device/synced_file.hpp"
#include "harness/throughput.hpp"

namespace cinnabar::bench {

namespace {

constexpr unsigned kConcurrency = 32;
// A plain file must hold the largest record.
constexpr uint64_t kFileBytesMax = uint64_t{64} << 20, kFileBytesMin = uint64_t{1} << 20;
constexpr uint64_t kExtendingBytesMax = uint64_t{16} << 20;
// With a chosen load there are three cases, which get equal times.
constexpr double kLoadedCases = 3;

// A log with the default options, which releases its records as it goes.
class ReleasingLog {
  public:
    static uint64_t pool_bytes(const DeviceBenchOptions& options) {
        return (uint64_t{24} << 20) +
               4 * std::max<uint64_t>(options.writers.value_or(1), kConcurrency) *
                   options.record_bytes;
    }

    ReleasingLog(const std::string& path, const DeviceBenchOptions& options)
        : log_(value_of(
              Log::create(path, {pool_bytes(options)}).and_then([&] { return Log::open(path); }))),
          stream_(value_of(log_.add_stream("bench", Writers::many))),
          service_(value_of(log_.add_service("bench", "bench"))) {}

    const MediumInfo& medium() const { return log_.medium(); }

    // Any thread may call it.
    void force(Bytes record) {
        make_room();
        value_of(stream_.append(record));
    }

    // Returns the records a second. A record's time ends when this thread has seen it durable.
    double keep_in_flight(Bytes record, uint64_t length_ns, Latencies& times) {
        std::deque<std::pair<uint64_t, Lsn>> in_flight;
        const auto finish_oldest = [&] {
            value_of(stream_.wait_durable(in_flight.front().second));
            const uint64_t began_ns = in_flight.front().first;
            times.add(began_ns, began_ns, Clock::monotonic_ns());
            in_flight.pop_front();
        };
        const double began = now_us();
        double count = 0;
        for (; count < kConcurrency || now_us() - began < static_cast<double>(length_ns) / 1e3;
             ++count) {
            if (in_flight.size() == kConcurrency) finish_oldest();
            Lsn& lsn = in_flight.emplace_back(Clock::monotonic_ns(), Lsn()).second;
            make_room();
            lsn = value_of(stream_.append(record, {.durability = Durability::lazy}));
            value_of(stream_.request_force(lsn));
        }
        while (!in_flight.empty()) finish_oldest();
        return count * 1e6 / (now_us() - began);
    }

  private:
    void make_room() {
        constexpr uint64_t kRetainedBytes = uint64_t{4} << 20;
        const auto is_due = [this] {
            return stream_.durable().value >= stream_.low_water().value + kRetainedBytes;
        };
        if (!is_due()) return;
        const std::lock_guard lock(releasing_);
        if (is_due()) value_of(log_.release(service_, stream_.durable()));
    }

    Log log_;
    Stream stream_;
    const ServiceId service_;
    std::mutex releasing_;
};

// The area is the most that a plain file may take. A third of the free space stays free.
MediumPlace place_in(const DeviceBenchOptions& options) {
    const Room room = value_of(room_at(options.folder));
    const uint64_t pool_bytes = ReleasingLog::pool_bytes(options);
    const uint64_t files = options.background_bytes_per_s ? 3 : 2;
    if (const uint64_t needed = pool_bytes + files * kFileBytesMin; room.usable_bytes < needed)
        throw_error(Errc::disk_full, "'" + options.folder + "' has " +
                                         std::to_string(room.free_bytes >> 20) +
                                         " MiB free, and the benchmark needs " +
                                         std::to_string((needed * 3 / 2 >> 20) + 1) + " MiB");
    return {options.folder, file_system_of(options.folder), room.free_bytes,
            std::min((room.usable_bytes - pool_bytes) / files, kFileBytesMax), ""};
}

// A round takes half a second. At a low rate it takes longer, so that a turn has ten forces.
uint32_t round_count(const DeviceBenchOptions& options) {
    const double usual = std::max(2 * options.seconds, 5.0);
    if (!options.forces_per_s) return static_cast<uint32_t>(usual);
    const double of_case =
        options.seconds * static_cast<double>(*options.forces_per_s) / kLoadedCases;
    if (of_case < 1)
        throw_error(Errc::invalid_argument,
                    formatted("at this --rate, %g s are too short for a force in each of the three "
                              "cases; raise --seconds",
                              options.seconds));
    return static_cast<uint32_t>(std::clamp(of_case / 10, 1.0, usual));
}

class DeviceCases {
  public:
    DeviceCases(const DeviceBenchOptions& options, uint32_t rounds)
        : options_(options), round_ns_(options.seconds * 1e9 / rounds) {}

    // `share` is the case's part of each round.
    void add(const std::string& name, double share, unsigned writers,
             const std::function<void()>& force) {
        add_turn(name, share, writers, [=, this](uint64_t length_ns, Latencies& times) {
            if (options_.forces_per_s) return paced_turn(length_ns, times, writers, force);
            return measure_throughput(writers, length_ns, [&](unsigned) {
                const uint64_t began_ns = Clock::monotonic_ns();
                force();
                times.add(began_ns, began_ns, Clock::monotonic_ns());
            });
        });
    }
    // `turn` returns the records a second.
    void add_turn(const std::string& name, double share, unsigned writers,
                  const std::function<double(uint64_t length_ns, Latencies&)>& turn) {
        Latencies& times = times_.emplace_back(start_ns_, options_.seconds);
        rows_.push_back(
            {{"case", name},
             {"record_bytes", options_.record_bytes},
             {"writers", writers},
             {"paced_per_s", options_.forces_per_s ? Json(*options_.forces_per_s) : Json()}});
        cases_.push_back(
            {name, [turn, &times, length_ns = static_cast<uint64_t>(share * round_ns_)] {
                 const double rate = turn(length_ns, times);
                 times.end_turn();
                 return rate;
             }});
    }

    Json measure(Run& run, const Rounds& rounds) {
        const Samples rates = run.interleave("forces", cases_, rounds);
        for (size_t i = 0; i < cases_.size(); ++i) {
            rows_[i].update(times_[i].to_json());
            rows_[i]["records_per_s"] = quartiles(rates.of(cases_[i].name));
            rows_[i]["rate_to_fdatasync"] = rates.ratio(cases_[i].name, "fdatasync");
        }
        return rows_;
    }

  private:
    double paced_turn(uint64_t length_ns, Latencies& times, unsigned writers,
                      const std::function<void()>& force) const {
        Schedule schedule(*options_.forces_per_s, length_ns, [&](uint64_t due_ns, uint64_t now_ns) {
            times.add_given_up(due_ns, now_ns);
        });
        return run_paced(writers, schedule, [&](uint64_t due_ns) {
            const uint64_t began_ns = Clock::monotonic_ns();
            force();
            times.add(due_ns, began_ns, Clock::monotonic_ns());
        });
    }

    const DeviceBenchOptions& options_;
    const double round_ns_;
    const uint64_t start_ns_ = Clock::monotonic_ns();
    std::deque<Latencies> times_;
    std::vector<Case> cases_;
    Json rows_;
};

// Returns the keys results and load.
Json measure_cases(Run& run, const DeviceBenchOptions& options, const Scratch& scratch,
                   ReleasingLog& log) {
    const uint32_t rounds = round_count(options);
    const uint64_t area_bytes = scratch.place().area_bytes;
    SyncedFile file(scratch / "file", area_bytes, SyncedFile::Growth::preallocated);
    SyncedFile extending(scratch / "extending", std::min(area_bytes, kExtendingBytesMax),
                         SyncedFile::Growth::extending);
    std::vector<std::byte> record(options.record_bytes);
    value_of(os::fill_randomly(record));  // A file system may compress.
    std::optional<Background> background;
    if (options.background_bytes_per_s)
        background.emplace(scratch / "background", area_bytes, *options.background_bytes_per_s);

    // By default the two cases of the verdict get most of the time, since percentiles need samples.
    const bool is_loaded = options.writers || options.forces_per_s;
    const double major = is_loaded ? 1 / kLoadedCases : 0.35, minor = is_loaded ? major : 0.1;
    const auto writers = static_cast<unsigned>(options.writers.value_or(1));
    DeviceCases cases(options, rounds);
    cases.add("cinnabar", major, writers, [&] { log.force(record); });
    cases.add("fdatasync", major, writers, [&] { file.force(record); });
    if (!is_loaded) {
        cases.add("cinnabar, 32 writers", minor, kConcurrency, [&] { log.force(record); });
        cases.add_turn("cinnabar, 32 in flight", minor, 1,
                       [&](uint64_t length_ns, Latencies& times) {
                           return log.keep_in_flight(record, length_ns, times);
                       });
    }
    cases.add("fsync", minor, writers, [&] { extending.force(record); });

    const double end_s = run.seconds() + options.seconds;
    bool is_first = true;
    const auto goes_on = [&] {
        return std::exchange(is_first, false) ||
               (run.seconds() < end_s && !(background && background->has_failed()));
    };
    Json measured = {{"results", cases.measure(run, {rounds, false, goes_on})},
                     {"load", {{"background", "none"}, {"background_bytes_per_s", nullptr}}}};
    if (background)
        measured["load"] = {
            {"background", options.background_bytes_per_s == kBackgroundUnlimited
                               ? "max"
                               : cinnabar::size_text(*options.background_bytes_per_s) + "/s"},
            {"background_bytes_per_s", background->end()}};
    return measured;
}

}  // namespace

Report measure_device(Run& run, const DeviceBenchOptions& options) {
    const Scratch scratch(place_in(options));
    ReleasingLog log(scratch / "pool", options);
    run.environment().note_medium(scratch, log.medium());
    run.environment().has_own_warnings = true;
    Storage storage = storage_of(scratch.path());
    if (run.environment().floor.may_be_volatile)
        storage.not_durable.emplace_back("the kernel does not report this memory as persistent");
    return device_report(run, options, measure_cases(run, options, scratch, log), storage,
                         log.medium());
}

}  // namespace cinnabar::bench
