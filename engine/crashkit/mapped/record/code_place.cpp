#include "crashkit/mapped/record/code_place.hpp"

#include <dlfcn.h>
#include <link.h>

#include <cinttypes>
#include <cstdint>
#include <cstdio>

#include "crashkit/mapped/record/events.hpp"
#include "crashkit/search/source_line.hpp"

namespace cinnabar::crash {

namespace {

std::string hexadecimal(uintptr_t number) {
    char text[32];
    std::snprintf(text, sizeof text, "0x%" PRIxPTR, number);
    return text;
}

}  // namespace

std::string CodePlace::source() const {
    return object.empty() ? "" : source_line(path, address);
}

std::string CodePlace::own_source() const {
    return object.empty() ? "" : own_source_line(path, address);
}

std::string CodePlace::text() const {
    return object.empty() ? offset : object + "+" + offset + source();
}

std::string CallPlace::text() const {
    std::string text = function;
    for (const CodePlace& one : callers) {
        text += &one == callers.data() ? " by " : ", for ";
        text += one.function.empty() || !one.source().empty()
                    ? one.text()
                    : one.object + " (" + one.function + ")";
    }
    if (callers.empty()) return text;
    const std::string last = callers.back().source();
    std::string own = callers.back().own_source();
    if (own == last) return text;
    for (auto next = further.begin(); own.empty() && next != further.end(); ++next)
        own = next->own_source();
    return own.empty() ? text : text.append(kOwnCaller).append(own);
}

CodePlace code_place(const void* behind) {
    const auto address = reinterpret_cast<uintptr_t>(behind) - 1;  // in the call, and its line
    Dl_info info = {};
    void* found = nullptr;
    if (::dladdr1(reinterpret_cast<const void*>(address), &info, &found, RTLD_DL_LINKMAP) == 0 ||
        info.dli_fname == nullptr)
        return {"", hexadecimal(address), "", ""};
    const auto* object = static_cast<const link_map*>(found);
    const char* path = object->l_name[0] == '\0' ? "/proc/thread-self/exe" : object->l_name;
    CodePlace place{
        info.dli_fname, hexadecimal(address - reinterpret_cast<uintptr_t>(info.dli_fbase)),
        info.dli_sname == nullptr ? "" : info.dli_sname, path, address - object->l_addr};
    place.object.erase(0, place.object.rfind('/') + 1);
    return place;
}

}  // namespace cinnabar::crash
