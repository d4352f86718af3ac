// ObjectPool through libpmemobj's C API, for systems without the headers of libpmemobj++.
#include <libpmemobj.h>

#include <cerrno>
#include <cstring>
#include <utility>

#include "base/check.hpp"
#include "pool/pmemobj/object_pool.hpp"

namespace cinnabar::pool {

namespace {

template <class T>
T* unless_refused(T* result) {
    const int number = errno;
    if (result == nullptr) throw PoolRefused(number, pmemobj_errormsg());
    return result;
}

}  // namespace

ObjectPool ObjectPool::open(const std::filesystem::path& path) {
    return ObjectPool(unless_refused(pmemobj_open(path.c_str(), kLayoutName)));
}

Root& ObjectPool::root() {
    return *static_cast<Root*>(unless_refused(pmemobj_direct(pmemobj_root(handle_, sizeof(Root)))));
}

void ObjectPool::close() {
    CNB_CHECK(handle_ != nullptr);
    pmemobj_close(std::exchange(handle_, nullptr));
}

void ObjectPool::memcpy_persist(void* to, const void* from, size_t bytes) {
    pmemobj_memcpy_persist(handle_, to, from, bytes);
}

// A call that fails aborts the transaction. pmemobj_tx_end must follow even a failed begin, and
// returns the cause.
void ObjectPool::copy_atomically(void* to, std::span<const std::byte> from,
                                 const std::function<void()>& on_saved) {
    if (pmemobj_tx_begin(handle_, nullptr, TX_PARAM_NONE) == 0 &&
        pmemobj_tx_add_range_direct(to, from.size()) == 0) {
        if (on_saved) on_saved();
        std::memcpy(to, from.data(), from.size());
        pmemobj_tx_commit();
    }
    if (pmemobj_tx_end() != 0) throw std::runtime_error(pmemobj_errormsg());
}

}  // namespace cinnabar::pool
