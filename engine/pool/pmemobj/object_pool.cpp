#include "pool/pmemobj/object_pool.hpp"

#include <cerrno>
#include <cstring>
#include <libpmemobj++/persistent_ptr.hpp>
#include <libpmemobj++/pool.hpp>
#include <libpmemobj++/transaction.hpp>
#include <utility>

#include "base/check.hpp"

namespace cinnabar::pool {

using pmem::obj::pool_base;

ObjectPool ObjectPool::open(const std::filesystem::path& path) {
    try {
        return ObjectPool(pool_base::open(path.native(), kLayoutName).handle());
    } catch (const pmem::pool_error& error) {
        throw PoolRefused(errno, error.what());
    }
}

Root& ObjectPool::root() {
    Root* const root = pmem::obj::pool<Root>(pool_base(handle_)).root().get();
    if (root == nullptr) throw PoolRefused(errno, pmemobj_errormsg());
    return *root;
}

void ObjectPool::close() {
    CNB_CHECK(handle_ != nullptr);
    pool_base(std::exchange(handle_, nullptr)).close();
}

void ObjectPool::memcpy_persist(void* to, const void* from, size_t bytes) {
    pool_base(handle_).memcpy_persist(to, from, bytes);
}

void ObjectPool::copy_atomically(void* to, std::span<const std::byte> from,
                                 const std::function<void()>& on_saved) {
    pool_base pool(handle_);
    pmem::obj::transaction::run(pool, [&] {
        pmem::obj::transaction::snapshot(static_cast<const std::byte*>(to), from.size());
        if (on_saved) on_saved();
        std::memcpy(to, from.data(), from.size());
    });
}

}  // namespace cinnabar::pool
