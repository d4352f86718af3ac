// A pool that is open for a copy or a backup. It has been scanned, unless it has a writer.
#pragma once

#include <thread>

#include "log/read/read_only_engine.hpp"
#include "pool/file/pool_view.hpp"

namespace cinnabar::log {

class PoolSource {
  public:
    // `known_durable` is as in scan_pool. Errors: as PoolView::open.
    static Result<std::shared_ptr<PoolSource>> open(const std::filesystem::path& path,
                                                    std::chrono::milliseconds lock_timeout,
                                                    const StreamEnds& known_durable = {});
    PoolSource(std::shared_ptr<pool::PoolView> view, const StreamEnds& known_durable);

    pool::PoolView& view() const { return *view_; }
    // Returns null if there is no such stream. Any thread may call it.
    std::shared_ptr<ReadableStream> stream(const std::string& name) { return engine_.stream(name); }

    // These are as in ReadOnlyEngine, but refuse everything that an open for writing would refuse.
    Result<PoolSurvey> survey() const;
    Result<PoolSurvey> survey_ends() const;
    // The stream whose corruption these report. It is empty if there is none.
    std::string corrupt_stream() const {
        return scanned_.clean() ? "" : scanned_.damage.front().stream;
    }

  private:
    Result<PoolSurvey> unless_corrupt(Result<PoolSurvey> found) const;

    const std::shared_ptr<pool::PoolView> view_;
    OpenReport scanned_ = {};
    ReadOnlyEngine engine_;
};

// Repeats what fails because the writer was in its way. Corruption may be a change that is half
// done. `remedy` says how to keep the writer from overtaking.
template <class Attempt>
auto beside_writer(const Attempt& attempt, const std::string& remedy) {
    constexpr int kAttempts = 20;
    constexpr std::chrono::milliseconds kPause{5};
    for (int tried = 1, corrupt = 0;; ++tried) {
        auto done = attempt();
        if (done) return done;
        const Errc code = done.error().code;
        if (code == Errc::below_low_water && tried == kAttempts)
            done.error().message +=
                "; the writer releases the log faster than it can be copied: " + remedy +
                ", and try again";
        if (tried == kAttempts ||
            (code != Errc::below_low_water && (code != Errc::corrupt || ++corrupt > 2)))
            return done;
        std::this_thread::sleep_for(kPause);
    }
}

}  // namespace cinnabar::log
