#include "archive_state.hpp"

#include "times.hpp"

namespace cinnabar::tool {

ArchiveState::ArchiveState(const PoolOptions& options, const Log& log)
    : folder_(log.archive()),
      age_(folder_.empty() ? ArchiveAge() : examine_archive(options.path, options.lock_timeout())) {
}

std::optional<PointTime> ArchiveState::newest() const {
    return age_ ? std::max(age_->newest_segment, age_->newest_point) : std::nullopt;
}

void ArchiveState::put_into(Json& json) const {
    json["archive_error"] = age_ ? Json() : Json(age_.error().message);
    json["archive_newest_time"] = json["archive_age_s"] = Json();
    if (const auto time = newest()) {
        json["archive_newest_time"] = time_text(*time);
        json["archive_age_s"] =
            std::chrono::floor<std::chrono::seconds>(std::chrono::system_clock::now() - *time)
                .count();
    }
}

std::string ArchiveState::text() const {
    if (folder_.empty()) return {};
    if (!age_) return folder_ + " cannot be used, so no space is released: " + age_.error().message;
    const auto time = newest();
    if (!time) return folder_ + " has no record yet";
    return folder_ + " got its newest records at " + time_text(*time) + ", " + age_text(*time);
}

}  // namespace cinnabar::tool
