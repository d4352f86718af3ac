// The cases of the device benchmark, and its verdict.
#include <sys/utsname.h>

#include <algorithm>
#include <deque>
#include <mutex>

#include "cinnabar/log.hpp"
#include "device/device_bench.hpp"
#include "harness/histogram.hpp"
#include "harness/page.hpp"
#include "harness/storage.hpp"
#include "harness/throughput.hpp"
#include "os/file.hpp"

namespace cinnabar::bench {

namespace {

constexpr unsigned kConcurrency = 32;
constexpr double kEtcdP99Ns = 10e6;
constexpr uint64_t kFileBytesMax = uint64_t{64} << 20, kFileBytesMin = uint64_t{2} << 20;

constexpr char kDeviceScript[] =
#include "device_page.inc"
    ;

// The times of a case's forces: their distribution, and their course in 200 intervals. Any thread
// may add one.
class Latencies {
  public:
    explicit Latencies(double seconds) : interval_ns_(static_cast<uint64_t>(seconds * 1e9 / 200)) {}

    template <class Force>
    void time(const Force& force) {
        const uint64_t began = Clock::monotonic_ns();
        force();
        add_since(began);
    }
    void add_since(uint64_t began) {
        const uint64_t ns = Clock::monotonic_ns() - began;
        const std::lock_guard lock(mutex_);
        all_.add(ns);
        max_ns_ = std::max(max_ns_, ns);
        Interval& interval = intervals_[(began - start_ns_) / interval_ns_];
        interval = {interval.forces + 1, interval.sum_ns + ns, std::max(interval.max_ns, ns)};
    }

    Json to_json() const {
        const auto at = [&](double fraction) {
            return std::min(all_.percentile(fraction), max_ns_);
        };
        Json course;
        for (const auto& [number, interval] : intervals_)
            course.push_back({{"s", static_cast<double>(number * interval_ns_) / 1e9},
                              {"mean_ns", interval.sum_ns / interval.forces},
                              {"max_ns", interval.max_ns}});
        return {{"forces_timed", all_.samples()}, {"force_ns_p50", at(0.5)},
                {"force_ns_p99", at(0.99)},       {"force_ns_p999", at(0.999)},
                {"force_ns_max", max_ns_},        {"over_time", course}};
    }

  private:
    struct Interval {
        uint64_t forces = 0, sum_ns = 0, max_ns = 0;
    };

    const uint64_t start_ns_ = Clock::monotonic_ns(), interval_ns_;
    std::mutex mutex_;
    Histogram all_;
    uint64_t max_ns_ = 0;
    std::map<uint64_t, Interval> intervals_;
};

class SyncedFile {
  public:
    SyncedFile(std::string path, uint64_t bytes)
        : path_(std::move(path)),
          file_(os::Descriptor::open(path_, O_WRONLY | O_CREAT)),
          bytes_(bytes) {
        or_throw(file_.valid(), "create", path_);
    }

    // A full file is replaced by new blocks, since overwriting would be cheaper than appending.
    void make_room(Bytes record) {
        if (record.size() <= left_) return;
        or_throw(::ftruncate(file_.get(), 0) == 0 && ::lseek(file_.get(), 0, SEEK_SET) == 0 &&
                     (TEMP_FAILURE_RETRY(
                          ::fallocate(file_.get(), 0, 0, static_cast<off_t>(bytes_))) == 0 ||
                      errno == EOPNOTSUPP) &&
                     ::fsync(file_.get()) == 0,
                 "allocate", path_);
        left_ = bytes_;
    }

    void force(Bytes record) {
        left_ -= record.size();
        while (!record.empty()) {
            const ssize_t written =
                TEMP_FAILURE_RETRY(::write(file_.get(), record.data(), record.size()));
            or_throw(written > 0, "write", path_);
            record = record.subspan(static_cast<size_t>(written));
        }
        or_throw(::fdatasync(file_.get()) == 0, "sync", path_);
    }

  private:
    const std::string path_;
    const os::Descriptor file_;
    const uint64_t bytes_;
    uint64_t left_ = 0;
};

// A log with the default options, which releases its records as it goes.
class ReleasingLog {
  public:
    static uint64_t pool_bytes(uint64_t record_bytes) {
        return (uint64_t{24} << 20) + 4 * kConcurrency * record_bytes;
    }

