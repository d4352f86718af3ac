#include "verify.hpp"

#include <algorithm>
#include <cstring>
#include <optional>
#include <thread>

namespace cinnabar::disk_faults {
namespace {

// Checks that one reader delivers each writer's records intact, in order and without omissions.
class RecordChecker {
  public:
    RecordChecker(const Plan& plan, Ledger& ledger, size_t stream, Lsn from)
        : plan_(plan), ledger_(ledger), stream_(stream), from_(from) {}

    void check(const Record& record) {
        RecordId id = {};
        if (record.payload.size() < sizeof id) reject(record, "is too short");
        std::memcpy(&id, record.payload.data(), sizeof id);
        if (id.writer >= plan_.stream_of_writer.size() ||
            plan_.stream_of_writer[id.writer] != stream_ ||
            id.number >= ledger_.writers[id.writer].attempted)
            reject(record, "was never appended");
        const RecordEntry& entry = ledger_.writers[id.writer].records[id.number];
        const Bytes body = body_of(id, entry.bytes);
        if (record.payload.size() != entry.bytes ||
            std::memcmp(record.payload.data() + sizeof id, body.data(), body.size()) != 0)
            reject(record, "has wrong bytes");
        if (const uint64_t lsn = entry.lsn; lsn != 0 && lsn != record.lsn.value)
            reject(record, "was appended at another LSN");
        if (id.number < next_[id.writer]) reject(record, "is repeated or out of order");
        for (uint32_t skipped = next_[id.writer]; skipped < id.number; ++skipped)
            if (ledger_.writers[id.writer].records[skipped].lsn >= std::max(from_.value, 1UL))
                reject(record, "follows a missing record");
        next_[id.writer] = id.number + 1;
    }

    // Call this at the end of a recovered stream. It forgets the records that were lost rightly,
    // because later records may get their LSNs.
    void check_end() {
        const uint64_t durable = ledger_.streams[stream_].durable;
        for (size_t writer = 0; writer < plan_.stream_of_writer.size(); ++writer) {
            if (plan_.stream_of_writer[writer] != stream_) continue;
            WriterLedger& own = ledger_.writers[writer];
            for (uint32_t number = next_[writer]; number < own.attempted; ++number) {
                const uint64_t lsn = own.records[number].lsn.exchange(0);
                if (lsn != 0 && lsn >= from_.value && lsn < durable)
                    fail_child("an acknowledged record is lost: " + place(Lsn{lsn}));
            }
        }
    }

  private:
    std::string place(Lsn lsn) const {
        return "LSN " + std::to_string(lsn.value) + " of " + stream_name(stream_);
    }

    [[noreturn]] void reject(const Record& record, const char* reason) const {
        fail_child(std::string("a delivered record ") + reason + ": " + place(record.lsn));
    }

    const Plan& plan_;
    Ledger& ledger_;
    size_t stream_;
    Lsn from_;
    std::array<uint32_t, kWritersMax> next_ = {};
};

// Reads one stream beside its writers, and starts again after an error.
class Follower {
  public:
    Follower(const Plan& plan, Ledger& ledger, Stream stream, size_t index)
        : plan_(plan), ledger_(ledger), stream_(std::move(stream)), index_(index) {}

    void read_some(Random& random) {
        // A reader in the writer's process pins its segment, so it must not lag for ever.
        if ((!reader_ || random.one_in(8)) && !start(random)) return;
        for (uint64_t count = random.scaled(1, 1000); count > 0; --count) {
            const auto record = reader_->next(std::chrono::microseconds(200));
            if (!ledger_.succeeded(record, "Reader::next", {Errc::below_low_water}))
                return reader_.reset();
            if (!*record) return;
            checker_->check(**record);
            if ((*record)->known_durable) ledger_.acknowledge(index_, (*record)->lsn);
        }
    }

  private:
    bool start(Random& random) {
        reader_.reset();
        const Lsn from = random.one_in(2) ? stream_.low_water() : stream_.durable();
        auto reader = stream_.read(from);
        if (!ledger_.succeeded(reader, "Stream::read", {Errc::below_low_water})) return false;
        reader_.emplace(std::move(*reader));
        checker_.emplace(plan_, ledger_, index_, from);
        return true;
    }

