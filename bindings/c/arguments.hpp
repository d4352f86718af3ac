// What C hands in is looked at here, and what it gets is put in place (conventions 6 to 8).
#pragma once

#include <algorithm>
#include <cstdlib>
#include <cstring>
#include <span>
#include <string_view>

#include "errors.hpp"

namespace cinnabar::c {

[[noreturn]] inline void refuse_argument(const char* name, const char* how) {
    refuse(CNB_E_INVALID_ARGUMENT, std::string("'") + name + "' " + how);
}

template <class T>
T* given(T* pointer, const char* name) {
    if (pointer == nullptr) refuse_argument(name, "is NULL");
    return pointer;
}

template <class T>
std::span<T> list_of(T* first, size_t count, const char* name) {
    constexpr size_t kMemoryBytes = size_t{1} << 47;
    if (count > kMemoryBytes / sizeof(T)) refuse_argument(name, "is larger than the address space");
    return {count == 0 ? first : given(first, name), count};
}
inline Bytes bytes_of(const void* data, size_t length) {
    return list_of(static_cast<const std::byte*>(data), length, "data");
}
inline std::string_view view_from(const void* data, size_t length, const char* name) {
    return {list_of(static_cast<const char*>(data), length, name).data(), length};
}

// Where the constants of C have the numbers of the enumeration.
template <class Enum>
Enum choice_of(uint32_t value, Enum last, const char* name) {
    if (value > static_cast<uint32_t>(last)) refuse_argument(name, "is not a valid constant");
    return static_cast<Enum>(value);
}

inline void check_flags(uint32_t flags, uint32_t highest) {
    if (flags >= 2 * highest) refuse_argument("flags", "has an unknown bit set");
}

static_assert(sizeof(cnb_create_options) == 32 && sizeof(cnb_open_options) == 64 &&
                  sizeof(cnb_append_options) == 32 && sizeof(cnb_stream_state) == 104 &&
                  sizeof(cnb_record) == 56 && sizeof(cnb_written) == 64 &&
                  sizeof(cnb_participant_options) == 80 && sizeof(cnb_node_options) == 88 &&
                  sizeof(cnb_crash_test) == 88 && sizeof(cnb_restore_options) == 48 &&
                  sizeof(cnb_restore_point_options) == 48 && sizeof(cnb_backup_options) == 16,
              "old programs state these sizes: take them still, and touch nothing behind");

template <class T>
void check_size(const T* sized) {
    constexpr size_t kSizeMax = 1024;
    if (sized != nullptr && (sized->size < sizeof(T) || sized->size > kSizeMax))
        refuse_argument("size",
                        "does not match its struct: initialise it with {.size = sizeof ...}");
}

template <class T>
[[gnu::cold]] void check_later(const T* stated) {
    check_size(stated);
    const auto* const bytes = reinterpret_cast<const char*>(stated);
    if (std::any_of(bytes + sizeof(T), bytes + stated->size, [](char byte) { return byte != 0; }))
        refuse(CNB_E_UNSUPPORTED_VERSION, "an option is set that needs a newer libcinnabar");
}

template <class T>
inline const T& options_of(const T* stated) {
    static_assert(std::has_unique_object_representations_v<T>, "padding could hide a later field");
    static constexpr T kDefaults = {};
    if (stated == nullptr) return kDefaults;
    if (stated->size != sizeof(T)) check_later(stated);
    return *stated;
}

// The same for a struct that has grown from these sizes. The fields that a caller lacks are 0.
template <class T, class... Sizes>
T grown_options_of(const T* stated, Sizes... old_sizes) {
    size_t size = 0;
    if (stated != nullptr) std::memcpy(&size, stated, sizeof size);
    if (((size != old_sizes) && ...)) return options_of(stated);
    T options = {};
    std::memcpy(&options, stated, size);
    return options;
}

// 0 leaves the default.
template <class T, class Stated>
void take(T& option, Stated stated) {
    if (stated) option = T(stated);
}

template <class T>
void give(T* to, const std::type_identity_t<T>& value) {
    if (to != nullptr) *to = value;
}

// An empty piece is the end.
inline int32_t give_piece(cnb_bytes* to, Bytes piece) {
    give(to, {piece.data(), piece.size()});
    return piece.empty() ? CNB_END : CNB_OK;
}

inline void give_copy(char** to, std::string_view text) {
    if (to == nullptr) return;
    *to = static_cast<char*>(std::calloc(text.size() + 1, 1));
    if (*to == nullptr) throw std::bad_alloc();
    text.copy(*to, text.size());
}

// One block for the caller to free: `count` elements, and then `extra_bytes`.
template <class T>
T* allocate_list(size_t count, size_t extra_bytes) {
    void* const block = std::malloc(count * sizeof(T) + extra_bytes + 1);
    if (block == nullptr) throw std::bad_alloc();
    return static_cast<T*>(block);
}

// Where a new handle goes.
template <class Handle>
Handle*& place_for(Handle** handle) {
    return *given(handle, "the output pointer for the handle") = nullptr;
}

}  // namespace cinnabar::c
