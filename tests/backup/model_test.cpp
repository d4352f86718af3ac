// Random work on a pool and its backup. Each restore must equal the model at its point.
#include "fixture.hpp"
#include "full_suite.hpp"

namespace cinnabar::backup_test {
namespace {

struct StreamModel {
    std::map<uint64_t, std::pair<uint64_t, size_t>> records;  // Pattern and length, by LSN.
    uint64_t mark = 0;
    uint64_t kept_from = 0;  // The history has the released records from here on.
};
using PoolModel = std::map<std::string, StreamModel>;

class Model : public BackupTest {
  protected:
    void run(uint64_t seed, bool has_archive, Emulate emulate) {
        random_.seed(seed);
        has_archive_ = has_archive;
        emulate_ = emulate;
        reopen();
        if (has_archive_) must(log().set_archive(folder_));
        const std::vector<std::pair<int, void (Model::*)()>> actions = {
            {30, &Model::append_some},      {3, &Model::append_large}, {5, &Model::truncate},
            {12, &Model::release},          {1, &Model::grow},         {2, &Model::add_stream},
            {1, &Model::remove_stream},     {2, &Model::reopen},       {2, &Model::kill_writer},
            {2, &Model::take_clone},        {2, &Model::become_clone}, {20, &Model::update},
            {3, &Model::kill_backup},       {2, &Model::prune},        {6, &Model::restore_any},
            {1, &Model::go_on_from_restore}};
        std::vector<int> weights;
        weights.reserve(actions.size());
        for (const auto& action : actions) weights.push_back(action.first);
        std::discrete_distribution<size_t> choose(weights.begin(), weights.end());
        for (int step = 0; step < 250 && !HasFailure(); ++step) {
            if (model_.empty()) add_stream();
            const size_t chosen = choose(random_);
            SCOPED_TRACE("step " + std::to_string(step) + ", action " + std::to_string(chosen));
            (this->*actions[chosen].second)();
        }
        update();
        const VerifyReport verified = must(verify_backup(folder_));
        EXPECT_TRUE(verified.faults.empty());
        uint64_t points = 0;
        for (const RestorableRange& range : verified.ranges) points += range.points;
        EXPECT_EQ(points, history_.size());
        restore_any();
        follower_.reset();
    }

    uint64_t below(uint64_t bound) { return random_() % bound; }
    template <class Map>
    auto& any_of(Map& map) {
        return *std::next(map.begin(), static_cast<ptrdiff_t>(below(map.size())));
    }
    ServiceId service_of(const std::string& name) {
        const std::vector<ServiceInfo> services = log().services();
        return std::ranges::find(services, name, &ServiceInfo::name)->service;
    }

    void append_record(size_t length) {
        auto& [name, model] = any_of(model_);
        const auto lsn = must(log().stream(name)).append(pattern(next_number_, length));
        if (code_of(lsn) != Errc::full) model.records[must(lsn).value] = {next_number_++, length};
    }
    void append_some() {
        for (uint64_t count = 1 + below(below(8) == 0 ? 400 : 10); count != 0; --count)
            append_record(1 + below(3000));
    }
    void append_large() { append_record(kSegmentBytes / 2 + below(5 * kSegmentBytes)); }

    std::optional<uint64_t> any_retained(const StreamModel& model) {
        const auto first = model.records.lower_bound(model.mark);
        const auto count = static_cast<uint64_t>(std::distance(first, model.records.end()));
        if (count == 0) return {};
        return std::next(first, static_cast<ptrdiff_t>(below(count)))->first;
    }
    void truncate() {
        auto& [name, model] = any_of(model_);
        const auto lsn = any_retained(model);
        if (!lsn) return;
        must(must(log().stream(name)).truncate_after({*lsn}));
        model.records.erase(model.records.upper_bound(*lsn), model.records.end());
    }
    void release() {
        auto& [name, model] = any_of(model_);
        const uint64_t end = must(log().stream(name)).durable().value;
        model.mark = below(3) == 0 ? end : any_retained(model).value_or(end);
        must(log().release(service_of(name), {model.mark}));
    }
    void grow() { must(log().grow(log().pool_bytes() + (1 << 20))); }
    void add_stream() {
        const std::string name = "s" + std::to_string(below(3));
        if (!model_.try_emplace(name).second) return;
        must(log().add_stream(name, Writers::many));
        must(log().add_service(name, name));
    }
    void remove_stream() {
        const std::string name = any_of(model_).first;
        must(log().remove_service(service_of(name)));
        must(log().remove_stream(name));
        model_.erase(name);
    }

