#include "node/participants/pool_ownership.hpp"

#include "log/log_core.hpp"
#include "node/manager.hpp"

namespace cinnabar::node {

std::optional<os::Ownership> pool_ownership_of(const Service& service) {
    const auto file = LogCore::file_of(Manager::behind(service).node_log().pool().log());
    return file ? os::ownership_of(*file) : std::nullopt;
}

}  // namespace cinnabar::node
