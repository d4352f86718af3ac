// Workloads that use the log alone.
#include <deque>
#include <optional>
#include <set>

#include "cinnabar/backup.hpp"
#include "cinnabar/mirror.hpp"
#include "workload.hpp"

namespace cinnabar::faults {
namespace {

constexpr char kMirror[] = "mirror";
constexpr char kArchive[] = "archive";
constexpr char kStream[] = "records";

struct Features {
    bool grows = false;      // The writer grows the pool in small steps.
    bool fills = false;      // The writer fills the pool quickly, so that it grows on its own.
    bool releases = false;   // The pool is small, and its segments are reused.
    bool archives = false;   // Released records must be in the archive.
    bool backs_up = false;   // The archive also gets restore points.
    bool mirrors = false;    // Either file alone must have every acknowledged record.
    bool in_flight = false;  // The writer does not wait for its forces.
};

// Each step appends one record. Most of them are lazy.
class Appending final : public Workload {
  public:
    Appending(Progress& progress, Features features) : Workload(progress), features_(features) {}

    void create() override {
        if (features_.fills)
            must(Log::create(kPool, {kPoolBytes, kSegmentBytes, 8 * kPoolBytes}));
        else
            create_grown_pool(features_.releases || features_.grows ? 8 : 96);
        log_ = must(Log::open(kPool));
        if (features_.fills) must(log_->add_stream("ballast", Writers::many));
        must(log_->add_stream(kStream, Writers::many));
        must(log_->add_service(kStream, "consumer"));
        if (features_.archives) must(log_->set_archive(kArchive));
        close();
        if (features_.mirrors) must(set_mirror(kPool, kMirror));
    }

    void use_copies(uint64_t random) override {
        if (progress().backed_up > 0) check_backup();
        if (!features_.mirrors) return;
        const bool loses_pool = random % 2 == 0;
        std::filesystem::remove(loses_pool ? kPool : kMirror);
        must(repair_pool(loses_pool ? kMirror : kPool));
    }

    uint64_t open() override {
        log_ = must(Log::open(kPool));
        stream_ = must(log_->stream(kStream));
        expect_sound(*log_);
        return verify_records(*stream_, unreleased_);
    }

    void step(uint64_t number) override {
        if (features_.fills)
            must(must(log_->stream("ballast"))
                     .append(bytes_of(std::string(kSegmentBytes / 2, 'b')),
                             {.durability = Durability::lazy}));
        const bool is_forced = !features_.in_flight && number % 4 == 3;
        const Lsn lsn = must(
            stream_->append(bytes_of(value_of(number)),
                            {.durability = is_forced ? Durability::forced : Durability::lazy}));
        unreleased_.push_back(lsn);
        if (is_forced) progress().acknowledge(number + 1);
        if (features_.in_flight) request_force(lsn, number);
        if (features_.releases && is_forced && unreleased_.size() > kKept) {
            unreleased_.erase(unreleased_.begin(), unreleased_.end() - kKept);
            must(log_->release(log_->services().at(0).service, unreleased_.front()));
        }
        if (features_.backs_up && number % 8 == 7) {
            must(back_up(kPool, kArchive));
            if (progress().backed_up == 0) progress().before_base = number + 1 - unreleased_.size();
            progress().backed_up = number + 1;
        }
        // Lazy records are pending here, and every other growth adds no segment.
        if (features_.grows && number % 4 == 2)
            must(log_->grow(log_->pool_bytes() + kSegmentBytes / 2));
    }

    void close() override { must(log_->close()); }

  private:
    static constexpr uint32_t kKept = 8;  // A release keeps so many records.
    static constexpr size_t kInFlightMax = 6;

    // Returns the number of steps that the stream holds. It may lack those before `first_needed`.
    uint64_t verify_records(const Stream& stream, std::deque<Lsn>& unreleased,
                            uint64_t first_needed = 0) const {
        Reader reader = must(stream.read(must(stream.oldest())));
        uint64_t first = 0;
        uint64_t count = 0;
        while (const auto record = must(reader.next())) {
            const uint64_t number = number_of(record->payload);
            if (count == 0) first = number;
            if (number != first + count++)
                throw Wrong("record " + std::to_string(number) + " is out of order");
            if (record->lsn >= stream.low_water()) unreleased.push_back(record->lsn);
        }
        const bool may_be_released = features_.releases && !features_.archives && count >= kKept;
        if (first > first_needed && !may_be_released)
            throw Wrong("the records before " + std::to_string(first) + " are missing");
        return first + count;
    }

    void check_backup() const {
        constexpr char kRestored[] = "/tmp/restored";  // It is not on the failing disk.
        for (const FaultyFile& fault : must(verify_backup(kArchive)).faults)
            throw Wrong(fault.error.message);
        std::filesystem::remove(kRestored);
        must(restore_point(kArchive, kRestored, {.with_released = true}));
        std::deque<Lsn> unreleased;
        Log restored = must(Log::open(kRestored));
        // Records that were released before the base are only in the archive, which open() checks.
        const uint64_t steps =
            verify_records(must(restored.stream(kStream)), unreleased, progress().before_base);
        if (steps < progress().backed_up)
            throw Wrong("the backup holds " + std::to_string(steps) + " of " +
                        std::to_string(progress().backed_up) + " steps");
    }

