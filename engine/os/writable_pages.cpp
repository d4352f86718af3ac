#include "os/writable_pages.hpp"

#include <utility>

#include "base/system_page.hpp"
#include "os/mapping.hpp"

namespace cinnabar::os {

WritablePages::Exclusion::Exclusion(WritablePages& pages, ByteRange range)
    : pages_(pages), range_(range) {
    const std::lock_guard lock(pages_.mutex_);
    next_ = std::exchange(pages_.exclusions_, this);
    ++pages_.epoch_;
}

WritablePages::Exclusion::~Exclusion() {
    const std::lock_guard lock(pages_.mutex_);
    Exclusion** link = &pages_.exclusions_;
    while (*link != this) link = &(*link)->next_;
    *link = next_;
    pages_.revoke_proofs(range_);
}

// A write-back protects whole folios, and none crosses a multiple of 2 MiB.
void WritablePages::revoke_proofs(ByteRange range) {
    constexpr uint64_t kFolioBytesMax = uint64_t{2} << 20;
    const uint64_t first = range.offset_bytes / kFolioBytesMax;
    const uint64_t last = (range.offset_bytes + range.length_bytes) / kFolioBytesMax;
    ++epoch_;
    for (Proof& proof : proofs_)
        if (const uint64_t folio = proof.offset / kFolioBytesMax; folio >= first && folio <= last)
            proof = {};
}

bool WritablePages::is_excluded(ByteRange range) const {
    const auto overlaps = [](ByteRange one, ByteRange other) {
        return whole_pages_of(one.offset_bytes) < other.offset_bytes + other.length_bytes &&
               whole_pages_of(other.offset_bytes) < one.offset_bytes + one.length_bytes;
    };
    for (const Exclusion* one = exclusions_; one != nullptr; one = one->next_)
        if (overlaps(one->range_, range)) return true;
    return false;
}

// Pages count as 4 KiB here, because a larger page only needs more proofs.
WritablePages::Access WritablePages::prove(std::unique_lock<SpinningMutex>& lock, Bytes mapped,
                                           uint64_t offset, std::chrono::microseconds proof_lasts) {
    constexpr uintptr_t kPageBytes = 4096;
    if (exclusions_ != nullptr && is_excluded({offset, mapped.size()})) return Access::excluded;
    const auto begin = reinterpret_cast<uintptr_t>(mapped.data());
    const uintptr_t first = begin / kPageBytes, last = (begin + mapped.size() - 1) / kPageBytes;
    const Clock::time_point now = Clock::now();
    const auto is_proven = [&](uintptr_t page) {
        const Proof& proof = proofs_[page % proofs_.size()];
        return proof.page == page && now - proof.time < proof_lasts;
    };
    if (last - first <= 1 && is_proven(first) && is_proven(last)) return Access::granted;

    const uint64_t epoch = epoch_;
    lock.unlock();
    const bool is_writable = make_writable(mapped.data(), mapped.size());
    lock.lock();
    if (!is_writable) return Access::fails;
    if (epoch != epoch_) return Access::excluded;
    proofs_[first % proofs_.size()] = {first, offset, now};
    proofs_[last % proofs_.size()] = {last, offset + mapped.size() - 1, now};
    return Access::granted;
}

}  // namespace cinnabar::os
