// Reduces a failing image of a region or a mapped file, and says which stores are to blame.
#pragma once

#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "crashkit/mapped/mapped_judge.hpp"
#include "crashkit/mapped/model/mapped_model.hpp"

namespace cinnabar::crash {

// The crash point that a walk has reached.
struct MappedPoint {
    const MappedModel& model;
    const std::string& where;
    const sim::PendingLines& all_lines;
    const sim::PendingLines& lines;  // They lack the stores that known_losses.hpp leaves out.
    sim::Image& image;
};

class MappedExplainer {
  public:
    // Everything outlives it.
    MappedExplainer(const MappedSubject& subject, const Options& options, MappedJudge& judge)
        : subject_(subject), options_(options), judge_(judge) {}

    // A violation with only the place of the crash.
    Violation crash_at(const MappedPoint& point, bool has_tried_all_before) const;
    // As for Search::FailingImage. The point's image is the same afterwards.
    std::vector<Explanation> explain(const MappedPoint& point, const Verdict& verdict,
                                     const Violation& crash, bool is_last);

  private:
    using Store = explain::Finding::Store;
    struct Promise {
        uint64_t number = 0;  // as for MappedModel::was_promised_before
        explain::Deadline deadline;
    };

    Explanation reduce(const MappedPoint& point, const Verdict& verdict, Violation violation,
                       bool keeps_words);
    explain::Failure failure_of(const MappedPoint& point, const Verdict& verdict, bool keeps_words);
    std::optional<Store> early_store(const std::string& what) const;
    explain::Deadline deadline_of(const MappedPoint& point, const Verdict& verdict,
                                  const Store& lost);
    explain::Phrase why_none_helps(const MappedPoint& point, const Verdict& verdict);
    std::optional<Promise> broken_promise(const MappedPoint& point, ViolationKind kind);
    std::optional<Promise> early_acknowledgement();
    std::optional<Promise> early_line(uint64_t printed);

    const MappedSubject& subject_;
    const Options& options_;
    MappedJudge& judge_;
    // The last store that survived when nothing that it needs was stored, and how that failed.
    std::optional<std::pair<Store, std::string>> early_;
    // By the sequence number of a lost store, the store that first survived without it.
    std::map<uint64_t, Store> survivors_;
};

}  // namespace cinnabar::crash
