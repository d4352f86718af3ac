#include "crashkit/crash/call_places.hpp"

#include <execinfo.h>

#include <algorithm>

#include "crashkit/crash/code_place.hpp"

namespace cinnabar::crash {

namespace {

// Names the caller. If that is a library of PMDK, it also names that library's caller.
std::string text_of(std::vector<void*>::const_iterator frame,
                    std::vector<void*>::const_iterator end) {
    std::string text;
    for (; frame != end; ++frame) {
        const CodePlace one = code_place(*frame);
        if (one.object.starts_with("libcinnabar_crash_preload")) continue;  // a wrapper
        const bool library = one.object.starts_with("libpmem");
        const std::string name = one.function.empty() || !one.source.empty()
                                     ? one.text()
                                     : one.object + " (" + one.function + ")";
        if (text.empty() || !library) text += (text.empty() ? " by " : ", for ") + name;
        if (!library) break;
    }
    return text;
}

}  // namespace

const std::string& CallPlaces::of(const Call& call) {
    constexpr int kFramesMax = 24;
    std::vector<void*> frames(kFramesMax);
    frames.resize(static_cast<size_t>(::backtrace(frames.data(), kFramesMax)));
    const auto [known, is_new] = by_stack_.try_emplace(frames);
    if (is_new)
        known->second = call.function + text_of(std::ranges::find(frames, call.from), frames.end());
    return known->second;
}

}  // namespace cinnabar::crash
