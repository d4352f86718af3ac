// The run: transactions and forced appends in turns, on one medium after the other.
#include <algorithm>
#include <array>
#include <atomic>
#include <cstring>
#include <memory>
#include <set>
#include <utility>

#include "base/thread_slot.hpp"
#include "cinnabar/node.hpp"
#include "commit/commit_bench.hpp"
#include "force/environment.hpp"
#include "force/histogram.hpp"
#include "force/place.hpp"
#include "force/stop.hpp"
#include "force/throughput.hpp"

namespace cinnabar::bench {

namespace {

constexpr size_t kServicesMax = 60;  // a pool holds 64, the node itself among them
constexpr uint64_t kPoolBytes = uint64_t{24} << 20;
constexpr uint64_t kSegmentBytes = uint64_t{64} << 10;
constexpr uint64_t kSliceNs = 10'000'000;
constexpr uint64_t kThreadsSliceNs = 50'000'000;
constexpr uint64_t kThreadsSliceTransactionsMax = 16'384;  // fit into half of the pool
constexpr uint64_t kTransactionsMin = 5;                   // of a slice, where each takes long
constexpr std::array<std::byte, 64> kRecord = {};

// A sum to which each thread adds on cache lines of its own, so that the benchmark's counting does
// not make threads wait for each other.
class StripedSum {
  public:
    void add(uint64_t value) { stripes_[thread_slot() % stripes_.size()].value += value; }
    uint64_t sum() const {
        uint64_t sum = 0;
        for (const Stripe& stripe : stripes_) sum += stripe.value;
        return sum;
    }

  private:
    struct alignas(128) Stripe {
        std::atomic<uint64_t> value = 0;
    };
    std::array<Stripe, kThreadSlots> stripes_;
};

// Takes part, writes what it must, and counts what it hears.
class Part final : public Service {
  public:
    Part(const std::string& name, Vote vote)
        : Service(name, ServiceClass::two_phase,
                  vote == Vote::recoverable ? Keeps::records : Keeps::nothing),
          vote_(vote) {}

    Result<void> work(const Tid& tid) {
        auto work = enter(tid);
        if (!work) return fail(std::move(work.error()));
        if (vote_ != Vote::recoverable) return {};
        const auto lsn = work->append(kRecord);
        return lsn ? Result<void>{} : fail(lsn.error());
    }
    Result<void> release() {
        const uint64_t committed = committed_.sum();
        return checkpoint(std::as_bytes(std::span(&committed, 1)), {});
    }
    uint64_t committed() const { return committed_.sum(); }

  protected:
    Result<void> recover(Replay& replay) override {
        uint64_t committed = 0;
        if (replay.checkpoint())
            std::memcpy(&committed, replay.checkpoint()->data(), sizeof committed);
        committed_.add(committed);
        for (;;) {
            const auto written = replay.next();
            if (!written) return fail(written.error());
            if (!*written) return {};
            committed_.add((*written)->outcome == Outcome::committed);
        }
    }
    std::optional<Vote> vote(const Question&) override { return vote_; }
    void end(const Tid&, Ending how) override { committed_.add(how == Ending::committed); }

