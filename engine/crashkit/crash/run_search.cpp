// Which images a run tries at a crash point, and when.
//
// The options select a fixed set of images for each crash point. Without a deadline, the run tries
// the whole set at once. With a deadline it searches in passes: the first tries a few images of
// each set while the workload runs, and each later pass tries four times as many. No image is
// recovered twice, and a search that finishes in time has tried exactly the same sets.
#include "crashkit/crash/budget.hpp"
#include "crashkit/crash/run.hpp"

namespace cinnabar::crash {

void Run::explore(const std::string& where) {
    if (wanted_) return wanted_->crash_point == point_.number ? capture() : void();
    sim::Explored explored;
    if (earlier_) {
        verdicts_.clear();
        explored = show_earlier([&] { return visit(where); });
    } else {
        explored = show_levels(where, passes_ ? sim::kFirstPassImages : UINT64_MAX);
        if (is_partial_ && !is_done() &&
            !postponed_.add(point_, where, *pending_, live_, passes_->postponed_bytes_max) &&
            has_time())
            explored = show_levels(where, UINT64_MAX);
        if (is_partial_) ++unfinished_;
    }
    explored.images = point_.tried;
    explored_.add(explored);
}

// Tries about `depth` images of the crash point's set.
sim::Explored Run::show_levels(const std::string& where, uint64_t depth) {
    verdicts_.clear();
    const sim::ExploreOptions options = budget_of(options_, point_.number, depth);
    const bool is_first_pass = point_.tried == 0;
    if (inserted_ && is_first_pass) {
        const sim::LevelCounts images = sim::images_at_most(*pending_, options);
        if (!sim::selection_of(images, point_.states_log10, options).shows_all_of(images))
            show_own_lines(where);
    }
    is_partial_ = false;
    sim::Explored explored = sim::explore(live_, *pending_, *image_, options, [&] {
        if (passes_ && !point_.hashes.insert(image_->hash()).second) return true;
        if (is_first_pass || has_time()) return visit(where);
        is_partial_ = true;
        return false;
    });
    is_partial_ = is_partial_ || explored.is_partial;
    if (is_partial_) explored.repeated = 0;  // The last pass counts them.
    return explored;
}

// Sets what the images of `point_` are built from.
void Run::set_source(const sim::PendingLines& pending, std::span<const std::byte> live) {
    pending_ = point_.by_sectors ? &point_.by_sectors->proxies : &pending;
    live_ = live;
    image_->use_sectors(point_.by_sectors ? &point_.by_sectors->sectors : nullptr);
}

bool Run::has_time() {
    is_out_of_time_ = std::chrono::steady_clock::now() >= passes_->deadline;
    return !is_out_of_time_;
}

void Run::deepen() {
    bool has_more = unfinished_ > 0;
    for (uint64_t depth = sim::next_pass(sim::kFirstPassImages); has_more;
         depth = sim::next_pass(depth)) {
        has_more = false;
        ++pass_;
        postponed_.for_each([&](Postponed::Entry& entry, std::span<const std::byte> live) {
            if (is_done() || !has_time()) return;
            resume(entry, live, depth);
            has_more = has_more || !entry.is_finished;
        });
    }
    if (pass_ > 1 && look_) look_(false);
}

void Run::resume(Postponed::Entry& entry, std::span<const std::byte> live, uint64_t depth) {
    if (passes_->rewind && !passes_->rewind(entry.point.bytes_printed)) {
        unavailable_ = Error{Errc::io, "no space for a copy of the workload's output", {}, {}};
        return;
    }
    const auto begin = std::chrono::steady_clock::now();
    const uint64_t tried_before = entry.point.tried;
    point_ = std::move(entry.point);
    set_source(entry.pending, live);
    if (look_) look_(true);
    explored_.repeated += show_levels(entry.where, depth).repeated;
    explored_.images += point_.tried - tried_before;
    entry.is_finished = !is_partial_;
    if (entry.is_finished)
        --unfinished_;
    else
        entry.point = std::move(point_);
    report_.seconds +=
        std::chrono::duration<double>(std::chrono::steady_clock::now() - begin).count();
}

}  // namespace cinnabar::crash
