// A run over a region or a mapped file, as the search sees it. Each walk plays the run's events.
#include <algorithm>

#include "crashkit/explain/earlier.hpp"
#include "crashkit/explain/violation.hpp"
#include "crashkit/mapped/known_losses.hpp"
#include "crashkit/mapped/mapped_explainer.hpp"
#include "crashkit/mapped/mapped_subject.hpp"
#include "crashkit/mapped/point_turns.hpp"

namespace cinnabar::crash {

namespace {

constexpr uint64_t kCheckedEvery = 16;  // images, for one that is recovered three times
constexpr uint64_t kImagesInRecoveryMax = 200, kRandomImagesInRecovery = 20;  // at a crash point
constexpr int kRecoveriesInTimeLeft = 10;
constexpr const char* kInjectionStopped = "crash injection into recovery stopped: ";

// What a search is for, if not for a whole run. At most one of the two is set.
struct Purpose {
    const char* stage = "";  // It begins the progress.
    std::optional<explain::Fix> fix = {};
    std::optional<explain::Earlier> earlier = {};
};

class MappedExecution final : public Execution {
  public:
    MappedExecution(const MappedSubject& subject, Options options, const SearchLimits& limits,
                    Purpose purpose = {})
        : subject_(subject),
          options_(std::move(options)),
          limits_(limits),
          purpose_(std::move(purpose)) {}

    Search& search() { return search_; }
    const std::optional<Error>& error() const { return judge_.error(); }
    Report report() const;  // It has no violations.

    void walk() override;
    void finish() override;
    bool try_fix(Explanation& found) override;

  private:
    void take(const Event& event);
    void visit(const std::string& where);
    void deepen(const MappedPoint& point);
    bool is_sampled(const MappedPoint& point) const;  // in this pass
    void probe(const MappedPoint& point, const std::set<uint64_t>& lines);
    void recover(const MappedPoint& point);
    void add_failure(const MappedPoint& point, const Verdict& verdict);
    void crash_recovery(const MappedPoint& point);
    void search_recovery(const MappedPoint& point, const Play& recovery, const Violation& crash);
    void remark(const std::string& rule);
    Options options_of_rerun() const;
    SearchLimits limits_with(std::chrono::milliseconds time_max) const;