  private:
    const Vote vote_;
    StripedSum committed_;
};

using Parts = std::vector<std::unique_ptr<Part>>;

Parts make_parts(const std::string& name, Vote vote) {
    Parts parts;
    for (size_t i = 0; i < kServicesMax; ++i)
        parts.push_back(std::make_unique<Part>(name + std::to_string(i), vote));
    return parts;
}

// A node on one medium, and a log beside it for the appends.
class Stand {
  public:
    static Result<std::unique_ptr<Stand>> open(const std::string& folder, Emulate emulate,
                                               const CommitMedium& medium) {
        std::unique_ptr<Stand> stand(new Stand);
        stand->path_ = folder + "/node";
        stand->options_.emulate = emulate;
        stand->options_.modelled.fence_ns = medium.fence_ns;
        // On a disk a new segment costs syncs, so segments have the size that users get by default.
        const uint64_t segment_bytes =
            medium.on_disk ? CreateOptions{}.segment_bytes : kSegmentBytes;
        for (const std::string& path : {stand->path_, folder + "/log"})
            if (auto made = Log::create(path, {kPoolBytes, segment_bytes}); !made)
                return fail(made.error());
        if (auto done = stand->open_node(); !done) return fail(done.error());
        auto log = Log::open(folder + "/log", stand->options_);
        if (!log) return fail(log.error());
        stand->log_.emplace(std::move(*log));
        auto stream = stand->log_->add_stream("appends", Writers::many);
        if (!stream) return fail(stream.error());
        stand->stream_.emplace(std::move(*stream));
        const auto service = stand->log_->add_service("appends", "bench");
        if (!service) return fail(service.error());
        stand->service_ = *service;
        return stand;
    }

    Result<void> transact(std::span<Part* const> parts) {
        Transaction transaction = node_->begin();
        for (Part* part : parts)
            if (auto done = part->work(transaction.tid()); !done) return done;
        auto committed = transaction.commit();
        forces_.add(transaction.end().cost.forces());
        return committed;
    }
    Result<void> append() {
        const auto lsn = stream_->append(kRecord);
        return lsn ? Result<void>{} : fail(lsn.error());
    }
    // Between slices.
    Result<void> make_room() {
        if (node_->log()->segments_free() < node_->log()->segments_total() / 2)
            for (const auto& part : recoverable)
                if (auto done = part->release(); !done) return done;
        if (log_->segments_free() < log_->segments_total() / 2)
            return log_->release(service_, stream_->durable());
        return {};
    }
    // Opened again, it knows every transaction that has committed.
    Result<bool> verify() {
        std::vector<uint64_t> committed;
        for (const auto& part : recoverable) committed.push_back(part->committed());
        node_.reset();
        if (auto done = open_node(); !done) return fail(done.error());
        return std::ranges::equal(committed, recoverable, {}, {},
                                  [](const auto& part) { return part->committed(); });
    }

    // Uses all of both logs once: a page that nobody has touched costs more than a transaction.
    Result<void> warm_up() {
        std::vector<Part*> parts;
        for (size_t i = 0; i < 8; ++i) parts.push_back(recoverable[i].get());
        const uint64_t records = kPoolBytes / 128;
        for (uint64_t i = 0; i < records; ++i) {
            if (auto done = append(); !done) return done;
            if (i % parts.size() == 0)
                if (auto done = transact(parts); !done) return done;
            if (i % 1024 == 0)
                if (auto done = make_room(); !done) return done;
        }
        return {};
    }

    const MediumInfo& medium() const { return node_->log()->medium(); }
    uint64_t forces() const { return forces_.sum(); }

    Parts recoverable, volatile_state, read_only;

  private:
    Stand() = default;
    Result<void> open_node() {
        recoverable = make_parts("recoverable", Vote::recoverable);
        volatile_state = make_parts("volatile", Vote::volatile_state);
        read_only = make_parts("read_only", Vote::read_only);
        NodeOptions options{.log = options_};
        for (const Parts* parts : {&recoverable, &volatile_state, &read_only})
            for (const auto& part : *parts) options.services.push_back(part.get());
        auto node = Node::open(path_, options);
        if (!node) return fail(node.error());
        node_ = std::move(*node);
        return {};
    }

    std::string path_;
    OpenOptions options_;
    std::unique_ptr<Node> node_;
    std::optional<Log> log_;
    std::optional<Stream> stream_;
    ServiceId service_;
    StripedSum forces_;
};

// What is timed: so many services, which vote so.
struct CommitCell {
    uint32_t services = 0;
    std::string votes;

