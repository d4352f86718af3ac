// The engine on a mirrored pool. It is a world of its own, so that other pools pay nothing for it.
#include "base/system_page.hpp"
#include "log/log_core_on.hpp"
#include "log/pmem_world.hpp"
#include "medium/mirrored_medium.hpp"

namespace cinnabar {

Result<std::shared_ptr<LogCore>> open_mirrored(pool::Pool pool, const OpenOptions& options) {
    using World = log::WorldOn<medium::Mirrored<medium::Modelled<medium::PmemMedium>>>;
    const Bytes mapping(pool.space().base, whole_pages_of(pool.file_bytes()));
    std::byte* const mirror = pool.space().mirror;
    const Domain domain = pool.medium().domain;
    return open_on<World>(std::move(pool), options, mapping, mirror, options.modelled, domain);
}

}  // namespace cinnabar
