#include "workload.hpp"

#include <unistd.h>

#include <algorithm>
#include <deque>
#include <thread>

#include "cinnabar/mirror.hpp"
#include "verify.hpp"

namespace cinnabar::disk_faults {
namespace {

void pause_up_to(Random& random, uint64_t microseconds) {
    std::this_thread::sleep_for(std::chrono::microseconds(random.between(0, microseconds)));
}

ServiceId service_named(const Log& log, const std::string& name) {
    for (const ServiceInfo& service : log.services())
        if (service.name == name) return service.service;
    return {};
}

// One thread that appends. Each has its own subset of the steps, its own pace and its own sizes.
// With one mix for all, frequent forces would never let a backlog of lazy records form.
class Appender {
  public:
    Appender(const Plan& plan, Ledger& ledger, Stream stream, uint32_t writer)
        : ledger_(ledger),
          stream_(std::move(stream)),
          writer_(writer),
          index_(plan.stream_of_writer.at(writer)),
          random_(plan.seed, writer),
          ordinary_bytes_max_(random_.one_in(2) ? 400 : 64 * kKiB) {}

    void run() {
        constexpr std::array kSteps = {&Appender::append_forced, &Appender::append_lazy,
                                       &Appender::append_burst,  &Appender::append_batch,
                                       &Appender::append_large,  &Appender::append_in_pieces,
                                       &Appender::force,         &Appender::request_force};
        std::vector<void (Appender::*)()> steps;
        for (uint64_t count = random_.scaled(1, 6); count > 0; --count)
            steps.push_back(kSteps.at(random_.between(0, kSteps.size() - 1)));
        // The first writer keeps every round busy. The others may be almost idle.
        if (writer_ == 0) steps.push_back(&Appender::append_burst);
        const uint64_t pause = random_.scaled(10, writer_ == 0 ? 500 : 50'000);
        append_forced();
        while (can_go_on()) {
            (this->*steps[random_.between(0, steps.size() - 1)])();
            pause_up_to(random_, pause);
        }
        if (random_.one_in(2)) force();
    }

  private:
    static constexpr uint32_t kBatchRecordsMax = 100;

    // The ledger keeps room for a batch, and for the records that follow the repair.
    bool can_go_on() const {
        return !ledger_.must_stop &&
               ledger_.writers[writer_].attempted < kRecordsMax - 2 * kBatchRecordsMax;
    }

    Durability any_durability() {
        return random_.one_in(2) ? Durability::forced : Durability::lazy;
    }
    uint64_t ordinary_bytes() { return random_.scaled(kRecordBytesMin, ordinary_bytes_max_); }
    uint64_t large_bytes() {
        return random_.between(stream_.record_bytes_max() + 1, kRecordBytesMax);
    }

    void append_forced() { append(ordinary_bytes(), Durability::forced); }
    void append_lazy() { append(ordinary_bytes(), Durability::lazy); }
    void append_large() { append(large_bytes(), any_durability()); }

    void append_burst() {
        const uint64_t bytes = random_.between(kRecordBytesMin, ordinary_bytes_max_);
        uint64_t count = 1 + random_.between(0, 3 * kMiB) / (bytes + 64);
        while (count-- > 0 && can_go_on() && append(bytes, Durability::lazy)) continue;
    }

    bool append(uint64_t bytes, Durability durability) {
        RecordEntry& entry = ledger_.attempt(writer_, bytes, payload_);
        return enter(entry, stream_.append(payload_, {.durability = durability}), durability);
    }

    void append_batch() {
        const size_t count = random_.scaled(1, kBatchRecordsMax);
        std::vector<std::vector<std::byte>> payloads(count);
        std::vector<RecordEntry*> entries;
        entries.reserve(count);
        for (auto& payload : payloads)
            entries.push_back(&ledger_.attempt(writer_, ordinary_bytes(), payload));
        const std::vector<Bytes> records(payloads.begin(), payloads.end());
        const BatchOptions options = {.durability = any_durability(), .atomic = random_.one_in(2)};
        std::vector<Lsn> lsns(count);
        const auto last = stream_.append_batch(records, options, lsns);
        for (size_t index = 0; last && index < count; ++index)
            entries[index]->lsn = lsns[index].value;
        enter(*entries.back(), last, options.durability);
    }

    void append_in_pieces() {
        const Durability durability = any_durability();
        RecordEntry& entry = ledger_.attempt(writer_, large_bytes(), payload_);
        enter(entry, write_payload_in_pieces(durability), durability);
    }

    Result<Lsn> write_payload_in_pieces(Durability durability) {
        auto record = stream_.begin_record({.durability = durability});
        if (!record) return fail(record.error());
        for (Bytes rest = payload_; !rest.empty();) {
            const size_t bytes = std::min(rest.size(), random_.scaled(kKiB, kMiB));
            if (const auto written = record->write(rest.first(bytes)); !written)
                return fail(written.error());
            rest = rest.subspan(bytes);
        }
        return record->finish();
    }

    bool enter(RecordEntry& entry, const Result<Lsn>& lsn, Durability durability) {
        if (!ledger_.succeeded(lsn, "an append", {Errc::full})) {
            force();  // Only durable records can be released.
            pause_up_to(random_, 2000);
            return false;
        }
        entry.lsn = lsn->value;
        last_ = *lsn;
        if (durability == Durability::forced) ledger_.acknowledge(index_, *lsn);
        return true;
    }

    void force() {
        if (last_ && ledger_.succeeded(stream_.force(*last_), "force"))
            ledger_.acknowledge(index_, *last_);
    }

    void request_force() {
        if (!last_ || !ledger_.succeeded(stream_.request_force(*last_), "request_force")) return;
        if (random_.one_in(2) && ledger_.succeeded(stream_.wait_durable(*last_), "wait_durable"))
            ledger_.acknowledge(index_, *last_);
    }

    Ledger& ledger_;
    Stream stream_;
    uint32_t writer_;
    size_t index_;
    Random random_;
    uint64_t ordinary_bytes_max_;
    std::vector<std::byte> payload_;
    std::optional<Lsn> last_;
};

// Releases lag behind the durable frontier, so that records remain to be verified.
void keep_releasing(const Plan& plan, Ledger& ledger, Log& log,
                    const std::vector<Stream>& streams) {
    Random random(plan.seed, kWritersMax + 1);
    std::vector<std::deque<Lsn>> frontiers(streams.size());
    const uint64_t needless_one_in = random.scaled(4, 200);
    while (!ledger.must_stop) {
        pause_up_to(random, 2000);
        const size_t index = random.between(0, streams.size() - 1);
        StreamLedger& entry = ledger.streams.at(index);
        std::deque<Lsn>& seen = frontiers[index];
        seen.push_back(streams[index].durable());
        raise_to(entry.durable, seen.back().value);
        const bool is_needed = log.segments_free() <= log.segments_total() / 3;
        if (!is_needed && !random.one_in(needless_one_in)) continue;
        for (uint64_t count = random.between(0, seen.size() - 1); count > 0; --count)
            seen.pop_front();
        entry.release_attempted = seen.front().value;
        const ServiceId service = service_named(log, stream_name(index));
        if (ledger.succeeded(log.release(service, seen.front()), "release"))
            entry.released = seen.front().value;
    }
}

void keep_growing(const Plan& plan, Ledger& ledger, Log& log) {
    Random random(plan.seed, kWritersMax + 2);
    const uint64_t pause = random.scaled(10'000, 60'000);
    for (pause_up_to(random, pause); !ledger.must_stop; pause_up_to(random, pause)) {
        const uint64_t pages = random.between(1, (kMiB + 2 * log.segment_bytes()) / (4 * kKiB));
        const uint64_t bytes = log.pool_bytes() + pages * 4 * kKiB;
        // Automatic growth may pass this size first, which makes it invalid.
        if (bytes <= plan.grown_bytes_max &&
            ledger.succeeded(log.grow(bytes), "grow", {Errc::invalid_argument}))
            ledger.pool_bytes = bytes;
    }
}

Result<void> change_row(Log& log, size_t row, Row wanted) {
    const std::string name = row_name(row);
    const auto ignore = [](const auto&) {};
    if (row % 2 == 0)
        return wanted == Row::present ? log.add_stream(name, Writers::many).map(ignore)
                                      : log.remove_stream(name);
    return wanted == Row::present ? log.add_service(kIdleStream, name).map(ignore)
                                  : log.remove_service(service_named(log, name));
}

void keep_changing_tables(const Plan& plan, Ledger& ledger, Log& log) {
    Random random(plan.seed, kWritersMax + 3);
    const uint64_t pause = random.scaled(2000, 100'000);
    for (pause_up_to(random, pause); !ledger.must_stop; pause_up_to(random, pause)) {
        const size_t row = random.between(0, kRows - 1);
        if (random.one_in(4) || ledger.rows.at(row) == Row::unknown) {
            const auto incarnation = log.new_life(service_named(log, kIdleStream));
            if (ledger.succeeded(incarnation, "new_life")) ledger.incarnation = *incarnation;
            continue;
        }
        const Row before = ledger.rows.at(row).exchange(Row::unknown);
        const Row wanted = before == Row::absent ? Row::present : Row::absent;
        if (ledger.succeeded(change_row(log, row, wanted), "a table change", {Errc::full}))
            ledger.rows.at(row) = wanted;
    }
}

}  // namespace

void create_pool(const Plan& plan) {
    must(Log::create(plan.pool, plan.create), "Log::create");
    if (!plan.mirror.empty()) must(set_mirror(plan.pool, plan.mirror), "set_mirror");
    Log log = must(Log::open(plan.pool), "the first open");
    const auto add = [&](const std::string& name, Writers writers) {
        must(log.add_stream(name, writers), "add_stream");
        must(log.add_service(name, name), "add_service");
    };
    for (size_t index = 0; index < plan.streams.size(); ++index)
        add(stream_name(index), plan.streams[index]);
    add(kIdleStream, Writers::many);
    must(log.close(), "the first close");
}

void run_workload(const Plan& plan, Ledger& ledger) {
    Log log = must(Log::open(plan.pool, plan.open), "Log::open");
    std::vector<Stream> streams;
    streams.reserve(plan.streams.size());
    for (size_t index = 0; index < plan.streams.size(); ++index)
        streams.push_back(must(log.stream(stream_name(index)), "Log::stream"));
    ledger.is_pool_ready = true;
    while (!ledger.is_reader_ready && !ledger.must_stop)
        std::this_thread::sleep_for(std::chrono::microseconds(200));

    std::vector<std::thread> threads;
    threads.reserve(plan.stream_of_writer.size() + 3);
    for (uint32_t writer = 0; writer < plan.stream_of_writer.size(); ++writer)
        threads.emplace_back([&, writer] {
            Appender(plan, ledger, streams[plan.stream_of_writer[writer]], writer).run();
        });
    threads.emplace_back([&] { keep_releasing(plan, ledger, log, streams); });
    threads.emplace_back([&] { keep_growing(plan, ledger, log); });
    threads.emplace_back([&] { keep_changing_tables(plan, ledger, log); });
    follow_streams(plan, ledger, log, ledger.must_stop);
    for (std::thread& thread : threads) thread.join();

    for (size_t index = 0; index < streams.size(); ++index)
        raise_to(ledger.streams.at(index).durable, streams[index].durable().value);
    if (!plan.closes) ::_exit(0);
    ledger.succeeded(log.close(), "close");
}

void change_metadata(const Plan& plan) {
    Log log = must(Log::open(plan.pool), "Log::open");
    for (size_t row = 0; row < kRows; ++row) must(change_row(log, row, Row::present), "a new row");
    must(log.new_life(service_named(log, kIdleStream)), "new_life");
    must(log.grow(log.pool_bytes() + 2 * log.segment_bytes()), "grow");
    must(log.close(), "close");
}

}  // namespace cinnabar::disk_faults
