// Reduces a failing image, and says which calls are to blame.
#pragma once

#include <optional>
#include <vector>

#include "crashkit/directory/model/crash_point.hpp"
#include "crashkit/directory/recover/recoveries.hpp"
#include "crashkit/explain/explain.hpp"

namespace cinnabar::crash::directory {

// A violation with only the place of the crash point with this index.
Violation crash_at(const Timeline& timeline, size_t index);

// The replay token of the image that the crash point with this index holds.
std::string token_of(CrashPoint& point, size_t index, uint32_t workload);
// For Explanation::write_image. The recording outlives the result.
std::function<Result<void>(const std::string& path)> image_writer(const Recording& recording,
                                                                  DirectoryState state);

// Rewrites the orders of two violations that ask for opposite ones.
void reconcile_orders(const Recording& recording, std::vector<Explanation>& all);

class Explainer {
  public:
    // Everything outlives it. `workload` identifies the recording in replay tokens.
    Explainer(const Timeline& timeline, Recoveries& recoveries, const Subject& subject,
              const Options& options, uint32_t workload)
        : timeline_(timeline),
          recoveries_(recoveries),
          subject_(subject),
          options_(options),
          workload_(workload) {}

    // The image of the crash point with this index has failed with that verdict, and is changed.
    // The result may be about a simpler failure, unless `keeps_failure` is set.
    Explanation explain(size_t index, CrashPoint& point, Verdict verdict, bool keeps_failure);

  private:
    Verdict judge(const CrashPoint& point);
    Verdict simplest_failure(CrashPoint& point, const Verdict& verdict);
    explain::Failure failure_of(CrashPoint& point, const Violation& violation);
    std::optional<explain::Deadline> broken_promise(const CrashPoint& point, Time after);
    explain::Deadline deadline_of(CrashPoint& point, const explain::Finding::Store& lost);
    bool is_early_survivor_incidental(CrashPoint& point, const explain::Finding& finding);
    std::string source_of(const explain::Finding& finding) const;

    const Timeline& timeline_;
    Recoveries& recoveries_;
    const Subject& subject_;
    const Options& options_;
    const uint32_t workload_;
    uint64_t hung_ = 0;  // recoveries of the present explanation
};

}  // namespace cinnabar::crash::directory
