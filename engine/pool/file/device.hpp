// A DAX device that is locked and mapped, so that a pool can be put on it.
#pragma once

#include "os/mapping.hpp"
#include "pool/file/pool_lock.hpp"

namespace cinnabar::pool {

class Device {
  public:
    // Errors: those of PoolLock::acquire, no_memory.
    static Result<Device> open(const std::filesystem::path& path);

    std::byte* base() const { return mapping_->base(); }
    // It reads the whole device. Errors: already_exists (it holds anything but zeros).
    Result<void> check_empty() const;
    // Makes the device hold zeros, durably. The header of a pool is the first to go.
    void erase() const;

  private:
    Device(std::unique_ptr<PoolLock> lock, std::unique_ptr<os::Mapping> mapping)
        : lock_(std::move(lock)), mapping_(std::move(mapping)) {}
    // Returns the first piece from `offset` on that is not all zeros, or an empty one.
    std::span<std::byte> next_data(uint64_t offset) const;

    std::unique_ptr<PoolLock> lock_;
    std::unique_ptr<os::Mapping> mapping_;
};

}  // namespace cinnabar::pool
