// The hook build links no code that uses files or libpmemobj. These definitions replace what the
// engine calls of that code. A simulated pool has neither an archive nor a Grower, so only
// Archive::of_pool is ever reached.
#include <cstdlib>

#include "log/archive.hpp"
#include "log/grower.hpp"
#include "pool/system.hpp"

namespace cinnabar::log {

Result<std::optional<Archive>> Archive::of_pool(const pool::Space&) {
    return std::optional<Archive>();
}

Result<void> Archive::check_owner() const {
    std::abort();
}

Result<std::vector<uint64_t>> Archive::list(uint32_t) const {
    std::abort();
}

Result<std::shared_ptr<const ArchivedSegment>> Archive::open(uint32_t, uint64_t) const {
    std::abort();
}

Error Archive::missing(const std::string&, uint32_t, uint64_t) const {
    std::abort();
}

bool Grower::make_room(uint32_t, uint64_t) {
    std::abort();
}

void Grower::look_ahead() {
    std::abort();
}

}  // namespace cinnabar::log

std::string cinnabar::pool::quoted(const std::filesystem::path&) {
    std::abort();
}