    std::vector<Part*> parts(const Stand& stand) const {
        std::vector<Part*> parts;
        for (uint32_t i = 0; i < services; ++i) {
            const bool is_volatile = votes == "volatile" || (votes == "half" && i % 2 == 1);
            const Parts& from = votes == "read_only" ? stand.read_only
                                : is_volatile        ? stand.volatile_state
                                                     : stand.recoverable;
            parts.push_back(from[i].get());
        }
        return parts;
    }
};

std::vector<CommitCell> cells(bool quick) {
    std::vector<CommitCell> cells;
    for (const uint32_t services : {0u, 1u, 2u, 4u, 8u, 16u, 60u})
        if (!quick || services <= 8) cells.push_back({services, "recoverable"});
    for (const char* votes : {"half", "volatile", "read_only"}) cells.push_back({4, votes});
    return cells;
}

// Delays of published figures, at each fence. There is nothing to buy any more that would show
// them.
std::vector<CommitMedium> media() {
    return {
        {"memory here", ""},
        {"memory behind CXL", "2 to 5 times the latency of local memory, arXiv:2405.14209", 300},
        {"3D XPoint SSD", "Intel Optane SSD DC P4800X: typical latency below 10 us", 10'000},
        {"file on a disk", "", 0, true}};
}

class CommitRun {
  public:
    CommitRun(const CommitBenchOptions& options, Progress& progress)
        : options_(options), progress_(progress), clock_(Clock::calibrated()) {
        if (options_.rounds == 0) options_.rounds = options_.quick ? 3 : 9;
    }

    Result<CommitBenchReport> run() {
        const uint64_t started = Clock::monotonic_ns();
        report_.quick = options_.quick;
        report_.environment = find_environment(clock_);
        report_.environment.pinned = false;
        const std::vector<CommitMedium> all = media();
        for (size_t i = 0; i < all.size(); ++i) {
            progress_.at(static_cast<double>(i) / static_cast<double>(all.size()), all[i].name);
            auto done = measure(all[i]);
            if (auto ok = stop_.go_on(); !ok) return fail(ok.error());
            if (!done) return fail(done.error());
        }
        report_.environment.seconds = static_cast<double>(Clock::monotonic_ns() - started) * 1e-9;
        return std::move(report_);
    }

  private:
    Result<void> measure(const CommitMedium& medium) {
        const std::string& asked = medium.on_disk ? options_.disk_directory : options_.directory;
        const auto usual = medium.on_disk ? usual_disk_directories() : usual_directories();
        if (asked.empty() && usual.empty()) return {};  // no disk here
        const auto place = choose_place(asked.empty() ? usual : std::vector{asked}, 2,
                                        {kPoolBytes, kPoolBytes, true, 0, ""});
        if (!place) return fail(place.error());
        const Emulate emulate = options_.emulate.value_or(
            is_memory(place->file_system) ? Emulate::cache_line : Emulate::no);
        const auto scratch = ScratchDirectory::make(place->directory);
        if (!scratch) return fail(scratch.error());
        auto stand = Stand::open(scratch->path(), emulate, medium);
        if (!stand) return fail(stand.error());
        if (report_.media.empty())
            note_medium(report_.environment, *place, emulate, (*stand)->medium());
        report_.media.push_back(medium);
        if (!medium.on_disk)
            if (auto done = (*stand)->warm_up(); !done) return done;
        for (const CommitCell& cell : cells(options_.quick))
            if (auto done = measure(**stand, medium, cell); !done) return done;
        if (medium.fence_ns == 0)
            if (auto done = measure_threads(**stand, medium); !done) return done;
        const auto verified = (*stand)->verify();
        if (!verified) return fail(verified.error());
        report_.verified = report_.verified && *verified;
        return {};
    }

    Result<void> measure(Stand& stand, const CommitMedium& medium, const CommitCell& cell) {
        CommitRow row{.medium = medium.name,
                      .services = cell.services,
                      .votes = cell.votes,
                      .round_ns = {},
                      .round_append_ns = {},
                      .round_commits_per_s = {}};
        const std::vector<Part*> parts = cell.parts(stand);
        auto all = std::make_unique<Histogram>();
        const uint64_t forces_before = stand.forces();
        for (uint32_t round = 0; round < options_.rounds; ++round) {
            if (auto ok = stop_.go_on(); !ok) return ok;
            const auto transactions = slice([&] { return stand.transact(parts); });
            if (!transactions) return fail(transactions.error());
            const auto appends = slice([&] { return stand.append(); });
            if (!appends) return fail(appends.error());
            row.round_ns.push_back(transactions->median_ns());
            row.round_append_ns.push_back(appends->median_ns());
            row.round_commits_per_s.push_back(transactions->per_s);
            all->merge(*transactions->times);
            if (auto done = stand.make_room(); !done) return done;
        }
        row.p99_ns = static_cast<double>(all->percentile(0.99));
        row.forces_per_commit = static_cast<double>(stand.forces() - forces_before) /
                                static_cast<double>(all->samples());
        report_.rows.push_back(std::move(row));
        return {};
    }

    Result<void> measure_threads(Stand& stand, const CommitMedium& medium) {
        std::set<uint32_t> counts(options_.threads.begin(), options_.threads.end());
        if (!medium.on_disk) {
            std::erase_if(counts, [](uint32_t threads) { return threads > cores_allowed(); });
            counts.insert(2);
        }
        counts.insert(1);
        std::vector<CommitThreadsRow>& rows =
            medium.on_disk ? report_.disk_threads : report_.memory_threads;
        for (const uint32_t threads : counts) rows.push_back({threads, {}, {}});
        const std::vector<Part*> parts =
            CommitCell{medium.on_disk ? 1u : 2u, "recoverable"}.parts(stand);
        for (uint32_t round = 0; round < options_.rounds; ++round) {
            for (CommitThreadsRow& row : rows) {
                if (auto ok = stop_.go_on(); !ok) return ok;
                const auto per_s =
                    measure_throughput(row.threads, kThreadsSliceNs, kThreadsSliceTransactionsMax,
                                       [&](unsigned) { return stand.transact(parts); });
                if (!per_s) return fail(per_s.error());
                row.round_commits_per_s.push_back(*per_s);
                if (auto done = stand.make_room(); !done) return done;
            }
        }
        for (CommitThreadsRow& row : rows) {
            row.ratio_to_one_thread =
                ratio_quartiles(row.round_commits_per_s, rows.front().round_commits_per_s);
        }
        return {};
    }

    struct Slice {
        std::unique_ptr<Histogram> times = std::make_unique<Histogram>();
        double per_s = 0;
        double median_ns() const { return static_cast<double>(times->percentile(0.5)); }
    };
    template <class Work>
    Result<Slice> slice(const Work& work) {
        Slice slice;
        const uint64_t from = Clock::monotonic_ns();
        uint64_t now = from;
        while (now - from < kSliceNs || slice.times->samples() < kTransactionsMin) {
            const uint64_t begin = clock_.begin();
            if (auto done = work(); !done) return fail(done.error());
            slice.times->add(static_cast<uint64_t>(clock_.ns_of(clock_.end() - begin)));
            now = Clock::monotonic_ns();
        }
        slice.per_s =
            static_cast<double>(slice.times->samples()) * 1e9 / static_cast<double>(now - from);
        return slice;
    }

    CommitBenchOptions options_;
    Progress& progress_;
    const Clock clock_;
    const StopBySignal stop_;
    CommitBenchReport report_;
};

}  // namespace

Result<CommitBenchReport> run_commit_bench(const CommitBenchOptions& options, Progress& progress) {
    for (const uint32_t threads : options.threads) {
        if (threads < 1 || threads > kThreadsMax) {
            return fail(Errc::invalid_argument, "threads " + std::to_string(threads) +
                                                    " is not between 1 and " +
                                                    std::to_string(kThreadsMax));
        }
    }
    return CommitRun(options, progress).run();
}

}  // namespace cinnabar::bench