    const MappedSubject& subject_;
    const Options options_;
    const SearchLimits limits_;
    const Purpose purpose_;
    Search search_{*this, options_, limits_};
    MappedJudge judge_{subject_};
    MappedExplainer explainer_{subject_, options_, judge_};
    std::optional<MappedModel> model_;
    std::optional<PointTurns> turns_;
    KnownLosses known_losses_;            // It stays empty unless the search keeps going.
    sim::SparseBytes* memory_ = nullptr;  // of the image, shared with the workers
    Report report_;                       // what the search does not count
    uint64_t probes_ = 0;
    uint64_t written_images_ = 0;
    uint64_t failing_in_recoveries_ = 0;
};

void MappedExecution::walk() {
    model_.reset();
    if (subject_.is_recorded && !purpose_.earlier && !turns_)
        turns_.emplace(subject_.play, purpose_.fix, options_.seed);
    const auto played = subject_.play([this](const Event& event) { take(event); });
    if (!played) judge_.fail(played.error());
    report_.operations = subject_.history.operations().size();
}

void MappedExecution::take(const Event& event) {
    if (event.kind == Event::Kind::problem) {
        if (search_.walks() == 1 && !purpose_.earlier)
            search_.add_problem(static_cast<ViolationKind>(event.number), event.text);
    } else if (event.kind == Event::Kind::error) {
        judge_.fail({static_cast<Errc>(event.number), event.text, {}, {}});
    } else if (event.kind == Event::Kind::attach) {
        const auto memory = subject_.workers.image(event.number);
        if (!memory) return judge_.fail(memory.error());
        memory_ = *memory;
        model_.emplace(
            event, [this](const std::string& where) { visit(where); }, purpose_.fix,
            !options_.page_folder.empty());
    } else if (model_ && !error()) {
        model_->apply(event);
    }
}

void MappedExecution::visit(const std::string& where) {
    const uint64_t number = model_->crash_points();
    if (purpose_.earlier && number >= purpose_.earlier->before) return;
    if (!search_.is_open(number, turns_ ? turns_->delay_of(number) : 0)) return;
    const auto begin = TimeBudget::Clock::now();
    sim::Image image(*memory_);
    const sim::PendingLines& lines = model_->pending_for(image);
    judge_.move_to(model_->printed());
    if (purpose_.earlier)
        return probe({*model_, where, lines, lines, image}, purpose_.earlier->lines);
    // A new cause closes the point, which may have further ones.
    for (size_t causes = SIZE_MAX; causes != known_losses_.size();) {
        causes = known_losses_.size();
        search_.reopen(number);
        const auto rest = known_losses_.rest_of(lines, *model_);
        deepen({*model_, where, lines, rest ? *rest : lines, image});
    }
    report_.seconds += std::chrono::duration<double>(TimeBudget::Clock::now() - begin).count();
}

void MappedExecution::deepen(const MappedPoint& point) {
    // A budget must not hide that the violation's own lines still fail with the fix.
    if (purpose_.fix && search_.pass() == 1 && is_sampled(point)) {
        probes_ = 0;
        probe(point, purpose_.fix->own_lines);
    }
    const Search::Point searched{model_->crash_points(), model_->live(), point.lines, point.image,
                                 [&] { recover(point); }};
    // The states of the lines that become durable here cannot be tried later. So lines that are
    // never flushed, such as locks and libpmemobj's header, must not crowd them out of a sample.
    sim::PendingLines settling = model_->settling_lines();
    if (auto rest = known_losses_.rest_of(settling, *model_)) settling = std::move(*rest);
    if (!settling.empty() && settling.size() < point.lines.size() && is_sampled(point))
        search_.deepen_with_focus(searched, settling);
    else
        search_.deepen(searched);
    search_.lose_recent_lines(searched);
}

bool MappedExecution::is_sampled(const MappedPoint& point) const {
    const sim::ExploreOptions budget = search_.budget_at(model_->crash_points());
    const sim::LevelCounts images = sim::images_at_most(point.lines, budget);
    return !sim::selection_of(images, sim::states_log10(point.lines), budget).shows_all_of(images);
}

// These images are not counted, because the search may come to them too.
void MappedExecution::probe(const MappedPoint& point, const std::set<uint64_t>& lines) {
    point.image.begin(model_->live(), point.lines);
    explain::show_earlier(lines, point.lines, point.image, [&] {
        if (probes_++ >= options_.images_per_crash_point_max || !search_.admits(true)) return false;
        if (const auto verdict = judge_.judge(false); !verdict.what.empty())
            add_failure(point, verdict);
        return true;
    });
}

void MappedExecution::recover(const MappedPoint& point) {
    const bool check = search_.images() % kCheckedEvery == 1;
    const bool may_crash = subject_.record_recovery &&
                           failing_in_recoveries_ < options_.violations_max &&
                           report_.recoveries_crashed < options_.recovery_crashes_max &&
                           (check || search_.images_at(model_->crash_points()) == 1);
    const auto judgement = judge_.judge(check, may_crash);
    if (!judgement.what.empty())
        add_failure(point, judgement);
    else if (judgement.is_written)
        crash_recovery(point);
    if (error()) search_.stop();
    if (subject_.on_progress) subject_.on_progress(purpose_.stage, search_);
}

// Only some images are recovered twice, so an earlier failure of a second recovery may be missed.
void MappedExecution::add_failure(const MappedPoint& point, const Verdict& verdict) {
    const uint64_t number = model_->crash_points();
    const auto explain = [&](bool is_last) {
        const bool is_first = verdict.kind != ViolationKind::not_idempotent &&
                              verdict.kind != ViolationKind::not_deterministic &&
                              !purpose_.earlier && search_.has_tried_all_before(number);
        // A search that keeps going comes to a second mistake of this image by itself.
        std::vector<Explanation> all = explainer_.explain(
            point, verdict, explainer_.crash_at(point, is_first), is_last || limits_.keeps_going);
        if (limits_.keeps_going) known_losses_.add(all.front().finding);
        return all;
    };
    if (!limits_.keeps_going) return search_.add_failure({number, verdict, explain});
    // No image loses a known store, so even a failure in the same words has another cause.
    search_.add_failure({number, verdict, explain, [](const Explanation&) { return false; }});
    search_.close(number);
}

// It takes all of the first images, and then every second, fourth and so on, in eight parts, so
// that some crashes are left for the end of the run.
void MappedExecution::crash_recovery(const MappedPoint& point) {
    const uint64_t part = 8 * report_.recoveries_crashed / options_.recovery_crashes_max;
    if (written_images_++ % (uint64_t{1} << part) != 0) return;
    if (report_.recovery_images > search_.images()) return;
    // Such a search may end by its time before its first pass does.
    if (limits_.keeps_going &&
        report_.recovery_seconds * kRecoveriesInTimeLeft > search_.time().elapsed_seconds())
        return;
    const auto begin = TimeBudget::Clock::now();
    explain::Replay token;
    token.build = model_->build();
    token.workload = model_->shape();
    token.crash_point = model_->crash_points();
    explain::Lines survived;
    for (const auto& [line, stores] : point.all_lines) {
        const sim::Line value =
            point.lines.contains(line) ? point.image.line(line) : stores.newest();
        if (value != stores.durable) survived[line] = value;
    }
    token.set_lines(point.all_lines, survived);
    token.sum = explain::sum_of(memory_->view());
    Violation crash = explainer_.crash_at(point, false);
    crash.replay = token.text();

    const sim::SparseBytes image(memory_->view());
    ++report_.recoveries_crashed;
    if (const auto recovery = subject_.record_recovery(image.view(), model_->domain()))
        search_recovery(point, *recovery, crash);
    else if (!recovery.error().message.empty())
        remark(kInjectionStopped + recovery.error().message);
    // The recovery may have resized its file.
    if (const auto memory = subject_.workers.image(image.size()))
        (*memory)->assign(image.view());
    else
        judge_.fail(memory.error());
    report_.recovery_seconds +=
        std::chrono::duration<double>(TimeBudget::Clock::now() - begin).count();
}

// What the recovery can leave must pass with the history and the output of the first crash.
void MappedExecution::search_recovery(const MappedPoint& point, const Play& recovery,
                                      const Violation& crash) {
    const History none;
    const MappedSubject subject{
        .play = recovery,
        .workers = subject_.workers,
        .check = [this](auto digest, auto&) { return subject_.check(digest, subject_.history); },
        .history = none,
        .on_progress = subject_.on_progress};
    Options options = options_;
    options.images_per_crash_point_max =
        std::min(options.images_per_crash_point_max, kImagesInRecoveryMax);
    options.random_images = std::min(options.random_images, kRandomImagesInRecovery);
    options.violations_max -= failing_in_recoveries_;
    const int shares = kRecoveriesInTimeLeft * (limits_.keeps_going ? kRecoveriesInTimeLeft : 1);
    MappedExecution inside(subject, options, limits_with(search_.time().left() / shares),
                           {"during recovery, "});
    inside.search_.run();
    inside.search_.try_fixes();
    count_crashed_recovery(inside.search_.report(), report_);
    if (inside.error() && !inside.error()->message.empty())
        remark(kInjectionStopped + inside.error()->message);
    else if (!inside.model_ && inside.search_.found().empty())
        remark(
            "no crash was injected into recovery: it stores to its image but never makes the "
            "stores durable");
    for (Explanation& one : inside.search_.found()) {
        Violation& violation = one.violation;
        if (violation.kind == ViolationKind::misuse) {
            remark(kInjectionStopped + violation.what);
            continue;
        }
        failing_in_recoveries_ += violation.images;
        if (violation.crash_point != 0) {
            place_in_recovery(crash, violation);
            violation.replay = crash.replay + std::string(kThen) + violation.replay;
            merge(search_.found(), std::move(one));
            continue;
        }
        Explanation other{crash};  // The recovery has failed on an image that it had recovered.
        other.violation.kind = ViolationKind::not_deterministic;
        other.violation.what = violation.what;
        other.violation.images = other.violation.crash_points = 0;
        const size_t index = merge(search_.found(), std::move(other));
        search_.found()[index].count_image_at(point.model.crash_points());
    }
}

void MappedExecution::remark(const std::string& rule) {
    const auto same = std::ranges::find(report_.remarks, rule, &Remark::rule);
    if (same == report_.remarks.end())
        report_.remarks.push_back({rule, "", 1});
    else
        ++same->times;
}

Options MappedExecution::options_of_rerun() const {
    Options options = options_;
    options.fixes_max = options.recovery_crashes_max = 0;
    return options;
}

SearchLimits MappedExecution::limits_with(std::chrono::milliseconds time_max) const {
    SearchLimits limits = limits_;
    limits.time_max = std::max(time_max, std::chrono::milliseconds(1));
    return limits;
}

// If images were left out, the lines of the violations are tried at the earlier crash points.
void MappedExecution::finish() {
    std::vector<Explanation>& found = search_.found();
    explain::Earlier earlier;
    for (const Explanation& one : found)
        if (one.violation.recovery_crash_point == 0)
            earlier.add(one.finding, one.violation.crash_point);
    if (options_.fixes_max == 0 || error() || earlier.before <= 1 ||
        search_.has_tried_all_before(UINT64_MAX))
        return;
    MappedExecution again(subject_, options_of_rerun(), limits_, {.earlier = earlier});
    again.search_.run();
    for (Explanation& one : again.search_.found()) {
        const Violation& violation = one.violation;
        // A violation without an order is as good as any other of its kind.
        const auto is_as_good = [&](const Explanation& known) {
            if (violation.order.empty())
                return known.violation.kind == violation.kind &&
                       known.violation.recovery_crash_point == 0;
            return explain::is_same_cause(one.cause(), known.cause()) &&
                   known.violation.crash_point <= violation.crash_point;
        };
        if (std::ranges::none_of(found, is_as_good)) merge(found, std::move(one));
    }
}

bool MappedExecution::try_fix(Explanation& found) {
    if (!found.finding.fix || !model_ || error()) return false;
    explain::Fix fix = *found.finding.fix;
    std::vector<explain::Cause> known;
    std::vector<Explanation*> fixed;
    for (Explanation& one : search_.found()) {
        known.push_back(one.cause());
        const auto& other = one.finding.fix;
        if (one.violation.recovery_crash_point != 0 || !other || other->where != fix.where ||
            other->lines_after != fix.lines_after)
            continue;
        fixed.push_back(&one);
        fix.own_lines.insert(other->own_lines.begin(), other->own_lines.end());
    }
    Options options = options_of_rerun();
    options.image_folder = options.page_folder = "";
    MappedExecution again(subject_, options, limits_with(search_.time_for_a_fix()),
                          {"with a fix, ", fix});
    again.search_.run();
    if (!again.error() && !(again.model_ && again.model_->has_inserted_fix()))
        again.judge_.fail(
            {Errc::not_found,
             "the workload cannot be run again: the workload does not reach that call",
             {},
             {}});
    if (const auto& failure = again.error()) {
        if (failure->message.empty()) judge_.fail(*failure);
        for (Explanation* one : fixed)
            one->violation.fix = "with " + text_of(fix, model_->domain()) + " " +
                                 (failure->message.empty() ? "the search was interrupted" : "") +
                                 failure->message;
        return true;
    }
    const Report report = again.report();
    explain::Tried tried{.left = {},
                         .is_shorter = report.operations < report_.operations,
                         .all_tried = !report.stopped && report.not_tried_log10 == 0};
    for (const Explanation& one : again.search_.found()) tried.left.push_back(one.cause());
    explain::compare(model_->trail(), again.model_->trail(), tried);
    for (Explanation* one : fixed)
        one->violation.fix = explain::outcome_of(fix, model_->domain(), one->cause(), tried, known);
    return true;
}

Report MappedExecution::report() const {
    Report report = search_.report(report_);
    report.seconds = report_.seconds - report_.recovery_seconds;
    if (report.seconds > 0)
        report.images_per_s = static_cast<double>(report.images_distinct) / report.seconds;
    report.region_bytes = memory_ == nullptr ? 0 : memory_->size();
    if (turns_) {
        report.places = turns_->places();
        report.places_tried = turns_->places_tried(search_);
    }
    report.recoveries = subject_.workers.recoveries();
    report.stopped = report.stopped || error() || failing_in_recoveries_ >= options_.violations_max;
    if (model_) {
        const std::vector<Remark> own = model_->remarks();
        report.remarks.insert(report.remarks.begin(), own.begin(), own.end());
    }
    if (error() && !error()->message.empty()) report.remarks.push_back({error()->message, "", 1});
    if (const uint64_t points = search_.unfinished_points(); points > 0 && !report.stopped)
        report.remarks.push_back(
            {"the time budget (--seconds) ran out, so fewer images than --images allows were "
             "tried at " +
                 explain::count_text(points, "crash point"),
             "", 1});
    return report;
}

}  // namespace

Result<Report> test_mapped(const MappedSubject& subject, const Options& options,
                           const SearchLimits& limits) {
    MappedExecution execution(subject, options, limits);
    execution.search().run();
    execution.search().try_fixes();
    Report report = execution.report();
    for (const Explanation& found : execution.search().found()) {
        if (subject.on_finding) subject.on_finding(found.finding);
        const size_t index = report.violations.size();
        const std::string& token = found.violation.replay;
        report.violations.push_back(
            write_files(found, index, options, ".image",
                        subject.replay_text ? subject.replay_text(token, index) : token));
    }
    if (const auto& error = execution.error(); error && !error->message.empty() && report.clean())
        return fail(*error);
    return report;
}

}  // namespace cinnabar::crash
