// Jobs that wait for a force share it.
#include "node/log/force_queue.hpp"

#include "parts.hpp"

namespace cinnabar::node::parts_test {
namespace {

using ForceQueueTest = PartsOnPool;
INSTANTIATE_TEST_SUITE_P(Node, ForceQueueTest,
                         testing::Values(log_test::kCacheLine, log_test::kPage),
                         log_test::medium_name);

TEST_P(ForceQueueTest, TheJobsOfABatchRunInOrderAfterOneForce) {
    constexpr uint64_t kJobs = 20;
    Parts& parts = reopen();
    ForceQueue forces(parts.executor, parts.log);
    const Stream& stream = parts.log.pool().stream();
    must(parts.log.force(must(parts.log.append_commit({kSelf, 100}))));
    const uint64_t fences = stream.counters().fences;
    uint64_t done = 0;
    for (uint64_t job = 1; job <= kJobs; ++job) {
        const Lsn record = must(parts.log.append_commit({kSelf, job}));
        EXPECT_EQ(forces.should_queue(record), parts.log.is_on_disk());
        forces.add(record, Lane::resumed, [&, job, record] {
            EXPECT_GT(stream.durable(), record);
            EXPECT_EQ(++done, job);
        });
    }
    EXPECT_EQ(stream.counters().fences, fences);
    parts.executor.advance({});
    EXPECT_EQ(done, kJobs);
    EXPECT_EQ(stream.counters().fences, fences + 1);
}

}  // namespace
}  // namespace cinnabar::node::parts_test
