// Two features in libpmemobj's header make it check the device at each open: for bad blocks, and
// for an unsafe shutdown. A libpmemobj that cannot make a check refuses the pool. That is any build
// without ndctl, and since PMDK 2.1 any build on a device that does not count unsafe shutdowns.
//
// The features stay in the file, so that the next libpmemobj that can make the checks does. They
// are hidden in a WorkingCopy, which then keeps the shutdown state as PMDK 1.12 does for a device
// without a count. `header` is at least the first page of a pool.
#pragma once

#include <array>

#include "os/file.hpp"
#include "pool/pmemobj/layout.hpp"
#include "pool/pmemobj/object_pool.hpp"

namespace cinnabar::pool {

bool is_about_device_checks(const PoolRefused& refusal);

bool has_device_checks(Bytes header);
bool tracks_shutdowns(Bytes header);
// It changes libpmemobj's id of the pool, and no byte after the first sector.
void hide_device_checks(std::span<std::byte> header);
// Gives a new pool the features, unless this libpmemobj would not: it lacks ndctl, or its setting
// sds.at_create is off. An earlier release with the same library can then open the pool.
Result<void> add_default_device_checks(const os::File& file);

// Whether the pool was left open on a device with a count, which cannot be compared here.
bool was_left_open_elsewhere(Bytes header);
using ShutdownState = std::array<std::byte, kShutdownStateRange.length_bytes>;
ShutdownState shutdown_state_without_count(bool is_open);

// The error for a pool that was open during an unsafe shutdown.
Error unsafe_shutdown_error(const std::filesystem::path& path);

}  // namespace cinnabar::pool
