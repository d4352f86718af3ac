#include "crashkit/mapped/preload/instructions/breakpoints.hpp"

#include <link.h>
#include <sys/mman.h>

#include <algorithm>
#include <utility>

#include "crashkit/mapped/preload/instructions/fault_signal.hpp"
#include "crashkit/mapped/record/process_mappings.hpp"
#include "format/layout.hpp"

namespace cinnabar::crash::preload {

namespace {

constexpr uint8_t kHalt = 0xF4;
constexpr const char* kOwnProgram = "/proc/thread-self/exe";

bool has_name_among(std::string_view path, std::initializer_list<std::string_view> beginnings) {
    const std::string_view name = path.substr(path.rfind('/') + 1);
    return std::ranges::any_of(beginnings, [&](auto start) { return name.starts_with(start); });
}

// The tracer runs some of these itself. libpmem is followed by its calls, and libcrypto flushes
// only to measure time.
bool is_never_traced(std::string_view path) {
    return has_name_among(
        path, {"ld-linux-x86-64.so", "linux-vdso.so", "libc.so", "libm.so", "libgcc_s.so",
               "libstdc++.so", "libZydis.so", "libZycore.so", "libcinnabar_crash_preload.so",
               "libpmem.so", "libpmemobj.so", "libcrypto.so"});
}

// A program may rely on the locked instructions of these as fences.
bool is_for_synchronisation(std::string_view path) {
    return has_name_among(path, {"libatomic.so", "libgomp.so", "libomp.so", "libtbb.so"});
}

bool is_flush(const CodeSite& site) {
    return site.effect == Effect::flush || site.effect == Effect::ordered_flush;
}

bool may_have_flush_in(AddressRange memory) {
    return may_have_flush({static_cast<const uint8_t*>(memory.pointer()), memory.size()});
}

uint64_t count_loads_and_unloads() {
    uint64_t count = 0;
    const auto first = [](dl_phdr_info* object, size_t, void* result) {
        *static_cast<uint64_t*>(result) = object->dlpi_adds + object->dlpi_subs;
        return 1;
    };
    ::dl_iterate_phdr(first, &count);
    return count;
}

bool protect_pages(AddressRange range, int protection) {
    range.begin -= range.begin % format::kPageBytes;
    // NOLINTNEXTLINE(clang-analyzer-security.MmapWriteExec): threads run the code being patched.
    return ::mprotect(range.pointer(), range.size(), protection) == 0;
}

}  // namespace

bool is_system_object(std::string_view path) {
    return path.starts_with("/lib") ||
           (path.starts_with("/usr/") && !path.starts_with("/usr/local/") &&
            !path.starts_with("/usr/src/"));
}

std::vector<Breakpoints::Object> Breakpoints::loaded_objects() {
    std::vector<Object> all;
    const auto add = [](dl_phdr_info* loaded, size_t, void* result) {
        Object object{
            *loaded->dlpi_name == '\0' ? kOwnProgram : loaded->dlpi_name, loaded->dlpi_addr, {}};
        for (const auto& segment : std::span(loaded->dlpi_phdr, loaded->dlpi_phnum))
            if (const uintptr_t begin = object.bias + segment.p_vaddr;
                segment.p_type == PT_LOAD && (segment.p_flags & PF_X) != 0)
                object.code.push_back({begin, begin + segment.p_filesz});
        static_cast<std::vector<Object>*>(result)->push_back(std::move(object));
        return 0;
    };
    ::dl_iterate_phdr(add, &all);
    return all;
}

bool Breakpoints::scan_new_objects() {
    if (const uint64_t count = count_loads_and_unloads();
        count == std::exchange(loads_and_unloads_, count))
        return false;
    std::vector<Object> loaded = loaded_objects();
    bool has_new_flushes = false;
    for (Object& object : loaded) {
        const auto known = std::ranges::find_if(objects_, [&](const Object& one) {
            return one.bias == object.bias && one.path == object.path;
        });
        if (known != objects_.end())
            object = std::move(*known);
        else if (scan(object))
            has_new_flushes = has_flushes_ = true;
    }
    objects_ = std::move(loaded);
    apply();
    return has_new_flushes;
}

bool Breakpoints::scan(Object& object) {
    if (is_never_traced(object.path) || object.code.empty()) return false;
    std::string path = object.path, name = path;
    // A relative path may be from another working directory.
    if (const AddressRange code = object.code[0]; !path.starts_with('/') || path == kOwnProgram)
        for (const auto& mapping : mappings_in(code.begin, code.end)) name = mapping.path;
    if (path != kOwnProgram) path = name;
    const bool may_flush = std::ranges::any_of(object.code, may_have_flush_in);
    if (!object.is_traced && is_system_object(path) && !is_for_synchronisation(path)) {
        const auto found = may_flush ? scan_code(path, ScanFor::flushes) : std::nullopt;
        if (!found || std::ranges::none_of(found->sites, is_flush)) return false;
    }
    object.is_traced = true;
    auto found =
        scan_code(path, enabled_.contains(Effect::locked) ? ScanFor::locked
                                                          : ScanFor::fences_and_non_temporal);
    if (found ? found->may_hide_flushes : may_flush)
        doubt_ = "'" + name + "' may have flush instructions in code that cannot be decoded";
    if (found) object.sites = std::move(found->sites);
    if (std::ranges::count(object.sites, Effect::transaction, &CodeSite::effect) != 0)
        has_transactions_ = true;
    return std::ranges::any_of(object.sites, [](const CodeSite& site) {
        return is_flush(site) || site.effect == Effect::non_temporal;
    });
}

bool Breakpoints::has_cached_flushes() const {
    return std::ranges::any_of(
        objects_, [](const Object& object) { return std::ranges::any_of(object.sites, is_flush); });
}

bool Breakpoints::is_traced(uintptr_t address, Effect effect) const {
    return std::ranges::any_of(objects_, [&](const Object& object) {
        const uintptr_t linked = address - object.bias;
        const auto site = std::ranges::lower_bound(object.sites, linked, {}, &CodeSite::address);
        return site != object.sites.end() && site->address == linked && site->effect == effect;
    });
}

bool Breakpoints::is_at(const uint8_t* code) {
    return *code == kHalt;
}

void Breakpoints::enable(Effect effect) {
    if (!enabled_.insert(effect).second) return;
    scan_new_objects();
    for (Object& object : objects_)
        if (effect == Effect::locked && object.is_traced) scan(object);
    apply();
}

void Breakpoints::disable(Effect effect) {
    if (enabled_.erase(effect) == 0) return;
    scan_new_objects();
    apply();
}

void Breakpoints::apply() {
    publish_table();
    if (table_.load()->empty()) return;
    catch_faults();
    for (const Object& object : objects_) patch(object);
}

void Breakpoints::publish_table() {
    Table added;
    for (const Object& object : objects_)
        for (const CodeSite& site : object.sites) {
            const Instruction* known = find(object.bias + site.address);
            if (!enabled_.contains(site.effect) ||
                (known != nullptr && std::ranges::equal(known->code(), site.code)))
                continue;
            if (const auto decoded = Instruction::decode(site.code))
                added.emplace(object.bias + site.address, *decoded);
        }
    if (added.empty()) return;
    added.insert(table_.load()->begin(), table_.load()->end());
    table_ = new Table(std::move(added));
}

// The store of one byte is safe while other threads execute the code.
void Breakpoints::patch(const Object& object) {
    for (const AddressRange& segment : object.code) {
        bool is_writable = false;
        for (const CodeSite& site : object.sites) {
            const uintptr_t address = object.bias + site.address;
            if (address < segment.begin || address + site.code.size() > segment.end) continue;
            auto* const code = reinterpret_cast<uint8_t*>(address);
            const uint8_t wanted = enabled_.contains(site.effect) ? kHalt : site.code[0];
            if (find(address) == nullptr || *code == wanted) continue;
            is_writable = is_writable || protect_pages(segment, PROT_READ | PROT_WRITE | PROT_EXEC);
            if (is_writable && std::equal(site.code.begin() + 1, site.code.end(), code + 1))
                std::atomic_ref(*code).store(wanted);
            else
                doubt_ = "no breakpoint could be set on a flush or fence of the program";
        }
        if (is_writable) protect_pages(segment, PROT_READ | PROT_EXEC);
    }
}

void Breakpoints::check_generated_code(AddressRange range) {
    scan_new_objects();
    for (const ProcessMapping& mapping : mappings_in(range.begin, range.end)) {
        const AddressRange memory{std::max(mapping.begin, range.begin),
                                  std::min(mapping.end, range.end)};
        const auto has_it = [&](const Object& object) {
            return std::ranges::any_of(object.code,
                                       [&](auto code) { return code.overlaps(memory); });
        };
        if ((mapping.protection & (PROT_READ | PROT_EXEC)) != (PROT_READ | PROT_EXEC) ||
            std::ranges::any_of(objects_, has_it))
            continue;
        // A page that is not resident is empty, or may be beyond the end of its file.
        std::vector<uint8_t> pages((memory.size() + format::kPageBytes - 1) / format::kPageBytes);
        ::mincore(memory.pointer(), memory.size(), pages.data());
        for (size_t page = 0; page < pages.size(); ++page)
            if (const uintptr_t begin = memory.begin + page * format::kPageBytes;
                (pages[page] & 1) != 0 && may_have_flush_in({begin, begin + format::kPageBytes}))
                doubt_ =
                    "code that was generated at run time may have flush instructions, which are "
                    "not traced";
    }
}

const Instruction* Breakpoints::find(uintptr_t address) const {
    const Table& table = *table_.load();
    const auto found = table.find(address);
    return found == table.end() ? nullptr : &found->second;
}

}  // namespace cinnabar::crash::preload
