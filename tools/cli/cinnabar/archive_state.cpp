#include "archive_state.hpp"

#include "times.hpp"

namespace cinnabar::tool {

ArchiveState::ArchiveState(const PoolOptions& options, const Log& log)
    : folder_(log.archive()),
      age_(folder_.empty() ? ArchiveAge() : examine_archive(options.path, options.lock_timeout())) {
}

std::optional<PointTime> ArchiveState::newest() const {
    return age_ ? std::max(age_->newest_segment, age_->point_made_at) : std::nullopt;
}

void ArchiveState::put_into(Json& json) const {
    json["archive_error"] = age_ ? Json() : Json(age_.error().message);
    const auto put = [&](const char* key, const char* age_key, std::optional<PointTime> name,
                         std::optional<PointTime> time) {
        const auto now = std::chrono::system_clock::now();
        json[key] = name ? Json(time_text(*name)) : Json();
        json[age_key] =
            time ? Json(std::chrono::floor<std::chrono::seconds>(now - *time).count()) : Json();
    };
    const ArchiveAge age = age_.value_or(ArchiveAge());
    put("archive_newest_time", "archive_age_s", newest(), newest());
    put("archive_newest_point", "archive_point_age_s", age.newest_point, age.point_made_at);
}

std::string ArchiveState::text() const {
    if (folder_.empty()) return {};
    if (!age_) return folder_ + " cannot be used, so no space is released: " + age_.error().message;
    const auto time = newest();
    if (!time) return folder_ + " has no record yet";
    std::string text =
        folder_ + " got its newest records at " + time_text(*time) + ", " + age_text(*time);
    if (const ArchiveAge& age = *age_; age.newest_point && age.point_made_at)
        return text + " (its newest restore point is " + time_text(*age.newest_point) + ", made " +
               age_text(*age.point_made_at) + ")";
    return text + " (it has no complete restore point of this pool)";
}

}  // namespace cinnabar::tool
