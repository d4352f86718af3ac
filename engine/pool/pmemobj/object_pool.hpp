// The calls that the pool makes through libpmemobj++. The build compiles one of two
// implementations, which store the same bytes: object_pool.cpp with libpmemobj++, or
// object_pool_c_api.cpp where its headers are missing.
#pragma once

#include <libpmemobj/base.h>

#include <cstddef>
#include <filesystem>
#include <functional>
#include <span>
#include <stdexcept>

#include "pool/pmemobj/root.hpp"

namespace cinnabar::pool {

// libpmemobj has refused to open a pool, or to allocate its root.
class PoolRefused : public std::runtime_error {
  public:
    PoolRefused(int number, const char* message) : std::runtime_error(message), number_(number) {}
    // The errno that libpmemobj left.
    int number() const { return number_; }

  private:
    int number_;
};

// A handle of an open libpmemobj pool. Copies share the pool, and exactly one of them closes it.
class ObjectPool {
  public:
    ObjectPool() = default;

    // These two throw PoolRefused. The first call of `root` allocates the root, zeroed.
    static ObjectPool open(const std::filesystem::path& path);
    Root& root();

    void close();
    // The start of the mapping, or null if no pool is open.
    PMEMobjpool* handle() const { return handle_; }

    // The copy is durable at return. A crash may tear it.
    void memcpy_persist(void* to, const void* from, size_t bytes);
    // The copy is durable at return, and atomic under crashes. If its transaction fails, nothing is
    // changed and std::runtime_error is thrown. `on_saved` runs when the undo log has the old
    // bytes.
    void copy_atomically(void* to, std::span<const std::byte> from,
                         const std::function<void()>& on_saved = {});

  private:
    explicit ObjectPool(PMEMobjpool* handle) : handle_(handle) {}

    PMEMobjpool* handle_ = nullptr;
};

}  // namespace cinnabar::pool
