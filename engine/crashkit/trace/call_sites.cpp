#include "crashkit/trace/call_sites.hpp"

#if __has_include(<elfutils/libdwfl.h>)

#include <dlfcn.h>
#include <elfutils/libdwfl.h>

#include <algorithm>
#include <vector>

#include "crashkit/search/source_line.hpp"
#include "crashkit/trace/file_call.hpp"
#include "crashkit/trace/paths.hpp"

#define LIBDWFL(name) reinterpret_cast<decltype(&(name))>(::dlsym(libdw(), #name))

namespace cinnabar::crash {

namespace {

constexpr size_t kFramesMax = 48;
constexpr size_t kLinesMax = 3;

// The standard callback could ask a debuginfod server.
int find_no_debug_file(Dwfl_Module*, void**, const char*, Dwarf_Addr, const char*, const char*,
                       GElf_Word, char**) {
    return -1;
}

// A CPython that was built from source has debug information, which says nothing of the script.
bool is_of_python(const std::string& path) {
    const std::string name = last_name_of(path);
    return name == "python" || name == "python3" || name.starts_with("python3.") ||
           name.starts_with("libpython") || last_name_of(parent_of(path)) == "lib-dynload";
}

bool is_debuggable(const MappedRange& range) {
    return range.is_executable && has_source_lines(range.path);
}

std::shared_ptr<Dwfl> unwinder_for(pid_t thread) {
    if (libdw() == nullptr) return nullptr;
    static const Dwfl_Callbacks callbacks{LIBDWFL(dwfl_linux_proc_find_elf), find_no_debug_file,
                                          nullptr, nullptr};
    std::shared_ptr<Dwfl> unwinder(LIBDWFL(dwfl_begin)(&callbacks), LIBDWFL(dwfl_end));
    const bool is_ready = unwinder &&
                          LIBDWFL(dwfl_linux_proc_report)(unwinder.get(), thread) == 0 &&
                          LIBDWFL(dwfl_report_end)(unwinder.get(), nullptr, nullptr) == 0 &&
                          LIBDWFL(dwfl_linux_proc_attach)(unwinder.get(), thread, true) == 0;
    return is_ready ? unwinder : nullptr;
}

struct StackFrame {
    Dwarf_Addr address = 0;
    bool is_interrupted = false;  // Otherwise the address lies just after a call.
};

int add_frame(Dwfl_Frame* frame, void* found) {
    auto& stack = *static_cast<std::vector<StackFrame>*>(found);
    StackFrame one;
    if (!LIBDWFL(dwfl_frame_pc)(frame, &one.address, &one.is_interrupted)) return DWARF_CB_ABORT;
    stack.push_back(one);
    return stack.size() < kFramesMax ? DWARF_CB_OK : DWARF_CB_ABORT;
}

std::vector<StackFrame> stack_of(Dwfl* unwinder, pid_t thread) {
    std::vector<StackFrame> stack;
    LIBDWFL(dwfl_getthread_frames)(unwinder, thread, add_frame, &stack);
    return stack;
}

}  // namespace

std::vector<uint64_t> interrupted_addresses(pid_t thread) {
    const std::shared_ptr<Dwfl> unwinder = unwinder_for(thread);
    std::vector<uint64_t> addresses;
    if (!unwinder) return addresses;
    const std::vector<StackFrame> stack = stack_of(unwinder.get(), thread);
    for (size_t depth = 1; depth < stack.size(); ++depth)
        if (stack[depth].is_interrupted) addresses.push_back(stack[depth].address);
    return addresses;
}

CallSite CallSites::of(pid_t thread) {
    const auto [known, is_new] = unwinders_.try_emplace(thread);
    if (is_new && std::ranges::any_of(mapped_ranges(thread), is_debuggable))
        known->second = unwinder_for(thread);
    Dwfl* const unwinder = known->second.get();
    if (unwinder == nullptr) return {};
    CallSite site;
    size_t count = 0, own_count = 0;
    for (const StackFrame& frame : stack_of(unwinder, thread)) {
        const Dwarf_Addr address = frame.address - 1;
        Dwfl_Module* const module = LIBDWFL(dwfl_addrmodule)(unwinder, address);
        Dwarf_Addr bias = 0;
        if (module == nullptr || LIBDWFL(dwfl_module_getelf)(module, &bias) == nullptr) continue;
        const std::string path = LIBDWFL(dwfl_module_info)(module, nullptr, nullptr, nullptr,
                                                           nullptr, nullptr, nullptr, nullptr);
        const bool is_own = !is_of_python(path);
        if (!is_own && count >= kLinesMax) continue;
        const auto [line, is_unknown] = lines_.try_emplace({path, address - bias});
        if (is_unknown) line->second = own_source_line(path, address - bias);
        if (line->second.empty()) continue;
        std::string& text = is_own ? site.source : site.in_interpreter;
        text += (text.empty() ? "" : ", called") + line->second;
        ++count;
        if (is_own && ++own_count == kLinesMax) break;
    }
    return site;
}

}  // namespace cinnabar::crash

#undef LIBDWFL

#else

std::vector<uint64_t> cinnabar::crash::interrupted_addresses(pid_t) {
    return {};
}

cinnabar::crash::CallSite cinnabar::crash::CallSites::of(pid_t) {
    return {};
}

#endif
