// The Raft log store on the crash medium, and its mutants. search.hpp says what an image must hold.
#include <gtest/gtest.h>

#include <iostream>

#include "full_suite.hpp"
#include "raft/items.hpp"
#include "raft/mutant.hpp"
#include "verify/raft/search.hpp"

namespace cinnabar::raft_crash {
namespace {

using raft::Mutant;

SearchOptions options_for(Domain domain, uint64_t segment_bytes) {
    return {.domain = domain,
            .segment_bytes = segment_bytes,
            .seed = printed_seed(),
            .images_per_crash_point = is_full_suite() ? 24U : 5U};
}

// Checks the crash points of a run, and starts the next run from one of the last `choices`.
void check_and_restart(Search& search, const std::vector<CrashPoint>& points, size_t choices) {
    for (const CrashPoint& point : points) search.check(point);
    const CrashPoint& chosen =
        points[points.size() - 1 - search.random() % std::min(choices, points.size())];
    if (search.random() % 2 == 0)
        search.restart_after_kill(chosen);
    else
        search.restart_after_power_failure(chosen);
}

// Long runs reuse every segment. Short ones add crashes during and soon after a recovery.
void crash_repeatedly(Search& search, uint64_t rounds) {
    for (uint64_t round = 0; round < rounds; ++round)
        for (const uint64_t batches : {1, 0, 2, 200, 3, 1})
            check_and_restart(search, search.run({search.random(), batches}), 20);
}

// Small batches, which add an entry and compact an old one, alternate with large ones, which free
// segments. The entries live longer and longer, until they are relocated. Just before that, the
// oldest segment's last entry is compacted by a batch that is not durable when the release begins.
void compact_ever_later(Search& search, uint64_t segment_bytes) {
    const std::string filler(4 * segment_bytes / 5, 'f');
    uint64_t batches = 0;
    const auto script = [&](const Model& model) {
        ModelBatch batch(model);
        const uint64_t index = ++batches / 2, kept = 6 + index / 4;
        if (batches % 2 == 1) {
            batch.add(RaftChange::put(1, "snapshot", filler));
        } else {
            batch.add(RaftChange::append(1, index, 1, "entry"));
            if (index > kept) batch.add(RaftChange::compact_to(1, index - kept));
        }
        return batch;
    };
    for (const CrashPoint& point : search.run({.batches = 120, .script = script}))
        search.check(point);
}

// The entries are too large to be relocated, so a release follows the compaction of the last one in
// its segments, without a copy.
void compact_whole_segments(Search& search, uint64_t segment_bytes) {
    const std::string filler(segment_bytes / 5, 'f');
    uint64_t batches = 0, index = 0;
    const auto script = [&](const Model& model) {
        ModelBatch batch(model);
        constexpr uint64_t kKept = 18;  // Then not every release meets the member's name.
        batch.add(++batches % 2 == 0 && index > kKept ? RaftChange::compact_to(2, index - kKept)
                                                      : RaftChange::append(2, ++index, 1, filler));
        return batch;
    };
    for (const CrashPoint& point : search.run({.batches = 120, .script = script}))
        search.check(point);
}

struct Medium {
    const char* name;
    Domain domain;
    uint64_t segment_bytes;
};

class RaftCrash : public testing::TestWithParam<Medium> {
  protected:
    SearchOptions options_ = options_for(GetParam().domain, GetParam().segment_bytes);
};
INSTANTIATE_TEST_SUITE_P(Media, RaftCrash,
                         testing::Values(Medium{"CacheLine", Domain::cache_line, 2048},
                                         Medium{"Page", Domain::page, 4096}),
                         [](const auto& medium) { return medium.param.name; });

TEST_P(RaftCrash, EveryImageHasAPrefixWithAllAcknowledgedBatches) {
    Search search(options_);
    const Coverage& coverage = search.coverage();
    crash_repeatedly(search, is_full_suite() ? 20 : 2);
    // Some seeds need more rounds to meet the rare cases.
    for (int more = 0; more < 20 && coverage.batches_cut * coverage.large_records_cut == 0; ++more)
        crash_repeatedly(search, 1);
    std::cout << coverage.text() << '\n';
    EXPECT_GT(coverage.images_without_batch, 100U);
    EXPECT_GT(coverage.relocated_entries, 0U);
    EXPECT_GT(coverage.batches_cut, 0U);
    EXPECT_GT(coverage.large_records_cut, 0U);
    EXPECT_GT(coverage.removals, 0U);
}

TEST_P(RaftCrash, AFullPoolCanBeCompactedAfterEveryCrash) {
    options_.fills_pool = true;
    Search search(options_);
    crash_repeatedly(search, is_full_suite() ? 10 : 1);
    for (int more = 0; more < 20 && search.coverage().refusals == 0; ++more)
        crash_repeatedly(search, 1);
    std::cout << search.coverage().text() << '\n';
    EXPECT_GT(search.coverage().refusals, 0U);
}

TEST_P(RaftCrash, ASegmentIsReleasedOnlyAfterItsCompactionIsDurable) {
    Search search(options_);
    search.restart_after_kill(search.run({}).back());
    compact_ever_later(search, options_.segment_bytes);
    std::cout << search.coverage().text() << '\n';
    EXPECT_GT(search.coverage().relocated_entries, 0U);
}

TEST_P(RaftCrash, AReleaseWithoutCopiesAlsoWaitsForItsCompaction) {
    Search search(options_);
    search.restart_after_kill(search.run({}).back());
    compact_whole_segments(search, options_.segment_bytes);
    EXPECT_GT(search.coverage().images_without_batch, 0U);
}

// The changes of the tables have no crash point here, so the test leaves each state between them.
TEST_P(RaftCrash, TheFirstOpenGoesOnAfterAnyOfItsSteps) {
    options_.images_per_crash_point *= 4;
    for (int steps = 0; steps <= 3; ++steps) {
        SCOPED_TRACE(steps);
        Search search(options_);
        {
            Log log = must(search.pool().open());
            if (steps >= 1) must(log.add_stream(raft::kStreamName, Writers::many));
            if (steps >= 2) must(log.add_service(raft::kStreamName, raft::kStreamName));
            if (steps >= 3) must(log.new_life(log.services().at(0).service));
        }
        for (const uint64_t batches : {0, 2})
            check_and_restart(search, search.run({search.random(), batches}), SIZE_MAX);
        std::cout << search.coverage().text() << '\n';
        EXPECT_GT(search.coverage().images_without_batch, 0U);
    }
}

// The same run is repeated, and each of its syncs fails in turn. The next process finds the page
// cache as that run left it, and what it shows must then survive a power failure.
TEST(RaftFailingSync, LosesNoAcknowledgedBatch) {
    Search search(options_for(Domain::page, 4096));
    const Coverage& coverage = search.coverage();
    const auto is_covered = [&] {
        return coverage.failed_completions > 0 && coverage.failed_syncs.contains(Site::mark_fence);
    };
    for (int round = 0; round < (is_full_suite() ? 20 : 1) || (round < 40 && !is_covered());
         ++round) {
        const std::vector<CrashPoint> before = search.run({search.random(), 200});
        const CrashPoint& start = before[before.size() - 1 - search.random() % 20];
        const uint64_t seed = search.random();
        for (uint64_t failing = 0;; ++failing) {
            SCOPED_TRACE("round " + std::to_string(round) + ", sync " + std::to_string(failing));
            search.restart_after_kill(start);
            const std::vector<CrashPoint> points = search.run({seed, 30, failing});
            if (!points.back().follows_failed_sync) break;
            for (const CrashPoint& point : points)
                if (point.follows_failed_sync) search.check(point);
            search.restart_after_kill(points.back());
            for (const CrashPoint& point : search.run({search.random(), 2})) search.check(point);
        }
        search.restart_after_kill(start);
    }
    std::cout << coverage.text() << '\n';
    EXPECT_TRUE(is_covered());
}

// The force of the close frame may be followed by a sync that prepares spare segments.
TEST(RaftFailingSync, AfterTheCloseFrameFailsTheClose) {
    Search search(options_for(Domain::page, 4096));
    std::vector<CrashPoint> before = search.run({});
    for (int round = 0; round < 2000; ++round) {
        const RunOptions options{search.random(), 5};
        search.restart_after_kill(before.back());
        std::vector<CrashPoint> points = search.run(options);
        // The last two points are the sync of the recorded end, and the end of the run.
        if (!points[points.size() - 3].where.starts_with("header_")) {
            before = std::move(points);
            continue;
        }
        // Each run checks the result of its close.
        for (uint64_t failing = 0; failing < points.size(); ++failing) {
            search.restart_after_kill(before.back());
            search.run({options.seed, options.batches, failing});
        }
        return;
    }
    FAIL() << "no close has prepared a segment";
}

struct MutantCase {
    const char* name;
    Mutant mutant;
    bool needs_crash;  // The others already corrupt the index of the running store.
};

class RaftMutant : public testing::TestWithParam<MutantCase> {
  protected:
    void TearDown() override { raft::switched_on = Mutant::none; }

