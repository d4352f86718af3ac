// A node with a recoverable memory of two regions.
#pragma once

#include "cinnabar/memory.hpp"
#include "fixture.hpp"

namespace cinnabar::services_test {

inline constexpr size_t kRegionBytes = 64 << 10;

inline MemoryOptions two_regions(const std::filesystem::path& folder, bool in_place,
                                 uint64_t bytes = kRegionBytes) {
    return {.regions = {{folder / "first", bytes}, {folder / "second", bytes}},
            .in_place = in_place};
}

inline bool is_zero(std::span<const std::byte> bytes) {
    return std::string_view(reinterpret_cast<const char*>(bytes.data()), bytes.size())
               .find_first_not_of('\0') == std::string_view::npos;
}

inline Result<void> store(MemoryEdit& edit, std::span<std::byte> region, size_t offset,
                          std::string_view text) {
    return edit.declare(&region[offset], text.size()).map([&] {
        text.copy(reinterpret_cast<char*>(&region[offset]), text.size());
    });
}

// Stores the text at the same offset of both regions.
inline Result<void> store_in_both(RecoverableMemory& memory, MemoryEdit& edit, size_t offset,
                                  std::string_view text) {
    return store(edit, memory.region(0), offset, text).and_then([&] {
        return store(edit, memory.region(1), offset, text);
    });
}

inline void edit_both(RecoverableMemory& memory, const Tid& tid, size_t offset,
                      std::string_view text, Restore restore = Restore::from_copy) {
    MemoryEdit edit = must(memory.edit(tid, restore));
    must(store_in_both(memory, edit, offset, text));
    must(edit.finish());
}

inline void commit_in_both(Node& node, RecoverableMemory& memory, size_t offset,
                           std::string_view text) {
    Transaction transaction = node.begin();
    edit_both(memory, transaction.tid(), offset, text);
    must(transaction.commit());
}

// The first bytes of the regions, with dots for zeros; both if they differ.
inline std::string text_in(const RecoverableMemory& memory, size_t bytes = 4) {
    const auto text = [&](size_t index) {
        std::string first(reinterpret_cast<const char*>(memory.region(index).data()), bytes);
        std::ranges::replace(first, '\0', '.');
        return first;
    };
    return text(0) == text(1) ? text(0) : text(0) + " and " + text(1);
}

}  // namespace cinnabar::services_test
