#include "verify/raft/search.hpp"

#include <algorithm>

#include "crashkit/sim/explore.hpp"
#include "raft/items.hpp"

namespace cinnabar::raft_crash {

namespace {

constexpr uint32_t kSegments = 20;
const std::string kMember = "one";

void require_one_of(const std::vector<std::string>& allowed, const std::string& digest) {
    if (std::ranges::find(allowed, digest) != allowed.end()) return;
    std::string message = "the store has\n  " + digest + "\nbut must have one of";
    for (const std::string& one : allowed) message += "\n  " + one;
    throw std::runtime_error(message);
}

}  // namespace

// Counts the relocations and the cut batches of a run, by reading what each write has appended.
class LogObserver {
  public:
    LogObserver(Stream stream, Coverage& coverage)
        : stream_(std::move(stream)), coverage_(coverage) {}

    void before_write() {
        end_ = stream_.appended();
        low_water_ = stream_.low_water();
    }

    void after_write() {
        const Lsn low_water = stream_.low_water();
        std::vector<Lsn> lsns;
        Reader reader = must(stream_.read(std::max(end_, low_water), Frontier::published));
        while (const auto record = must(reader.next())) {
            lsns.push_back(record->lsn);
            size_t offset = 0;
            while (const auto item = raft::decode(as_text(record->payload), offset)) {
                coverage_.relocated_entries += item->kind == raft::Item::Kind::relocated_entry;
                coverage_.removals += item->kind == raft::Item::Kind::removal;
            }
            if (record->payload.size() > stream_.record_bytes_max())
                large_records_.emplace_back(record->lsn, Lsn{reader.position().value - 1});
        }
        // Without a release, nothing was relocated, and all new records are the batch's.
        if (low_water == low_water_ && !lsns.empty())
            batches_.emplace_back(lsns.front(), lsns.back());
        const auto is_cut = [&](const Extent& one) {
            return one.first < low_water && low_water <= one.second;
        };
        coverage_.batches_cut += std::erase_if(batches_, is_cut);
        coverage_.large_records_cut += std::erase_if(large_records_, is_cut);
    }

  private:
    using Extent = std::pair<Lsn, Lsn>;

    const Stream stream_;
    Coverage& coverage_;
    Lsn end_, low_water_;
    std::vector<Extent> batches_, large_records_;
};

std::string Coverage::text() const {
    std::string text;
    for (const auto& [count, name] : {std::pair{crash_points, "crash points"},
                                      {images, "images"},
                                      {images_without_batch, "without a begun batch"},
                                      {relocated_entries, "relocated entries"},
                                      {batches_cut, "batches cut"},
                                      {large_records_cut, "large records cut"},
                                      {removals, "removals"},
                                      {refusals, "refusals"},
                                      {failed_completions, "failed completions"}})
        text += (text.empty() ? "" : ", ") + std::to_string(count) + " " + name;
    for (const Site site : failed_syncs) text.append(", failed ").append(name_of(site));
    return text;
}

// --- One run ------------------------------------------------------------------------------------

class Search::Run {
  public:
    Run(Search& search, const RunOptions& options)
        : search_(search),
          pool_(search.pool_),
          options_(options),
          random_(options.seed),
          workload_(random_(), search.options_.segment_bytes,
                    search.options_.fills_pool ? UINT64_MAX : 3 * search.options_.segment_bytes),
          digests_(search.allowed_) {
        pool_.medium().on_crash_point([this](Site site) { before_fence(site); });
    }
    Run(const Run&) = delete;
    ~Run() { pool_.medium().on_crash_point(nullptr); }

    std::vector<CrashPoint> run() {
        Result<RaftLog> store = pool_.open().and_then([this](Log log) {
            return RaftLog::open(keep_log(std::move(log)), {.member = kMember});
        });
        if (store)
            use(*store);
        else
            expect_failure(store.error());
        record("the end");
        return std::move(points_);
    }

  private:
    // The store takes the Log, and the observer needs a stream of it. A first open has none yet.
    Log keep_log(Log log) {
        if (Result<Stream> stream = log.stream(raft::kStreamName))
            observer_.emplace(std::move(*stream), search_.coverage_);
        return log;
    }

    void record(const std::string& what) {
        points_.push_back(
            {what + " in batch " + std::to_string(batches_),
             pool_.now(),
             {digests_.begin() + static_cast<ptrdiff_t>(acknowledged_), digests_.end()},
             has_failed_});
    }

    void before_fence(Site site) {
        record(std::string(name_of(site)));
        if (syncs_++ != options_.failing_sync) return;
        pool_.medium().fail_next_sync();
        has_failed_ = true;
        failed_sync_ = name_of(site);
        search_.coverage_.failed_syncs.insert(site);
    }

    void expect_failure(const Error& error) const {
        require(has_failed_ && (error.code == Errc::io || error.code == Errc::failed),
                "unexpected error: " + error.message);
    }

