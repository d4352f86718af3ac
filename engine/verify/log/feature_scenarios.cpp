// Large records, atomic batches, truncation, growth and the mirror. A segment of these pools holds
// a link and 23 more lines, and a record of more than 352 bytes is large.
#include "verify/log/scenario_bodies.hpp"

#include "crashkit/sim/scheduler.hpp"
#include "verify/log/carried.hpp"
#include "verify/log/feature_trial.hpp"
#include "verify/log/mirrored.hpp"

namespace cinnabar::trials {

namespace {

namespace step {

using Step = FeatureTrial::Step;

constexpr Durability kForced = Durability::forced;
constexpr Durability kLazy = Durability::lazy;

Step written_by(Life::Write write, size_t length, Durability durability) {
    return [=, write = std::move(write)](Life& life, History& history) {
        return life.append_by(write, history, "s", length, {.durability = durability}).map([](Lsn) {
        });
    };
}

Step record(size_t length, Durability durability = kForced) {
    return [=](Life& life, History& history) {
        return life.append(history, "s", length, durability).map([](Lsn) {});
    };
}

// Another thread writes the pieces, and this one finishes the record.
Result<Lsn> write_in_two_threads(ReadableStream& core, Bytes bytes, const AppendOptions& options) {
    Result<void> done = core.writer()->begin_record(options);
    if (done)
        sim::run_interleaved(1, {[] {}, [&] { done = core.writer()->continue_record(bytes); }});
    return done.and_then([&] { return core.writer()->finish_record(); });
}

Step batch(std::vector<size_t> lengths, Durability durability = kForced) {
    return [=, lengths = std::move(lengths)](Life& life, History& history) {
        return life.append_atomically(history, "s", lengths, durability).map([](Lsn) {});
    };
}

Step abandoned(size_t length) {
    return
        [=](Life& life, History&) { return write_abandoned(*life.engine().stream("s"), length); };
}

// Streams a record that the pool has no room for.
Result<void> overflow(Life& life, History&) {
    auto done = write_abandoned(*life.engine().stream("s"), life.engine().segments_total() * kSpan);
    if (done) return fail(Errc::invalid_argument, "a record larger than the pool is accepted");
    return done.error().code == Errc::full ? Result<void>{} : done;
}

// Keeps the first `count` records.
Step truncate_to(size_t count) {
    return [=](Life& life, History& history) {
        return life.truncate_after(history, "s", history["s"].appended.at(count - 1).lsn);
    };
}

// Releases the first segment, which the log has left.
Result<void> release(Life& life, History& history) {
    return life.release(history, ServiceId{1}, Lsn{kSpan});
}

// Takes the engine's steps of a growth. A pool that has grown already stays as it is.
Result<void> grow(Life& life, History&) {
    pool::Grown grown{std::make_shared<const pool::Space>(life.pool().grown_space()),
                      format::superblock_of(*life.pool().space().catalogue)};
    grown.superblock.extents[0].segment_count = static_cast<uint32_t>(grown.space->segments.size());
    // The file grows after the first call, and new segments are used after the second.
    const auto demand_durable_superblocks = [&] {
        const format::Catalogue& catalogue = *life.pool().space().catalogue;
        for (const auto* copy : {&catalogue.superblock_a, &catalogue.superblock_b}) {
            const Bytes bytes = std::as_bytes(std::span(copy, 1));
            life.medium().seal(bytes.data(), bytes.size());
            life.medium().unseal(bytes.data(), bytes.size());
        }
    };
    return life.engine()
        .prepare_growth()
        .map(demand_durable_superblocks)
        .and_then([&] { return life.engine().add_segments(grown); })
        .map(demand_durable_superblocks);
}

}  // namespace step

// A large record is copied out of the oldest segment, across a segment's end, and then released.
std::string relocating_a_large_record(Trial& trial) {
    OneStream setup(without_spares(trial), {.segments = 3, .age = Age::zero, .seed = trial.seed});
    const ServiceId keeper = setup.add_service();
    if (auto opened = setup.life.open(); !opened) return opened.error().message;
    Carried carried(setup);
    const auto lsn = carried.append(360, {});
    if (!lsn) return lsn.error().message;
    carried.state.undecided[lsn->value] = *lsn;
    for (const size_t length : {352, 352, 352, 352, 352})
        if (auto next = carried.append(length, {}); !next) return next.error().message;
    Explorer explorer(trial, setup.life, carried.check());
    const auto done =
        carried.carry_oldest().and_then([&] { return carried.release_oldest(keeper); });
    if (done) explorer.look("after the release");
    return done || !explorer.failure.empty() ? explorer.failure : done.error().message;
}

}  // namespace

// The first follows a lazy record, and the second crosses into the next segment.
std::string large_records(Trial& trial) {
    const std::string wrong =
        FeatureTrial(trial, {.segments = 3})
            .lose_power_in({step::record(24, step::kLazy), step::record(353 + trial.seed % 30),
                            step::record(300), step::written_by(write_streamed, 500, step::kLazy),
                            step::record(24),
                            step::written_by(step::write_in_two_threads, 90, step::kForced)});
    return wrong.empty() ? relocating_a_large_record(trial) : wrong;
}

// The last batch holds a large record, and crosses into the next segment.
std::string atomic_batches(Trial& trial) {
    return FeatureTrial(trial, {.segments = 2})
        .lose_power_in({step::batch({24, 40 + trial.seed % 50}), step::batch({24, 24}, step::kLazy),
                        step::record(24), step::record(300), step::batch({24, 360, 24})});
}

// A record of one line takes the place of the run frame, so that the old pieces would follow it.
std::string abandoning(Trial& trial) {
    std::string wrong =
        FeatureTrial(trial, {.segments = 2})
            .lose_power_in({step::record(24, step::kLazy), step::abandoned(24), step::record(24)});
    if (!wrong.empty()) return wrong;
    const SimPool::Options pool{.segments = 3, .age = Age::zero};
    const FeatureTrial::Steps before{step::record(352), step::record(352), step::record(352),
                                     step::record(160)};
    // The last record crosses into an ordinal that the abandoned one had linked.
    const FeatureTrial::Steps after{step::record(24), step::record(90)};
    wrong = FeatureTrial(trial, pool, before).lose_power_in({step::overflow, after[0], after[1]});
    return wrong.empty()
               ? FeatureTrial(trial, pool, before).kill_in({step::abandoned(50)}, 7, after)
               : wrong;
}

// The next run appends single lines where the torn run began, and then a batch of its own.
std::string interrupted_runs(Trial& trial) {
    const SimPool::Options pool{.segments = 2, .age = Age::zero};
    const FeatureTrial::Steps before{step::record(352), step::record(352), step::record(352)};
    const FeatureTrial::Steps work{step::batch({24, 360})};
    const FeatureTrial::Steps after{step::record(24), step::batch({24, 24})};
    const std::string wrong = FeatureTrial(trial, pool, before).kill_in(work, 7, after);
    return wrong.empty() ? FeatureTrial(trial, pool, before).lose_power_twice(work, 101, after)
                         : wrong;
}

// The first truncation discards a lazy record and a large one in two segments. The second splits a
// batch.
std::string truncating(Trial& trial) {
    return FeatureTrial(trial, {.segments = 2, .age = Age::zero},
                        {step::record(352), step::record(352), step::record(352), step::record(24),
                         step::record(360)})
        .lose_power_in({step::record(24, step::kLazy), step::truncate_to(3),
                        step::batch({24, 24, 24}), step::truncate_to(4), step::record(24)});
}

// The range is a pad and three records in two segments. Power also fails while recovery finishes
// it.
std::string interrupted_truncation(Trial& trial) {
    const SimPool::Options pool{.segments = 2, .age = Age::zero};
    const FeatureTrial::Steps before{step::record(352), step::record(352), step::record(352),
                                     step::record(160), step::record(24),  step::record(90),
                                     step::record(24)};
    const FeatureTrial::Steps work{step::truncate_to(4)};
    const FeatureTrial::Steps after{step::record(24)};
    const std::string wrong = FeatureTrial(trial, pool, before).kill_in(work, 3, after);
    return wrong.empty() ? FeatureTrial(trial, pool, before).lose_power_twice(work, 23, after)
                         : wrong;
}

// The pool's only segment is full, so the next record is in a new one.
std::string growing(Trial& trial) {
    const SimPool::Options pool{.segments = 1, .age = Age::zero, .segments_to_add = 1};
    const FeatureTrial::Steps before{step::record(352), step::record(352), step::record(352),
                                     step::record(280)};
    const FeatureTrial::Steps work{step::grow, step::record(24)};
    const std::string wrong = FeatureTrial(trial, pool, before).lose_power_in(work);
    return wrong.empty() ? FeatureTrial(trial, pool, before).kill_in({step::grow}, 1, work) : wrong;
}

// The log crosses into its second segment, and then into the first again.
std::string mirroring(Trial& trial) {
    trial.life.opener = open_mirrored;
    const FeatureTrial::Steps three(3, step::record(352));
    const FeatureTrial::Steps crossing{step::record(24, step::kLazy), step::record(160),
                                       step::record(90)};
    std::string wrong = FeatureTrial(trial, {.segments = 2}, three).lose_power_in(crossing);
    FeatureTrial::Steps full(6, step::record(352));
    full.push_back(step::record(280));
    if (wrong.empty())
        wrong = FeatureTrial(trial, {.segments = 2}, full)
                    .lose_power_in({step::release, step::record(24), step::batch({24, 24}),
                                    step::truncate_to(9)});
    return wrong;
}

// Power also fails while the two files are being reconciled.
std::string interrupted_mirroring(Trial& trial) {
    trial.life.opener = open_mirrored;
    const SimPool::Options pool{.segments = 2, .age = Age::zero};
    const FeatureTrial::Steps before{step::record(352), step::record(352), step::record(352),
                                     step::record(160)};
    const FeatureTrial::Steps work{step::record(24), step::record(90), step::truncate_to(5)};
    const FeatureTrial::Steps after{step::record(24)};
    const std::string wrong = FeatureTrial(trial, pool, before).kill_in(work, 5, after);
    return wrong.empty() ? FeatureTrial(trial, pool, before).lose_power_twice(work, 47, after)
                         : wrong;
}

}  // namespace cinnabar::trials