    void request_force(Lsn lsn, uint64_t number) {
        must(stream_->on_durable(lsn, [this, number](const Result<Lsn>& durable) {
            if (durable) progress().acknowledge(number + 1);
        }));
        must(stream_->request_force(lsn));
        if (unreleased_.size() > kInFlightMax)
            must(stream_->wait_durable(*(unreleased_.end() - kInFlightMax)));
    }

    const Features features_;
    std::optional<Log> log_;
    std::optional<Stream> stream_;
    std::deque<Lsn> unreleased_;
};

// Five steps add a stream, append to it, add a service, and remove the previous service and stream.
class Tables final : public Workload {
  public:
    using Workload::Workload;

    void create() override {
        create_grown_pool(16);
        log_ = must(Log::open(kPool));
        must(log_->add_service("filler", "counter"));
        close();
    }

    uint64_t open() override {
        log_ = must(Log::open(kPool));
        expect_sound(*log_);
        next_incarnation();
        const Rows found = rows_in_pool();
        for (uint64_t steps = progress().begun + 1; steps-- > 0;)
            if (rows_after(steps) == found) return steps;
        std::string listed;
        for (const std::string& row : found) listed += " " + row;
        throw Wrong("no number of steps leaves these rows:" + listed);
    }

    void step(uint64_t number) override {
        const uint64_t cycle = number / kSteps;
        const std::string stream = row("stream", cycle);
        const uint64_t action = number % kSteps;
        if (action == 0) must(log_->add_stream(stream, Writers::many));
        if (action == 1) must(must(log_->stream(stream)).append(bytes_of(value_of(cycle))));
        if (action == 2) must(log_->add_service(stream, row("service", cycle)));
        if (action == 3 && cycle > 0) must(log_->remove_service(find(row("service", cycle - 1))));
        if (action == 4 && cycle > 0) must(log_->remove_stream(row("stream", cycle - 1)));
        progress().acknowledge(number + 1);
        if (action == 1) next_incarnation();
    }

    void close() override { must(log_->close()); }

  private:
    using Rows = std::set<std::string>;
    static constexpr uint64_t kSteps = 5;

    static std::string row(const char* kind, uint64_t cycle) {
        return kind + std::to_string(cycle);
    }

    static Rows rows_after(uint64_t steps) {
        const uint64_t cycle = steps / kSteps;
        const uint64_t done = steps % kSteps;
        Rows rows = {"filler", "counter"};
        if (cycle > 0) rows.insert({row("stream", cycle - 1), row("record", cycle - 1)});
        if (cycle > 0 && done < 4) rows.insert(row("service", cycle - 1));
        if (done > 0) rows.insert(row("stream", cycle));
        if (done > 1) rows.insert(row("record", cycle));
        if (done > 2) rows.insert(row("service", cycle));
        return rows;
    }

    Rows rows_in_pool() {
        Rows rows;
        for (const ServiceInfo& service : log_->services()) rows.insert(service.name);
        for (const StreamInfo& stream : log_->streams()) {
            rows.insert(stream.name);
            if (stream.name == "filler") continue;
            Reader reader = must(must(log_->stream(stream.name)).read());
            while (const auto record = must(reader.next()))
                rows.insert(row("record", number_of(record->payload)));
        }
        return rows;
    }

    ServiceId find(const std::string& name) const {
        for (const ServiceInfo& service : log_->services())
            if (service.name == name) return service.service;
        throw Wrong("the service " + name + " is missing");
    }

    void next_incarnation() {
        const uint32_t incarnation = must(log_->new_life(find("counter")));
        if (incarnation <= progress().incarnation)
            throw Wrong("incarnation " + std::to_string(incarnation) + " is handed out again");
        progress().incarnation = incarnation;
    }

    std::optional<Log> log_;
};

}  // namespace

std::unique_ptr<Workload> log_workload(std::string_view name, Progress& progress) {
    const auto appending = [&](Features features) {
        return std::make_unique<Appending>(progress, features);
    };
    if (name == "growth") return appending({.grows = true});
    if (name == "own_growth") return appending({.fills = true});
    if (name == "recycling") return appending({.releases = true});
    if (name == "archive") return appending({.releases = true, .archives = true});
    if (name == "backup") return appending({.releases = true, .archives = true, .backs_up = true});
    if (name == "mirror") return appending({.grows = true, .mirrors = true});
    if (name == "in_flight") return appending({.in_flight = true});
    if (name == "tables") return std::make_unique<Tables>(progress);
    return nullptr;
}

}  // namespace cinnabar::faults