    // All that an open shows is durable, so it counts as acknowledged.
    void use(RaftLog& store) {
        model_ = Model::of(store);
        require(model_.member == kMember, "the open has not stored the member's name");
        require_one_of(digests_, model_.digest());
        digests_ = {model_.digest()};
        record("the return of the open");
        while (!has_failed_ && batches_ < options_.batches) {
            ++batches_;
            write_next(store);
            if (!has_failed_ && !options_.script && random_() % 4 == 0)
                pool_.run_requested_forces();
        }
        if (has_failed_) {
            const RaftChange vote = RaftChange::put(1, "vote", "after the failure");
            require(!store.write({&vote, 1}), "a write has succeeded after a failed sync");
            require(!store.groups(), "a read shows batches that a failed sync may have lost");
        }
        pool_.run_requested_forces();
        const Result<void> closed = store.close();
        require(closed.has_value() != has_failed_,
                closed ? "close() has succeeded after the failure of " + failed_sync_
                       : "close() has failed: " + closed.error().message);
        require(std::ranges::count(completions_, 1) == std::ssize(completions_),
                "a completion was not called exactly once");
    }

    void write_next(RaftLog& store) {
        const Result<void> written =
            write(store, options_.script ? options_.script(model_) : workload_.next(model_));
        if (written) return;
        if (written.error().code != Errc::full || !search_.options_.fills_pool)
            return expect_failure(written.error());
        ++search_.coverage_.refusals;
        digests_.pop_back();
        record("a refusal");
        if (const auto compacted = write(store, workload_.compaction(model_)); !compacted)
            expect_failure(compacted.error());
    }

    Result<void> write(RaftLog& store, const ModelBatch& batch) {
        const size_t number = digests_.size();
        digests_.push_back(batch.after().digest());
        if (observer_) observer_->before_write();
        const bool is_async = options_.script || random_() % 2 == 0;
        Result<void> written =
            is_async ? write_async(store, batch, number)
                     : store.write(batch.changes()).map([&] { acknowledged_ = number; });
        if (!written || has_failed_) return written;
        model_ = batch.after();
        require_one_of({digests_.back()}, Model::of(store).digest());
        if (observer_) observer_->after_write();
        return written;
    }

    Result<void> write_async(RaftLog& store, const ModelBatch& batch, size_t number) {
        int& calls = completions_.emplace_back();
        Result<void> written =
            store.write_async(batch.changes(), [this, number, &calls](const Result<void>& durable) {
                ++calls;
                if (durable) acknowledged_ = std::max(acknowledged_, number);
                if (!durable) ++search_.coverage_.failed_completions;
            });
        if (!written) ++calls;  // The completion must not be called then.
        return written;
    }

    Search& search_;
    SimulatedPool& pool_;
    const RunOptions options_;
    std::mt19937_64 random_;
    Workload workload_;
    Model model_;
    std::vector<std::string> digests_;  // It has the state after each batch that has begun.
    size_t acknowledged_ = 0;           // It is a position in digests_.
    std::deque<int> completions_;       // It counts the calls of each.
    uint64_t batches_ = 0;
    uint64_t syncs_ = 0;
    bool has_failed_ = false;
    std::string failed_sync_;
    std::optional<LogObserver> observer_;
    std::vector<CrashPoint> points_;
};

// --- The search ---------------------------------------------------------------------------------

Search::Search(const SearchOptions& options)
    : options_(options),
      pool_(options.domain, options.segment_bytes, kSegments),
      random_(options.seed),
      allowed_{Model().digest(), Model{kMember, {}}.digest()} {}

std::vector<CrashPoint> Search::run(const RunOptions& options) {
    return Run(*this, options).run();
}

void Search::check(const CrashPoint& point) {
    const sim::ExploreOptions levels{.random_images = options_.images_per_crash_point,
                                     .seed = random_(),
                                     .point_images_max = options_.images_per_crash_point};
    sim::Image image(point.moment.bytes.size());
    ++coverage_.crash_points;
    try {
        sim::explore(point.moment.bytes, point.moment.medium.pending(), image, levels, [&] {
            pool_.restart_after_power_failure(image.image());
            check_image(point);
            return true;
        });
    } catch (const std::exception& error) {
        throw std::runtime_error("power failure at " + point.where + ": " + error.what());
    }
}

// These opens give no member's name, so they show the stored one.
void Search::check_image(const CrashPoint& point) {
    ++coverage_.images;
    Model model;
    {
        RaftLog store = must(RaftLog::open(must(pool_.open())));
        model = Model::of(store);
        const std::string digest = model.digest();
        require_one_of(point.allowed, digest);
        coverage_.images_without_batch += digest != point.allowed.back();
        model = write_further(store, std::move(model));
    }
    require_one_of({model.digest()}, Model::of(must(RaftLog::open(must(pool_.open())))).digest());
}

void Search::restart_after_kill(const CrashPoint& point) {
    pool_.restart_after_kill(point.moment);
    allowed_ = point.allowed;
}

void Search::restart_after_power_failure(const CrashPoint& point) {
    std::vector<std::byte> image = point.moment.bytes;
    for (const auto& [line, stores] : point.moment.medium.pending())
        sim::put_line(image, line, stores.drawn(random_));
    pool_.restart_after_power_failure(image);
    allowed_ = point.allowed;
}

}  // namespace cinnabar::raft_crash