    void reopen() {
        log_.reset();
        if (below(2) == 0 && !model_.empty()) update();
        log_ = must(Log::open(pool_, emulating(emulate_)));
    }
    void replace_pool(const fs::path& other) {
        log_.reset();
        follower_.reset();
        overwrite(other, pool_);
        reopen();
    }
    void kill_writer() {
        overwrite(pool_, top_ / "killed");
        replace_pool(top_ / "killed");
    }
    // An archive refuses a second history.
    void take_clone() {
        if (has_archive_) return;
        overwrite(pool_, top_ / "clone");
        clone_ = model_;
    }
    void become_clone() {
        if (!clone_) return;
        model_ = *clone_;
        // Unless its next point is a base, the clone inherits what the newest point's history has.
        const PoolModel newest = history_.empty() ? PoolModel() : history_.rbegin()->second;
        for (auto& [name, model] : model_)
            model.kept_from = newest.contains(name) ? newest.at(name).kept_from : 0;
        replace_pool(top_ / "clone");
    }
    void forget_released() {
        for (auto& [name, model] : model_) model.kept_from = model.mark;
    }

    void update() {
        if (!follower_ || below(6) == 0) {
            follower_.reset();
            follower_ = must(Backup::open(pool_, folder_));
        }
        const BackupReport report = must(follower_.value().update());
        EXPECT_FALSE(has_archive_ && report.was_overtaken) << report.notes.front();
        if (report.is_new && report.is_base) forget_released();
        history_[report.time] = model_;
    }
    // It stops within a job, and leaves what a kill would.
    void kill_backup() {
        follower_.reset();
        const BulkRunner stopping = [this](const BulkJob& job) {
            const size_t stop = below(job.items);
            for (size_t item = 0; item < stop && (job.prepare(item), job.finish(item));) ++item;
        };
        const auto done = back_up(pool_, folder_, {.runner = stopping});
        if (done && done->is_new && done->is_base) forget_released();
        if (done) history_[done->time] = model_;
        EXPECT_TRUE(done || code_of(done) == Errc::aborted);
        std::ofstream(folder_ / "points" / "unfinished") << "half";
    }
    void prune() {
        if (history_.empty()) return;
        const PruneReport report = must(prune_backup(folder_, {}));
        history_.erase(history_.begin(), history_.find(report.first_kept));
        for (auto& [time, pool] : history_)
            for (auto& [name, model] : pool) model.kept_from = model.mark;
        for (auto& [name, model] : model_) model.kept_from = std::max(model.kept_from, model.mark);
    }

    void restore_any() {
        if (history_.empty()) return;
        const auto& [time, expected] = any_of(history_);
        const bool with_released = below(2) == 0;
        ASSERT_EQ(must(restore({.until = time, .with_released = with_released})).time, time);
        Log restored = must(Log::open(restored_));
        EXPECT_TRUE(must(restored.check()).empty());
        ASSERT_EQ(restored.streams().size(), expected.size());
        ASSERT_EQ(restored.services().size(), expected.size());
        for (const auto& [name, model] : expected) {
            const Stream stream = must(restored.stream(name));
            const uint64_t mark = stream.low_water().value;
            EXPECT_TRUE(with_released ? mark <= std::min(model.kept_from, model.mark)
                                      : mark == model.mark)
                << name;
            Records records;
            for (const auto& [lsn, record] : model.records)
                if (lsn >= mark) records[lsn] = pattern(record.first, record.second);
            EXPECT_TRUE(records_in(stream) == records) << name << ", " << with_released;
        }
    }
    void go_on_from_restore() {
        if (history_.empty()) return;
        const auto& [time, state] = any_of(history_);
        must(restore({.until = time}));
        model_ = state;
        clone_.reset();
        forget_released();
        replace_pool(restored_);
        if (has_archive_) must(log().set_archive(folder_));
        update();
    }

    std::mt19937_64 random_;
    bool has_archive_ = false;
    Emulate emulate_ = Emulate::no;
    PoolModel model_;
    std::optional<PoolModel> clone_;
    std::map<PointTime, PoolModel> history_;
    std::optional<Backup> follower_;
};

TEST_F(Model, EachRestoreEqualsItsPoint) {
    const uint64_t first = is_full_suite() ? printed_seed() : printed_seed(1);
    for (uint64_t seed = first; seed < first + (is_full_suite() ? 100 : 4) && !HasFailure();
         ++seed) {
        SCOPED_TRACE("CINNABAR_SEED=" + std::to_string(seed));
        run(seed, seed % 2 == 0, seed % 4 < 2 ? Emulate::no : Emulate::cache_line);
        model_.clear();
        clone_.reset();
        history_.clear();
        TearDown();
        SetUp();
    }
}

}  // namespace
}  // namespace cinnabar::backup_test
