#include "verify/log/feature_trial.hpp"

#include "log/recovery/scan.hpp"
#include "verify/log/kill_points.hpp"
#include "verify/log/mirrored.hpp"

namespace cinnabar::trials {

namespace {

std::string run_steps(const FeatureTrial::Steps& steps, Life& life, History& history) {
    for (const FeatureTrial::Step& step : steps)
        if (auto done = step(life, history); !done) return done.error().message;
    return "";
}

SimPool pool_with_stream(SimPool::Options options, uint64_t seed, bool is_mirrored) {
    options.seed = seed;
    SimPool pool(options);
    const uint32_t stream = pool.add_stream("s", true);
    if (!is_mirrored) return pool;
    pool.add_service(stream, "keeper");
    pool.add_mirror();
    return pool;
}

// Dead frames count too, because an older release would scan them.
bool has_run_frames(const pool::Space& space) {
    for (uint32_t segment = 0; segment < space.segments.size(); ++segment) {
        const log::SegmentHead head = log::read_head(space, segment);
        if (!head.linked || head.link.stream != 1) continue;
        const auto life = life_of(space, segment, head.header.generation, head.base_lsn);
        for (format::FrameCursor frame(life, {0, UINT64_MAX}); frame; frame.next())
            if (frame->is_valid() && (frame->type() == format::FrameType::run ||
                                      frame->type() == format::FrameType::piece))
                return true;
    }
    return false;
}

// A reader skips such pieces, so the oracle would not see them.
std::string find_stray_piece(ReadableStream& core) {
    log::FrameSource frames(core);
    log::LastRun run;
    for (uint64_t lsn = core.low_water(); lsn < core.appended();) {
        const auto seen = frames.frame_at(lsn);
        if (!seen) return seen.error().message;
        run.see(*seen);
        if (seen->header.type() == format::FrameType::piece && !run.contains(lsn))
            return "a piece of an abandoned record is recovered at LSN " + std::to_string(lsn);
        lsn += seen->frame_bytes;
    }
    return "";
}

}  // namespace

FeatureTrial::FeatureTrial(Trial& trial, SimPool::Options pool, const Steps& before)
    : trial_(trial),
      segments_(pool.segments),
      pool_(pool_with_stream(pool, trial.seed, trial.life.opener != nullptr)),
      life_(pool_, without_spares(trial)) {
    history_["s"];
    wrong_ = recover(pool_, life_);
    if (wrong_.empty()) wrong_ = run_steps(before, life_, history_);
}

std::string FeatureTrial::check_features(const SimPool& image) const {
    const pool::Space& space = image.space();
    uint64_t used = has_run_frames(space) ? format::kRunsFeature : 0;
    if (pool::unfinished_truncation(space, 1).end != 0) used |= format::kTruncationFeature;
    if (space.segments.size() > segments_) used |= format::kGrownFeature;
    bool has_copy = false;
    for (const auto* copy : {&space.catalogue->superblock_a, &space.catalogue->superblock_b}) {
        if (copy->sum != format::superblock_sum(*copy)) continue;
        has_copy = true;
        if (const uint64_t missing = used & ~copy->incompatible_features; missing != 0)
            return "a superblock lacks the mask " + std::to_string(missing) + " of features in use";
    }
    return has_copy ? "" : "no superblock verifies";
}

std::string FeatureTrial::check_image(const SimPool& pool, sim::Image& image,
                                      const History& history) const {
    Crashed crashed(pool, image, life_.options());
    const bool is_mirrored = pool.space().mirror != nullptr;
    std::string wrong = check_features(crashed.pool);
    if (wrong.empty() && is_mirrored) wrong = check_each_file(crashed.life, history);
    if (wrong.empty()) wrong = recover_and_compare(crashed.pool, crashed.life, history);
    if (wrong.empty() && is_mirrored) wrong = check_equal_files(crashed.life);
    if (wrong.empty()) wrong = find_stray_piece(*crashed.life.any_engine().stream("s"));
    const format::Catalogue& catalogue = *crashed.pool.space().catalogue;
    if (wrong.empty() && catalogue.superblock_a != catalogue.superblock_b)
        wrong = "the superblocks differ after recovery";
    return wrong;
}

std::string FeatureTrial::restart(Life& next, const Steps& after) {
    History history = history_;
    Explorer explorer(trial_, next,
                      [&](sim::Image& image) { return check_image(next.pool(), image, history); });
    std::string wrong = recover(next.pool(), next);
    if (wrong.empty()) wrong = deliver(next, history);
    if (wrong.empty()) wrong = run_steps(after, next, history);
    if (wrong.empty()) explorer.look("at the end of the next run");
    return explorer.failure.empty() ? wrong : explorer.failure;
}

std::string FeatureTrial::lose_power_in(const Steps& work) {
    if (!wrong_.empty()) return wrong_;
    Explorer explorer(trial_, life_,
                      [this](sim::Image& image) { return check_image(pool_, image, history_); });
    const std::string wrong = run_steps(work, life_, history_);
    if (wrong.empty()) explorer.look("at the end");
    return explorer.failure.empty() ? wrong : explorer.failure;
}

std::string FeatureTrial::kill_in(const Steps& work, uint64_t stride, const Steps& after) {
    if (!wrong_.empty()) return wrong_;
    std::string failure;
    const KillPoints points(life_.medium(), stride, trial_.seed, [&](const KillPoints::Kill& kill) {
        if (!failure.empty()) return;
        SimPool pool(pool_, pool_.bytes());
        Life next(pool, life_);
        kill.put(next.medium(), pool.bytes());
        pool.read_extents();
        if (const std::string wrong = restart(next, after); !wrong.empty())
            failure = kill.where + ": " + wrong;
    });
    const std::string wrong = run_steps(work, life_, history_);
    return failure.empty() ? wrong : failure;
}

std::string FeatureTrial::lose_power_twice(const Steps& work, uint64_t stride, const Steps& after) {
    if (!wrong_.empty()) return wrong_;
    uint64_t turn = trial_.seed;
    // The trial does not count this explorer's images, because most of them are skipped.
    Explorer explorer(
        life_,
        [&](sim::Image& image) -> std::string {
            if (++turn % stride != 0) return "";
            SimPool pool(pool_, image.image());
            Life next(pool, life_.options());
            return restart(next, after);
        },
        trial_.levels);
    const std::string wrong = run_steps(work, life_, history_);
    return explorer.failure.empty() ? wrong : explorer.failure;
}

}  // namespace cinnabar::trials
