#include "crashkit/mapped/preload/instructions/guarded_mappings.hpp"

#include <sys/mman.h>

#include <algorithm>
#include <utility>

#include "base/system_page.hpp"

namespace cinnabar::crash::preload {

bool GuardedMappings::guard(const std::function<bool(const ProcessMapping&)>& is_wanted) {
    for (const ProcessMapping& mapping : shared_mappings_in()) {
        const AddressRange range{mapping.begin, mapping.end};
        const auto is_alias = [&](const Guarded& one) {
            return range.overlaps({one.range.begin + one.to_alias, one.range.end + one.to_alias});
        };
        if (!is_wanted(mapping) || std::ranges::any_of(all_, is_alias)) continue;
        const bool is_writable = (mapping.protection & PROT_WRITE) != 0;
        if (!is_writable && find(range) != nullptr) continue;
        Guarded one{range, mapping.offset - range.begin, 0, mapping.protection,
                    mapping.device_and_inode};
        lowest_ = std::min(lowest_.load(), range.begin);
        highest_ = std::max(highest_.load(), range.end);
        // The kernel may list a read-only mapping as one with its guarded neighbours, so find()
        // has to try those first.
        if (!is_writable) {
            all_.push_back(one);
            continue;
        }
        void* alias = ::mremap(range.pointer(), 0, range.size(), MREMAP_MAYMOVE);
        if (alias == MAP_FAILED) return false;
        one.to_alias = reinterpret_cast<uintptr_t>(alias) - range.begin;
        all_.insert(all_.begin(), one);
        if (::mprotect(range.pointer(), range.size(), (one.protection & ~PROT_WRITE) | PROT_READ) !=
            0)
            return false;
    }
    return true;
}

void GuardedMappings::release(AddressRange range, bool is_replaced) {
    if (whole_pages_of(range.begin) != range.begin) return;  // The workload's call fails.
    ++releases_;
    for (const Guarded& one : std::exchange(all_, {})) {
        const uintptr_t begin = std::clamp(range.begin, one.range.begin, one.range.end);
        const uintptr_t end =
            whole_pages_of(std::clamp(range.end, begin, one.range.end) + system_page_bytes() - 1);
        for (const AddressRange rest : {AddressRange{one.range.begin, begin}, {end, one.range.end}})
            if (rest.size() != 0) all_.emplace_back(one).range = rest;
        if (begin == end || one.to_alias == 0) continue;
        if (!is_replaced) ::mprotect(reinterpret_cast<void*>(begin), end - begin, one.protection);
        ::munmap(reinterpret_cast<void*>(begin + one.to_alias), end - begin);
    }
}

void GuardedMappings::release_all_but(const std::string& file) {
    for (const Guarded& one : std::vector(all_))
        if (one.file != file) release(one.range);
}

const GuardedMappings::Guarded* GuardedMappings::find(AddressRange range) const {
    const auto found = std::ranges::find_if(all_, [&](const Guarded& one) {
        return one.range.begin <= range.begin && range.end <= one.range.end;
    });
    return found == all_.end() ? nullptr : &*found;
}

bool GuardedMappings::overlaps(AddressRange range) const {
    return std::ranges::any_of(all_, [&](const Guarded& one) { return one.range.overlaps(range); });
}

}  // namespace cinnabar::crash::preload
