#include "crashkit/crash/source_line.hpp"

#if __has_include(<elfutils/libdw.h>)

#include <dlfcn.h>
#include <dwarf.h>
#include <elfutils/libdw.h>
#include <fcntl.h>
#include <unistd.h>

#include <cstdlib>
#include <map>
#include <mutex>

// A function of libdw.
#define LIBDW(name) reinterpret_cast<decltype(&(name))>(::dlsym(libdw(), #name))

namespace cinnabar::crash {

void* libdw() {
    static void* const library = ::dlopen("libdw.so.1", RTLD_LAZY | RTLD_LOCAL);
    return library;
}

namespace {

std::mutex libdw_mutex;

// The result stays open, because libdw caches the line tables that it has parsed.
Dwarf* debug_data(const std::string& path) {
    static auto& opened = *new std::map<std::string, Dwarf*>;  // Still needed after exit().
    const auto [entry, is_new] = opened.try_emplace(path, nullptr);
    if (!is_new) return entry->second;
    const int file = ::open(path.c_str(), O_RDONLY | O_CLOEXEC);
    if (file < 0) return nullptr;
    entry->second = LIBDW(dwarf_begin)(file, DWARF_C_READ);
    ::close(file);  // dwarf_begin has mapped or read all sections.
    return entry->second;
}

// The innermost function, which may be an inlined one.
std::string function_text(Dwarf_Die& unit, uint64_t address) {
    Dwarf_Die* scopes = nullptr;
    const int count = LIBDW(dwarf_getscopes)(&unit, address, &scopes);
    const char* name = nullptr;
    for (int i = 0; i < count && name == nullptr; ++i) {
        const int tag = LIBDW(dwarf_tag)(&scopes[i]);
        if (tag == DW_TAG_subprogram || tag == DW_TAG_inlined_subroutine)
            name = LIBDW(dwarf_diename)(&scopes[i]);
    }
    std::free(scopes);
    return name == nullptr ? "" : std::string(" in ") + name;
}

std::string line_text(Dwarf_Die& unit, uint64_t address) {
    Dwarf_Line* line = LIBDW(dwarf_getsrc_die)(&unit, address);
    int number = 0;
    if (line == nullptr || LIBDW(dwarf_lineno)(line, &number) != 0) return "";
    const char* source = LIBDW(dwarf_linesrc)(line, nullptr, nullptr);
    if (source == nullptr) return "";
    const std::string path = source;
    return " at " + path.substr(path.rfind('/') + 1) + ":" + std::to_string(number);
}

}  // namespace

bool has_source_lines(const std::string& object_path) {
    const std::lock_guard locked(libdw_mutex);
    return libdw() != nullptr && debug_data(object_path) != nullptr;
}

std::string source_line(const std::string& object_path, uint64_t address) {
    const std::lock_guard locked(libdw_mutex);
    Dwarf* dwarf = libdw() == nullptr ? nullptr : debug_data(object_path);
    if (dwarf == nullptr) return "";
    // dwarf_addrdie would need .debug_aranges, which clang does not emit.
    size_t header_bytes = 0;
    for (Dwarf_Off at = 0, next = 0;
         LIBDW(dwarf_nextcu)(dwarf, at, &next, &header_bytes, nullptr, nullptr, nullptr) == 0;
         at = next) {
        Dwarf_Die unit = {};
        if (LIBDW(dwarf_offdie)(dwarf, at + header_bytes, &unit) != nullptr &&
            LIBDW(dwarf_haspc)(&unit, address) == 1)
            return function_text(unit, address) + line_text(unit, address);
    }
    return "";
}

}  // namespace cinnabar::crash

#undef LIBDW

#else

std::string cinnabar::crash::source_line(const std::string&, uint64_t) {
    return "";
}

bool cinnabar::crash::has_source_lines(const std::string&) {
    return false;
}

#endif
