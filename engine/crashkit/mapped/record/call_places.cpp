#include "crashkit/mapped/record/call_places.hpp"

#include <execinfo.h>

#include <algorithm>
#include <array>
#include <span>

#include "crashkit/mapped/record/code_place.hpp"
#include "crashkit/mapped/record/go_callers.hpp"
#include "crashkit/mapped/record/process_mappings.hpp"
#include "crashkit/search/fields.hpp"

namespace cinnabar::crash {

namespace {

void add_callers(std::vector<void*>::const_iterator frame, std::vector<void*>::const_iterator end,
                 CallPlace& place) {
    constexpr size_t kFurtherMax = 6;
    bool has_left_libraries = false;
    for (; frame != end && place.further.size() < kFurtherMax; ++frame) {
        CodePlace one = code_place(*frame);
        if (one.object.starts_with("libcinnabar_crash_preload")) continue;  // a wrapper
        const bool is_library = one.object.starts_with("libpmem");
        // The loader's path may be relative, and it has none for the program.
        const auto address = reinterpret_cast<uintptr_t>(*frame);
        if (!one.path.starts_with('/') || one.path.starts_with("/proc/"))
            for (const ProcessMapping& mapping : mappings_in(address - 1, address))
                one.path = mapping.path;
        if (has_left_libraries)
            place.further.push_back(std::move(one));
        else if (place.callers.empty() || !is_library)
            place.callers.push_back(std::move(one));
        has_left_libraries |= !is_library;
    }
}

// Its functions that only flush or copy for the program end in a tail call if they are optimised.
// They then leave a single frame, which has no name.
bool is_of_libpmemobj(std::span<void* const> frames) {
    constexpr std::array kForProgram{"persist", "flush", "drain", "pmemobj_mem"};
    size_t count = 0;
    for (void* const frame : frames) {
        const CodePlace one = code_place(frame);
        if (!one.object.starts_with("libpmemobj")) break;
        const auto is_named = [&](const char* part) {
            return one.function.find(part) != std::string::npos;
        };
        if (std::ranges::any_of(kForProgram, is_named)) return false;
        ++count;
    }
    return count > 1;
}

}  // namespace

// The first backtrace loads a library, which calls malloc.
CallPlaces::CallPlaces(bool is_packed) : is_packed_(is_packed), has_go_runtime_(has_go_runtime()) {
    void* frame = nullptr;
    ::backtrace(&frame, 1);
}

const CallPlaces::Place& CallPlaces::of(const Call& call) {
    constexpr int kFramesMax = 24;
    std::vector<void*> frames(kFramesMax);
    frames.resize(static_cast<size_t>(::backtrace(frames.data(), kFramesMax)));
    if (has_go_runtime_) add_go_callers(frames, kFramesMax);
    const auto [known, is_new] = by_stack_.try_emplace(frames);
    if (!is_new) return known->second;
    const auto caller = std::ranges::find(frames, call.from);
    CallPlace place{call.function, {}, by_stack_.size()};
    add_callers(caller, frames.end(), place);
    return known->second = {
               is_packed_ ? std::string(CallPlace::kMarker) + packed(place) : place.text(),
               is_of_libpmemobj({caller, frames.end()})};
}

}  // namespace cinnabar::crash
