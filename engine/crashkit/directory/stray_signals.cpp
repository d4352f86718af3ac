#include "crashkit/directory/stray_signals.hpp"

#include <chrono>
#include <utility>

#include "crashkit/search/tracing_remarks.hpp"
#include "crashkit/trace/failures.hpp"
#include "crashkit/trace/paths.hpp"

namespace cinnabar::crash::directory {

void require_steady_failure(Context& context, const std::string& failure,
                            const std::function<bool()>& fails_again) {
    constexpr int kRepetitionsMin = 2, kRepetitionsMax = 16;
    constexpr std::chrono::seconds kTimeForRepetitions(5);
    if (!context.violations.empty() || std::exchange(context.has_steady_failure, true)) return;
    const auto end = std::chrono::steady_clock::now() + kTimeForRepetitions;
    for (int done = 0; done < kRepetitionsMax; ++done) {
        if (done >= kRepetitionsMin && std::chrono::steady_clock::now() > end) return;
        if (fails_again()) continue;
        context.remark(kInterruptedWaitRemark);
        throw_error(Errc::invalid_argument,
                    "there is no verdict, because a run that failed with " + in_quotes(failure) +
                        " passed when it was repeated; the cause is a race in the program, or a "
                        "signal that the tracing has misdirected");
    }
}

}  // namespace cinnabar::crash::directory
