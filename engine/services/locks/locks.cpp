#include "cinnabar/locks.hpp"

#include <utility>

#include "services/locks/lock_manager.hpp"

namespace cinnabar {

KeyRange KeyRange::with_prefix(std::string_view prefix) {
    std::string limit(prefix);
    while (!limit.empty() && limit.back() == '\xff') limit.pop_back();
    if (limit.empty()) return {std::string(prefix), std::nullopt};
    limit.back() = static_cast<char>(static_cast<unsigned char>(limit.back()) + 1);
    return {std::string(prefix), std::move(limit)};
}

LockTable::LockTable(Enter enter, std::chrono::milliseconds patience)
    : manager_(std::make_unique<services::LockManager>(
          std::move(enter), std::max(patience, std::chrono::milliseconds(1)))) {}
LockTable::~LockTable() = default;

Result<Work> LockTable::acquire(const Tid& tid, const Lock& lock) {
    return manager_->acquire(tid, LockView::of(lock.keys, lock.mode));
}
Result<PendingWait> LockTable::acquire_async(const Tid& tid, const Lock& lock,
                                             std::function<void(Result<void>)> done) {
    return manager_->acquire_async(tid, lock, std::move(done));
}
void LockTable::restore(const Tid& tid, const Lock& lock) {
    manager_->restore(tid, LockView::of(lock.keys, lock.mode));
}
void LockTable::release(const Tid& tid) {
    manager_->release(tid);
}
std::vector<Lock> LockTable::held(const Tid& tid, size_t skip) const {
    return manager_->held(tid, skip);
}
size_t LockTable::waiting() const {
    return manager_->waiting();
}

}  // namespace cinnabar
