#include "crashkit/mapped/record/call_places.hpp"

#include <execinfo.h>

#include <algorithm>

#include "crashkit/mapped/record/code_place.hpp"
#include "crashkit/mapped/record/process_mappings.hpp"
#include "crashkit/search/fields.hpp"

namespace cinnabar::crash {

namespace {

std::vector<CodePlace> callers_in(std::vector<void*>::const_iterator frame,
                                  std::vector<void*>::const_iterator end) {
    std::vector<CodePlace> callers;
    for (; frame != end; ++frame) {
        CodePlace one = code_place(*frame);
        if (one.object.starts_with("libcinnabar_crash_preload")) continue;  // a wrapper
        const bool is_library = one.object.starts_with("libpmem");
        // The loader's path may be relative, and it has none for the program.
        const auto address = reinterpret_cast<uintptr_t>(*frame);
        if (!one.path.starts_with('/') || one.path.starts_with("/proc/"))
            for (const ProcessMapping& mapping : mappings_in(address - 1, address))
                one.path = mapping.path;
        if (callers.empty() || !is_library) callers.push_back(std::move(one));
        if (!is_library) break;
    }
    return callers;
}

}  // namespace

// The first backtrace loads a library, which calls malloc.
CallPlaces::CallPlaces(bool is_packed) : is_packed_(is_packed) {
    void* frame = nullptr;
    ::backtrace(&frame, 1);
}

const std::string& CallPlaces::of(const Call& call) {
    constexpr int kFramesMax = 24;
    std::vector<void*> frames(kFramesMax);
    frames.resize(static_cast<size_t>(::backtrace(frames.data(), kFramesMax)));
    const auto [known, is_new] = by_stack_.try_emplace(frames);
    if (!is_new) return known->second;
    const CallPlace place{call.function,
                          callers_in(std::ranges::find(frames, call.from), frames.end())};
    return known->second =
               is_packed_ ? std::string(CallPlace::kMarker) + packed(place) : place.text();
}

}  // namespace cinnabar::crash