    ReleasingLog(const std::string& path, uint64_t record_bytes)
        : log_(value_of(Log::create(path, {pool_bytes(record_bytes)}).and_then([&] {
              return Log::open(path);
          }))),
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
            times.add_since(in_flight.front().first);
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

// The area is the size of the plain file. A third of the free space stays free.
MediumPlace place_in(const DeviceBenchOptions& options) {
    const Room room = value_of(room_at(options.folder));
    const uint64_t pool_bytes = ReleasingLog::pool_bytes(options.record_bytes);
    if (room.usable_bytes < pool_bytes + kFileBytesMin)
        throw_error(Errc::disk_full,
                    "'" + options.folder + "' has " + std::to_string(room.free_bytes >> 20) +
                        " MiB free, and the benchmark needs " +
                        std::to_string(((pool_bytes + kFileBytesMin) * 3 / 2 >> 20) + 1) + " MiB");
    return {options.folder, file_system_of(options.folder), room.free_bytes,
            std::min(room.usable_bytes - pool_bytes, kFileBytesMax), ""};
}

// The single writers get most of the time, because percentiles need samples. Making room counts
// towards a force, so that no stall goes unseen.
Json measure_rows(Run& run, const DeviceBenchOptions& options, ReleasingLog& log,
                  SyncedFile& file) {
    std::vector<std::byte> record(options.record_bytes);
    value_of(os::fill_randomly(record));  // A file system may compress.
    file.make_room(record);
    const auto rounds = static_cast<uint32_t>(std::max(2 * options.seconds, 5.0));
    const auto tenth_ns = static_cast<uint64_t>(options.seconds * 1e8 / rounds);
    Latencies of_log(options.seconds), of_file(options.seconds), of_writers(options.seconds),
        of_requests(options.seconds);
    const auto to_log = [&](unsigned) { of_log.time([&] { log.force(record); }); };
    const auto to_file = [&](unsigned) {
        of_file.time([&] {
            file.make_room(record);
            file.force(record);
        });
    };
    const auto with_others = [&](unsigned) { of_writers.time([&] { log.force(record); }); };
    const std::vector<Case> cases = {
        {"cinnabar", [&] { return measure_throughput(1, 4 * tenth_ns, to_log); }},
        {"fdatasync", [&] { return measure_throughput(1, 4 * tenth_ns, to_file); }},
        {"cinnabar, 32 writers",
         [&] { return measure_throughput(kConcurrency, tenth_ns, with_others); }},
        {"cinnabar, 32 in flight",
         [&] { return log.keep_in_flight(record, tenth_ns, of_requests); }}};
    const double end_s = run.seconds() + options.seconds;
    const Samples rates =
        run.interleave("forces", cases, {rounds, false, [&] { return run.seconds() < end_s; }});
    Json rows;
    for (const Case& one : cases)
        rows.push_back({{"case", one.name},
                        {"record_bytes", options.record_bytes},
                        {"records_per_s", quartiles(rates.of(one.name))},
                        {"rate_to_fdatasync", rates.ratio(one.name, "fdatasync")}});
    rows[0].update(of_log.to_json());
    rows[1].update(of_file.to_json());
    rows[2].update(of_writers.to_json());
    rows[3].update(of_requests.to_json());
    return rows;
}

std::vector<std::string> storage_lines(const Storage& storage, const MediumInfo& medium) {
    const auto or_unknown = [](const std::string& text) {
        return text.empty() ? "not known" : text;
    };
    return {
        "device: " + or_unknown(storage.device) +
            (storage.model.empty() ? "" : " (" + storage.model + ")"),
        "file system: " + storage.file_system + ", mounted at " + or_unknown(storage.mount_point),
        std::string("persistence domain: ") + std::string(name_of(medium.domain)) +
            (medium.lacks_dax_option
                 ? "; mount it with the option dax to use it as persistent memory"
                 : ""),
        "write cache: " + or_unknown(storage.write_cache) +
            (storage.write_cache == "write through"
                 ? ", so the kernel trusts the device and sends no flush"
                 : "")};
}

std::vector<std::string> verdict_on(const Json& rows, const Storage& storage) {
    const double ours = rows[0]["force_ns_p99"], plain = rows[1]["force_ns_p99"];
    std::vector<std::string> sentences = {
        formatted("p99 is %s ms with fdatasync, which is %s the 10 ms that etcd asks for. With "
                  "cinnabar it is %s ms.",
                  formatted(plain < 1e8 ? "%.3g" : "%.0f", plain / 1e6).c_str(),
                  plain <= kEtcdP99Ns ? "within" : "ABOVE",
                  formatted(ours < 1e8 ? "%.3g" : "%.0f", ours / 1e6).c_str())};
    const uint64_t forces =
        std::min(rows[0]["forces_timed"].get<uint64_t>(), rows[1]["forces_timed"].get<uint64_t>());
    if (forces < 1000)
        sentences.push_back("With only " + counted(forces, "force") + ", " +
                            (forces < 100 ? "p99" : "p99.9") +
                            " is just the slowest one. Use --seconds for a longer run.");
    std::ranges::copy(warnings_on(storage), std::back_inserter(sentences));
    return sentences;
}

std::string failure_of(const Json& rows, const Storage& storage,
                       std::optional<std::chrono::nanoseconds> limit) {
    if (!limit) return "";
    if (!storage.not_durable.empty())
        return "--p99-max is not met, because " + storage.not_durable[0];
    for (const Json& row : {rows[0], rows[1]})
        if (row.value("force_ns_p99", int64_t{0}) > limit->count())
            return "p99 with " + as_value(row["case"]) + " is " + as_duration(row["force_ns_p99"]) +
                   ", which is above --p99-max";
    return "";
}

}  // namespace

Report measure_device(Run& run, const DeviceBenchOptions& options) {
    const Scratch scratch(place_in(options));
    ReleasingLog log(scratch / "pool", options.record_bytes);
    SyncedFile file(scratch / "file", scratch.place().area_bytes);
    run.environment().note_medium(scratch, log.medium());
    run.environment().has_own_warnings = true;
    Storage storage = storage_of(scratch.path());
    if (log.medium().may_be_volatile)
        storage.not_durable.emplace_back("the kernel does not report this memory as persistent");
    const Json rows = measure_rows(run, options, log, file);
    const auto or_null = [](const std::string& text) { return text.empty() ? Json() : Json(text); };
    utsname machine = {};
    ::uname(&machine);
    const Json json = {
        {"host", std::string(machine.nodename)},
        {"storage",
         {{"device", or_null(storage.device)},
          {"model", or_null(storage.model)},
          {"file_system", storage.file_system},
          {"mount_point", or_null(storage.mount_point)},
          {"mount_options", or_null(storage.mount_options)},
          {"domain", name_of(log.medium().domain)},
          {"write_cache", or_null(storage.write_cache)},
          {"hidden", storage.is_hidden},
          {"not_durable", storage.not_durable}}},
        {"results", rows},
        {"meets_etcd", storage.not_durable.empty() && rows[1]["force_ns_p99"] <= kEtcdP99Ns},
        {"labels", storage_lines(storage, log.medium())},
        {"findings", verdict_on(rows, storage)}};
    std::string text;
    for (const Json& line : json["labels"]) text += wrapped(line);
    const std::string heading = "records of " + cinnabar::size_text(options.record_bytes);
    text += "\n" + table(rows, {{heading.c_str(), "case"},
                                {"per second", "records_per_s"},
                                {"p50", "force_ns_p50", as_duration},
                                {"p99", "force_ns_p99", as_duration},
                                {"p99.9", "force_ns_p999", as_duration},
                                {"maximum", "force_ns_max", as_duration}});
    text += "\n" + wrapped("Against fdatasync, the rate of 32 writers is " +
                           as_spread(rows[2]["rate_to_fdatasync"]) + ", and that of 32 in flight " +
                           as_spread(rows[3]["rate_to_fdatasync"]) + ".");
    for (const Json& sentence : json["findings"]) text += wrapped(sentence);
    return run.report(json, text, failure_of(rows, storage, options.p99_max));
}

std::string device_page(const Json& report) {
    Json data = report;
    const Json &environment = report["environment"], &noise = report["noise"];
    data["labels"].insert(
        data["labels"].begin(),
        {"machine: " + as_value(report["host"]) + ", " + as_value(environment["cpu"]) + ", " +
             counted(environment["cores"].get<uint64_t>(), "core") + ", " +
             as_value(environment["kernel"]),
         "measured at " + as_value(environment["began"]) + " with cinnabar " +
             as_value(environment["version"])});
    Quartiles spread;
    spread.q1 = noise["q1"];
    spread.q3 = noise["q3"];
    data.update({{"title", "Forces in " + as_value(environment["medium"]["directory"])},
                 {"caveats", noise_warning(spread, "the rounds'").value_or("")}});
    return html_page(data, kDeviceScript);
}

}  // namespace cinnabar::bench