    // Returns the first violation, or nothing.
    static std::string violation_on(Domain domain, uint64_t segment_bytes) {
        const Mutant mutant = GetParam().mutant;
        Search search(options_for(domain, segment_bytes));
        // The first open writes too, and must not be the only one to show the other mutants.
        raft::switched_on = Mutant::none;
        if (mutant != Mutant::member_not_forced) search.restart_after_kill(search.run({}).back());
        raft::switched_on = mutant;
        try {
            if (mutant == Mutant::only_copies_forced)
                compact_whole_segments(search, segment_bytes);
            else
                crash_repeatedly(search, 20);
        } catch (const std::exception& error) {
            const std::string violation = error.what();
            std::cout << "after " << search.coverage().images
                      << " images: " << violation.substr(0, violation.find('\n')) << '\n';
            return error.what();
        }
        return "";
    }
};
INSTANTIATE_TEST_SUITE_P(
    Each, RaftMutant,
    testing::Values(MutantCase{"BatchNotAtomic", Mutant::batch_not_atomic, true},
                    MutantCase{"WriteNotForced", Mutant::write_not_forced, true},
                    MutantCase{"CompletionBeforeForce", Mutant::completion_before_force, true},
                    MutantCase{"MemberNotForced", Mutant::member_not_forced, true},
                    MutantCase{"OnlyCopiesForced", Mutant::only_copies_forced, true},
                    MutantCase{"ReleaseBeforeForce", Mutant::release_before_force, true},
                    MutantCase{"RelocatedEntryTruncates", Mutant::relocated_entry_truncates, false},
                    MutantCase{"RelocatedBoundsStale", Mutant::relocated_bounds_stale, false},
                    MutantCase{"DeadItemRelocated", Mutant::dead_item_relocated, false}),
    [](const auto& one) { return one.param.name; });

TEST_P(RaftMutant, IsCaught) {
    std::vector<std::string> violations = {violation_on(Domain::page, 4096)};
    // On persistent memory write_async forces at once, so one thread leaves no batch unforced.
    if (GetParam().mutant != Mutant::only_copies_forced)
        violations.push_back(violation_on(Domain::cache_line, 2048));
    for (const std::string& violation : violations) {
        EXPECT_NE(violation, "");
        EXPECT_TRUE(!GetParam().needs_crash || violation.starts_with("power failure at "));
    }
}

}  // namespace
}  // namespace cinnabar::raft_crash