    const Plan& plan_;
    Ledger& ledger_;
    Stream stream_;
    size_t index_;
    std::optional<Reader> reader_;
    std::optional<RecordChecker> checker_;
};

void verify_stream(const Plan& plan, Ledger& ledger, Log& log, size_t index) {
    const Stream stream = must(log.stream(stream_name(index)), "Log::stream");
    StreamLedger& expected = ledger.streams.at(index);
    const Lsn low_water = stream.low_water();
    if (low_water.value < expected.released)
        fail_child("an acknowledged release is lost: " + stream.name());
    if (low_water.value > expected.release_attempted)
        fail_child("records are released that no call has released: " + stream.name());
    expected.released = low_water.value;

    RecordChecker checker(plan, ledger, index, low_water);
    Reader reader = must(stream.read(), "Stream::read");
    while (const auto record = must(reader.next(), "Reader::next")) checker.check(*record);
    checker.check_end();
    if (stream.durable().value < expected.durable)
        fail_child("a durable LSN is lost: " + stream.name());
    expected.durable = stream.durable().value;
}

void verify_tables(Ledger& ledger, Log& log) {
    const std::vector<ServiceInfo> services = log.services();
    const auto service = [&](const std::string& name) {
        return std::ranges::find(services, name, &ServiceInfo::name);
    };
    for (size_t row = 0; row < kRows; ++row) {
        const std::string name = row_name(row);
        const bool exists = log.stream(name) || service(name) != services.end();
        const Row found = exists ? Row::present : Row::absent;
        if (const Row expected = ledger.rows.at(row).exchange(found);
            expected != Row::unknown && expected != found)
            fail_child("an acknowledged table change is lost: " + name);
    }
    if (service(kIdleStream) == services.end()) fail_child("the idle stream's service is lost");
    const uint32_t incarnation = must(log.new_life(service(kIdleStream)->service), "new_life");
    if (incarnation <= ledger.incarnation.exchange(incarnation))
        fail_child("an incarnation number is given twice");
    if (log.pool_bytes() < ledger.pool_bytes) fail_child("an acknowledged growth is lost");
}

void append_once_for_each_writer(const Plan& plan, Ledger& ledger, Log& log) {
    std::vector<std::byte> payload;
    for (uint32_t writer = 0; writer < plan.stream_of_writer.size(); ++writer) {
        const size_t index = plan.stream_of_writer[writer];
        RecordEntry& entry = ledger.attempt(writer, 5000, payload);
        const auto lsn = must(log.stream(stream_name(index)), "Log::stream").append(payload);
        if (!lsn && lsn.error().code == Errc::full) continue;
        entry.lsn = must(lsn, "append").value;
        ledger.acknowledge(index, *lsn);
    }
}

}  // namespace

void follow_streams(const Plan& plan, Ledger& ledger, Log& log, const std::atomic<bool>& is_over) {
    Random random(plan.seed, kWritersMax);
    std::vector<Follower> followers;
    for (size_t index = 0; index < plan.streams.size(); ++index)
        if (auto stream = log.stream(stream_name(index)); ledger.succeeded(stream, "Log::stream"))
            followers.emplace_back(plan, ledger, std::move(*stream), index);
    const std::chrono::microseconds pause(random.scaled(500, 10'000));
    while (!is_over) {
        for (Follower& follower : followers) follower.read_some(random);
        std::this_thread::sleep_for(pause);
    }
}

void run_live_reader(const Plan& plan, Ledger& ledger) {
    OpenOptions options;
    options.read_only = true;
    Log log = must(Log::open(plan.pool, options), "the read-only open");
    ledger.is_reader_ready = true;
    follow_streams(plan, ledger, log, ledger.has_writer_ended);
}

void verify_and_append(const Plan& plan, Ledger& ledger) {
    Log log = must(Log::open(plan.pool), "Log::open");
    for (size_t index = 0; index < plan.streams.size(); ++index)
        verify_stream(plan, ledger, log, index);
    verify_tables(ledger, log);
    for (const Damage& damage : must(log.check(), "Log::check"))
        fail_child("check finds " + damage.verdict + " in the " +
                   (damage.in_mirror ? "mirror" : "pool") + " at offset " +
                   std::to_string(damage.range.offset_bytes) +
                   (damage.repairable ? ", which the other file has intact" : ""));
    append_once_for_each_writer(plan, ledger, log);
    must(log.close(), "Log::close");
}

}  // namespace cinnabar::disk_faults
