#include "log/backup/pool_source.hpp"

#include "log/backup/copy_pool.hpp"
#include "log/parallel.hpp"

namespace cinnabar::log {

Result<std::shared_ptr<PoolSource>> PoolSource::open(const std::filesystem::path& path,
                                                     std::chrono::milliseconds lock_timeout,
                                                     const StreamEnds& known_durable) {
    auto view = pool::PoolView::open(
        path, {.lock_timeout = lock_timeout, .mirror_scope = pool::Scope::all});
    if (!view) return fail(std::move(view.error()));
    return std::make_shared<PoolSource>(std::move(*view), known_durable);
}

PoolSource::PoolSource(std::shared_ptr<pool::PoolView> view, const StreamEnds& known_durable)
    : view_(std::move(view)),
      engine_([this] { return view_->space(); }, [this] { return view_->has_writer(); },
              view_->medium().domain, parallel_for, scanned_, {}, known_durable) {}

Result<PoolSurvey> PoolSource::survey() const {
    return unless_corrupt(engine_.survey(quoted(view_->path())));
}

Result<PoolSurvey> PoolSource::survey_ends() const {
    return unless_corrupt(engine_.survey_ends(quoted(view_->path())));
}

Result<PoolSurvey> PoolSource::unless_corrupt(Result<PoolSurvey> found) const {
    if (!found) return found;
    if (!found->has_writer && !scanned_.clean())
        return fail(nothing_copied(scanned_.damage.front()));
    found->notes = view_->notes();
    found->notes.insert(found->notes.end(), scanned_.notes.begin(), scanned_.notes.end());
    return found;
}

}  // namespace cinnabar::log
