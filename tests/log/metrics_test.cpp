// The metrics of a log, and the times of its syncs.
#include <future>
#include <thread>

#include "cinnabar/log_metrics.hpp"
#include "cinnabar/mirror.hpp"
#include "fixture.hpp"
#include "msync.hpp"

namespace cinnabar::log_test {
namespace {

class MetricsTest : public LogTest {
  protected:
    bool has_syncs() const { return GetParam().emulate == Emulate::no; }

    static uint64_t metric(const Log& log, const std::string& name) {
        const std::string text = metrics_text(log), start = "\ncinnabar_" + name + " ";
        EXPECT_TRUE(contains(text, start)) << name;
        return std::strtoull(text.c_str() + text.find(start) + start.size(), nullptr, 10);
    }
};
INSTANTIATE_TEST_SUITE_P(Log, MetricsTest, kBoth, medium_name);

TEST_P(MetricsTest, EachSyncIsTimedOnceAndNoFenceIs) {
    create(kMegabyte / 4);
    for (const bool is_mirrored : {false, true}) {
        if (is_mirrored) must(set_mirror(path_, folder_ / "twin"));
        Log log = open();
        Stream stream = must(log.add_stream(is_mirrored ? "two" : "one", Writers::many));
        append_patterns(stream, 0, 5, 8);
        const uint64_t before = sync_status(log).ended.count;
        for (int i = 0; i < 3; ++i) must(stream.append(pattern(0, 8)));
        must(stream.append(pattern(0, 8), lazy()));
        const SyncStatus status = sync_status(log);
        EXPECT_EQ(status.ended.count, has_syncs() ? before + 3 : 0);
        EXPECT_EQ(status.ended.sum.count() > 0, has_syncs());
        EXPECT_EQ(status.running.count(), 0);
        EXPECT_EQ(metric(log, "sync_seconds_count"), status.ended.count);
        EXPECT_EQ(metric(log, "medium_emulated"), has_syncs() ? 0U : 1U);
    }
}

TEST_P(MetricsTest, ASyncShowsWhileItHangsAndAfterItHasFailed) {
    if (!has_syncs()) GTEST_SKIP() << "a fence neither hangs nor fails";
    create(kMegabyte / 4);
    Log log = open();
    Stream stream = must(log.add_stream("s", Writers::many));
    must(stream.append(pattern(0, 8)));
    const uint64_t before = sync_status(log).ended.count;
    std::promise<void> has_begun, may_end;
    before_msync = [&] {
        has_begun.set_value();
        may_end.get_future().wait();
    };
    std::thread writer([&] { EXPECT_EQ(code_of(stream.append(pattern(1, 8))), Errc::io); });
    has_begun.get_future().wait();
    const SyncStatus hanging = sync_status(log);
    disk_fails = true;
    may_end.set_value();
    writer.join();
    disk_fails = false;
    before_msync = nullptr;
    EXPECT_GT(hanging.running.count(), 0);
    EXPECT_EQ(hanging.ended.count, before);
    EXPECT_FALSE(hanging.has_failed);
    EXPECT_EQ(sync_status(log).running.count(), 0);
    EXPECT_EQ(metric(log, "sync_seconds_count"), before + 1);
    EXPECT_EQ(metric(log, "log_failed"), 1U);
}

TEST_P(MetricsTest, TheSizesFollowThePool) {
    must(Log::create(path_, {kPoolBytes, kMegabyte / 4, 2 * kPoolBytes}));
    Log log = open();
    must(log.add_stream("s", Writers::one, Reserve::yes));
    EXPECT_EQ(metric(log, "pool_bytes"), kPoolBytes);
    EXPECT_EQ(metric(log, "pool_max_bytes"), 2 * kPoolBytes);
    must(log.grow(3 * kPoolBytes));
    EXPECT_EQ(metric(log, "pool_bytes"), 3 * kPoolBytes);
    EXPECT_EQ(metric(log, "pool_max_bytes"), 3 * kPoolBytes);
    EXPECT_EQ(metric(log, "log_segments"), log.segments_total());
    EXPECT_EQ(metric(log, "log_segments_free"), log.segments_free());
    EXPECT_EQ(metric(log, "log_segments_reserved"), 3U);
}

TEST_P(MetricsTest, ReadOnlyAndClosedLogsHaveThemToo) {
    create();
    for (const OpenOptions& with : {options(), read_only()}) {
        Log log = open(with);
        EXPECT_EQ(metric(log, "log_failed"), 0U);
        EXPECT_EQ(metric(log, "pool_bytes"), kPoolBytes);
        must(log.close());
        EXPECT_EQ(metric(log, "log_failed"), 1U);
        EXPECT_EQ(metric(log, "log_segments"), 0U);
    }
}

}  // namespace
}  // namespace cinnabar::log_test
