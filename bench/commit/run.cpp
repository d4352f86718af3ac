// The participants, the node and the rounds of the commit benchmark.
#include <algorithm>
#include <array>
#include <atomic>
#include <cstring>
#include <set>

#include "base/thread_slot.hpp"
#include "cinnabar/node.hpp"
#include "commit/commit_bench.hpp"
#include "harness/histogram.hpp"
#include "harness/throughput.hpp"

namespace cinnabar::bench {

namespace {

constexpr size_t kServicesMax = 60;  // a pool holds 64, the node itself among them
constexpr uint64_t kPoolBytes = uint64_t{24} << 20;
constexpr uint64_t kSegmentBytes = uint64_t{64} << 10;
constexpr uint64_t kSliceNs = 10'000'000;
constexpr uint64_t kThreadsSliceNs = 50'000'000;
constexpr uint64_t kThreadsSliceTransactionsMax = 16'384;  // fit into half of the pool
constexpr uint64_t kTransactionsMin = 5;                   // of a slice, where each takes long
// A fast machine could fill more than the free half of the pool in a slice. So many frames fit.
constexpr uint64_t kSliceFramesMax = 49'152;
constexpr std::array<std::byte, 64> kRecord = {};

struct CommitMedium {
    const char* name;
    const char* source = "";  // Where the delay was published.
    uint32_t fence_ns = 0;
    bool on_disk = false;
};
constexpr std::array kMedia = {
    CommitMedium{"memory here"},
    CommitMedium{"memory behind CXL", "2 to 5 times the latency of local memory, arXiv:2405.14209",
                 300},
    CommitMedium{"3D XPoint SSD", "Intel Optane SSD DC P4800X: typical latency below 10 us",
                 10'000},
    CommitMedium{"file on a disk", "", 0, true}};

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

    void work(const Tid& tid) {
        auto work = value_of(enter(tid));
        if (vote_ == Vote::recoverable) value_of(work.append(kRecord));
    }
    void release() {
        const uint64_t committed = committed_.sum();
        value_of(checkpoint(std::as_bytes(std::span(&committed, 1)), {}));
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

// A node on one medium, and a log beside it for the appends.
class Stand {
  public:
    Stand(const Scratch& scratch, Emulate emulate, const CommitMedium& medium)
        : path_(scratch / "node") {
        options_.emulate = emulate;
        options_.modelled.fence_ns = medium.fence_ns;
        // On a disk a new segment costs syncs, so segments have the size that users get by default.
        const uint64_t segment_bytes =
            medium.on_disk ? CreateOptions{}.segment_bytes : kSegmentBytes;
        for (const std::string& path : {path_, scratch / "log"})
            value_of(Log::create(path, {kPoolBytes, segment_bytes}));
        open_node();
        log_.emplace(value_of(Log::open(scratch / "log", options_)));
        stream_.emplace(value_of(log_->add_stream("appends", Writers::many)));
        service_ = value_of(log_->add_service("appends", "bench"));
        if (!medium.on_disk) touch_pages();
    }

    // With the votes "half", every other participant is volatile.
    std::vector<Part*> parts(uint32_t count, const std::string& votes = "recoverable") const {
        std::vector<Part*> parts(count);
        for (uint32_t i = 0; i < count; ++i)
            parts[i] =
                parts_.at(votes != "half" ? votes
                          : i % 2 == 0    ? "recoverable"
                                          : "volatile")[i]
                    .get();
        return parts;
    }

    void transact(std::span<Part* const> parts) {
        Transaction transaction = node_->begin();
        for (Part* part : parts) part->work(transaction.tid());
        value_of(transaction.commit());
        forces_.add(transaction.end().cost.forces());
    }
    void append() { value_of(stream_->append(kRecord)); }

    void make_room() {
        if (node_->log()->segments_free() < node_->log()->segments_total() / 2)
            for (Part* part : parts(kServicesMax)) part->release();
        if (log_->segments_free() < log_->segments_total() / 2)
            value_of(log_->release(service_, stream_->durable()));
    }

    // Opens the node again, and returns whether it knows every transaction that has committed.
    bool verify() {
        std::vector<uint64_t> committed;
        for (const Part* part : parts(kServicesMax)) committed.push_back(part->committed());
        node_.reset();
        open_node();
        return std::ranges::equal(committed, parts(kServicesMax), {}, {}, &Part::committed);
    }

    const MediumInfo& medium() const { return node_->log()->medium(); }
    uint64_t forces() const { return forces_.sum(); }

  private:
    void open_node() {
        NodeOptions options{.log = options_};
        parts_.clear();
        for (const auto& [name, vote] : {std::pair("recoverable", Vote::recoverable),
                                         {"volatile", Vote::volatile_state},
                                         {"read_only", Vote::read_only}})
            for (size_t i = 0; i < kServicesMax; ++i)
                options.services.push_back(
                    parts_[name]
                        .emplace_back(std::make_unique<Part>(name + std::to_string(i), vote))
                        .get());
        node_ = value_of(Node::open(path_, options));
    }

    // Uses all of both logs once, since the first store to a page costs more than a transaction.
    void touch_pages() {
        const std::vector<Part*> eight = parts(8);
        warm_up(kPoolBytes / 128, [&](uint64_t i) {
            append();
            if (i % eight.size() == 0) transact(eight);
            if (i % 1024 == 0) make_room();
        });
    }

    const std::string path_;
    OpenOptions options_;
    std::map<std::string, std::vector<std::unique_ptr<Part>>> parts_;  // By their vote.
    std::unique_ptr<Node> node_;
    std::optional<Log> log_;
    std::optional<Stream> stream_;
    ServiceId service_;
    StripedSum forces_;
};

// Returns the median time of `work`, and its rate. All times are also added to `all`.
template <class Work>
Sample time_each(const Clock& clock, Histogram& all, uint64_t frames_of_each, const Work& work) {
    Histogram times;
    const uint64_t from = Clock::monotonic_ns();
    uint64_t now = from;
    for (; (now - from < kSliceNs && times.samples() * frames_of_each < kSliceFramesMax) ||
           times.samples() < kTransactionsMin;
         now = Clock::monotonic_ns()) {
        const uint64_t begin = clock.begin();
        work();
        times.add(static_cast<uint64_t>(clock.ns_of(clock.end() - begin)));
    }
    all.merge(times);
    return {
        static_cast<double>(times.percentile(0.5)),
        {{"per_s", static_cast<double>(times.samples()) * 1e9 / static_cast<double>(now - from)}}};
}

Json measure_row(Run& run, uint32_t rounds, Stand& stand, const CommitMedium& medium,
                 uint32_t services, const std::string& votes) {
    const std::vector<Part*> parts = stand.parts(services, votes);
    const uint64_t forces_before = stand.forces();
    Histogram commits, appends;
    const auto commit = [&] {
        stand.make_room();
        return time_each(run.clock(), commits, services + 2, [&] { stand.transact(parts); });
    };
    const auto append = [&] {
        stand.make_room();
        return time_each(run.clock(), appends, 1, [&] { stand.append(); });
    };
    const Samples samples =
        run.interleave(medium.name, {{"commit", commit}, {"append", append}}, {rounds});
    return {{"medium", medium.name},
            {"modelled_fence_ns", medium.fence_ns},
            {"source", medium.source},
            {"services", services},
            {"votes", votes},
            {"rounds", rounds},
            {"p50_ns", quartiles(samples.of("commit"))},
            {"commits_per_s", quartiles(samples.of("commit", "per_s"))},
            {"p99_ns", static_cast<double>(commits.percentile(0.99))},
            {"ratio_to_forced_append", samples.ratio("commit", "append")},
            {"forces_per_commit", static_cast<double>(stand.forces() - forces_before) /
                                      static_cast<double>(commits.samples())}};
}

// All threads use the same participants: two in memory, and one on the disk.
Json measure_threads(Run& run, const CommitBenchOptions& options, Stand& stand, bool on_disk) {
    std::set<uint32_t> counts(options.threads.begin(), options.threads.end());
    if (!on_disk) std::erase_if(counts, [](uint32_t threads) { return threads > cores_allowed(); });
    counts.insert({1, on_disk ? 1U : 2U});
    const std::vector<Part*> parts = stand.parts(on_disk ? 1 : 2);
    std::vector<Case> cases;
    cases.reserve(counts.size());
    for (const uint32_t threads : counts)
        cases.push_back({std::to_string(threads), [&, threads] {
                             stand.make_room();
                             return measure_throughput(
                                 threads, kThreadsSliceNs, [&](unsigned) { stand.transact(parts); },
                                 kThreadsSliceTransactionsMax);
                         }});
    const Samples samples = run.interleave("concurrent commits", cases, {options.round_count()});
    Json rows;
    for (const uint32_t threads : counts)
        rows.push_back({{"threads", threads},
                        {"rounds", options.round_count()},
                        {"commits_per_s", quartiles(samples.of(std::to_string(threads)))},
                        {"ratio_to_one_thread", samples.ratio(std::to_string(threads), "1")}});
    return rows;
}

// Adds the rows of a medium to `document`, and returns their tables.
std::string measure_medium(Run& run, const CommitBenchOptions& options, const CommitMedium& medium,
                           Json& document) {
    const auto directories = medium.on_disk ? usual_disk_directories(options.disk_directory)
                                            : usual_directories(options.directory);
    if (directories.empty()) return "";
    const Scratch scratch(directories, 2, kPoolBytes);
    Stand stand(scratch, scratch.emulate(options.emulate), medium);
    if (&medium == kMedia.data()) run.environment().note_medium(scratch, stand.medium());
    if (medium.on_disk) run.environment().disk = scratch.place();
    Json rows;
    for (const uint32_t services : {0U, 1U, 2U, 4U, 8U, 16U, 60U})
        if (!options.quick || services <= 8)
            rows.push_back(
                measure_row(run, options.round_count(), stand, medium, services, "recoverable"));
    for (const char* votes : {"half", "volatile", "read_only"})
        rows.push_back(measure_row(run, options.round_count(), stand, medium, 4, votes));
    document["results"].insert(document["results"].end(), rows.begin(), rows.end());
    std::string text = medium.name;
    if (medium.fence_ns != 0)
        text += ": MODELLED, " + duration_text(medium.fence_ns) + " at each fence (" +
                medium.source + ")";
    text += "\n" + table(rows, {{"participants", "services"},
                                {"vote", "votes"},
                                {"p50", "p50_ns", as_duration},
                                {"p99", "p99_ns", as_duration},
                                {"commits/s", "commits_per_s"},
                                {"in forced appends of 64 B", "ratio_to_forced_append", as_spread},
                                {"forces", "forces_per_commit"}});
    if (medium.fence_ns == 0) {
        Json& threads = document[medium.on_disk ? "disk_threads" : "memory_threads"];
        threads = measure_threads(run, options, stand, medium.on_disk);
        text += "\n" + table(threads, {{"threads", "threads"},
                                       {"commits/s", "commits_per_s"},
                                       {"times one thread", "ratio_to_one_thread", as_spread}});
    }
    if (!stand.verify()) document["verified"] = false;
    return text + "\n";
}

}  // namespace

Report measure_commits(Run& run, const CommitBenchOptions& options) {
    constexpr uint32_t kMostThreads = 256;
    for (const uint32_t threads : options.threads)
        if (threads < 1 || threads > kMostThreads)
            throw_error(Errc::invalid_argument,
                        formatted("threads %u is not between 1 and %u", threads, kMostThreads));
    run.expect_comparisons(kMedia.size() * (options.quick ? 8 : 10) + 2);
    Json json = {{"environment", {{"quick", options.quick}}},
                 {"results", Json::array()},
                 {"disk_threads", Json::array()},
                 {"verified", true}};
    std::string text;
    for (const CommitMedium& medium : kMedia) text += measure_medium(run, options, medium, json);
    if (json["verified"] == false)
        return run.report(json, text,
                          "a committed transaction was missing when its log was reopened");
    return run.report(json, text + "After reopening, the logs contained every transaction.\n");
}

}  // namespace cinnabar::bench
