// The engine on a mirrored pool. It is a world of its own, so that other pools pay nothing for it.
#include <algorithm>

#include "base/system_page.hpp"
#include "log/log_core_on.hpp"
#include "log/pmem_world.hpp"
#include "medium/mirrored_medium.hpp"
#include "pool/mirror.hpp"

namespace cinnabar {

Result<std::shared_ptr<LogCore>> open_mirrored(pool::Pool pool, const OpenOptions& options) {
    using World = log::WorldOn<medium::Mirrored<medium::Modelled<medium::PmemMedium>>>;
    const Bytes mapping(pool.space().base, whole_pages_of(pool.file_bytes()));
    std::byte* const mirror = pool.space().mirror;
    const Domain domain = pool.medium().domain;
    return open_on<World>(std::move(pool), options, mapping, mirror, options.modelled, domain);
}

void LogCore::use_mirror(log::EngineOptions& options) {
    const pool::Mirror* const mirror = pool_->mirror();
    mirror_ = mirror->path();
    options.replace_unreadable = std::bind_front(&pool::Mirror::replace_unreadable, mirror);
    const auto count = std::ranges::count_if(
        mirror->repaired(), [](const auto& one) { return one.verdict != pool::kOutdated; });
    if (count != 0)
        report_.notes.push_back(
            "torn or corrupt ranges of the pool or its mirror were restored from the other file: " +
            std::to_string(count) + "; cinnabar check verifies the rest");
}

}  // namespace cinnabar
