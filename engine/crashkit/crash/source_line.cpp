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
#include <optional>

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

struct SourcePosition {
    const char* path = nullptr;
    uint64_t line = 0;

    std::string text() const {
        if (path == nullptr) return "";
        const std::string whole = path;
        return " at " + whole.substr(whole.rfind('/') + 1) + ":" + std::to_string(line);
    }
    bool is_in_program() const {
        if (path == nullptr || line == 0) return false;
        const std::string_view whole = path;
        return !whole.starts_with("/usr/include/") && !whole.ends_with("intrin.h") &&
               whole.find("/include/c++/") == whole.npos;
    }
};

SourcePosition position_of(Dwarf_Die& unit, uint64_t address) {
    Dwarf_Line* line = LIBDW(dwarf_getsrc_die)(&unit, address);
    int number = 0;
    if (line == nullptr || LIBDW(dwarf_lineno)(line, &number) != 0) return {};
    return {LIBDW(dwarf_linesrc)(line, nullptr, nullptr), static_cast<uint64_t>(number)};
}

SourcePosition position_of_call(Dwarf_Die& unit, Dwarf_Die& inlined) {
    const auto number = [&](unsigned name) {
        Dwarf_Attribute attribute = {};
        Dwarf_Word value = 0;
        LIBDW(dwarf_formudata)(LIBDW(dwarf_attr)(&inlined, name, &attribute), &value);
        return value;
    };
    Dwarf_Files* files = nullptr;
    if (LIBDW(dwarf_getsrcfiles)(&unit, &files, nullptr) != 0) return {};
    return {LIBDW(dwarf_filesrc)(files, number(DW_AT_call_file), nullptr, nullptr),
            number(DW_AT_call_line)};
}

// Appends the functions below `parent` that contain the address, the innermost first.
// dwarf_getscopes would stop at the first inlined one, and skips namespaces and lambdas.
// NOLINTNEXTLINE(misc-no-recursion)
void find_functions(Dwarf_Die& parent, uint64_t address, std::vector<Dwarf_Die>& found) {
    static const auto first_child = LIBDW(dwarf_child), next_sibling = LIBDW(dwarf_siblingof);
    static const auto tag_of = LIBDW(dwarf_tag);
    static const auto contains = LIBDW(dwarf_haspc);
    Dwarf_Die child = {};
    for (int end = first_child(&parent, &child); end == 0 && found.empty();
         end = next_sibling(&child, &child)) {
        find_functions(child, address, found);
        const int tag = tag_of(&child);
        if ((tag == DW_TAG_subprogram || tag == DW_TAG_inlined_subroutine) &&
            contains(&child, address) == 1)
            found.push_back(child);
    }
}

// dwarf_addrdie would need .debug_aranges, which clang does not emit.
std::optional<Dwarf_Die> unit_of(const std::string& object_path, uint64_t address) {
    Dwarf* dwarf = libdw() == nullptr ? nullptr : debug_data(object_path);
    if (dwarf == nullptr) return std::nullopt;
    size_t header_bytes = 0;
    for (Dwarf_Off at = 0, next = 0;
         LIBDW(dwarf_nextcu)(dwarf, at, &next, &header_bytes, nullptr, nullptr, nullptr) == 0;
         at = next) {
        Dwarf_Die unit = {};
        if (LIBDW(dwarf_offdie)(dwarf, at + header_bytes, &unit) != nullptr &&
            LIBDW(dwarf_haspc)(&unit, address) == 1)
            return unit;
    }
    return std::nullopt;
}

}  // namespace

bool has_source_lines(const std::string& object_path) {
    const std::lock_guard locked(libdw_mutex);
    return libdw() != nullptr && debug_data(object_path) != nullptr;
}

std::string source_line(const std::string& object_path, uint64_t address) {
    const std::lock_guard locked(libdw_mutex);
    auto unit = unit_of(object_path, address);
    return unit ? function_text(*unit, address) + position_of(*unit, address).text() : "";
}

std::vector<std::string> inlined_source_lines(const std::string& object_path, uint64_t address) {
    const std::lock_guard locked(libdw_mutex);
    auto unit = unit_of(object_path, address);
    if (!unit) return {""};
    std::vector<Dwarf_Die> functions;
    find_functions(*unit, address, functions);
    SourcePosition position = position_of(*unit, address);
    if (functions.empty()) return {position.text()};
    std::vector<std::string> lines;
    for (Dwarf_Die& function : functions) {
        const char* name = LIBDW(dwarf_diename)(&function);
        if (position.is_in_program())
            lines.push_back((name == nullptr ? "" : std::string(" in ") + name) + position.text());
        position = position_of_call(*unit, function);
    }
    return lines;
}

}  // namespace cinnabar::crash

#undef LIBDW

#else

std::string cinnabar::crash::source_line(const std::string&, uint64_t) {
    return "";
}

std::vector<std::string> cinnabar::crash::inlined_source_lines(const std::string&, uint64_t) {
    return {""};
}

bool cinnabar::crash::has_source_lines(const std::string&) {
    return false;
}

#endif
