#include "harness/environment.hpp"

#include <sched.h>
#include <sys/utsname.h>

#include <algorithm>
#include <array>
#include <ctime>
#include <filesystem>
#include <fstream>

#include "base/crc32c.hpp"
#include "harness/storage.hpp"
#include "harness/table.hpp"

namespace cinnabar::bench {

namespace {

std::string cpu_model() {
    std::ifstream file("/proc/cpuinfo");
    for (std::string line; std::getline(file, line);) {
        if (!line.starts_with("model name")) continue;
        const size_t colon = line.find(": ");
        if (colon != std::string::npos) return line.substr(colon + 2);
    }
    return "unknown";
}

std::string kernel_release() {
    utsname u;
    return ::uname(&u) == 0 ? std::string(u.sysname) + " " + u.release : "unknown";
}

std::string governor() {
    std::ifstream file("/sys/devices/system/cpu/cpu0/cpufreq/scaling_governor");
    std::string name;
    return file >> name ? name : "unknown";
}

// A run that does not force through the file system of its medium has its own label for that.
std::vector<std::string> warnings_on_medium(const Environment& e) {
    if (e.has_direct_stores()) return {};
    return warnings_on(storage_of(e.medium.directory));
}

// A report is read later and elsewhere, where "." or the name of a link means nothing.
std::string real_directory(const MediumPlace& place) {
    std::error_code error;
    const std::filesystem::path real = std::filesystem::canonical(place.directory, error);
    return error ? place.directory : real.string();
}

std::string utc_now() {
    const time_t now = std::time(nullptr);
    tm parts = {};
    std::array<char, 32> text = {};
    return {text.data(),
            std::strftime(text.data(), text.size(), "%FT%TZ", ::gmtime_r(&now, &parts))};
}

}  // namespace

unsigned cores_allowed() {
    cpu_set_t allowed;
    if (::sched_getaffinity(0, sizeof allowed, &allowed) != 0) return 1;
    return static_cast<unsigned>(CPU_COUNT(&allowed));
}

Environment find_environment(const Clock& clock) {
    Environment e;
    e.cpu = cpu_model();
    e.kernel = kernel_release();
    e.began = utc_now();
    e.governor = governor();
    e.compiler = "g++ " __VERSION__;
#ifdef __clang__
    e.compiler = __VERSION__;
#endif
    e.build_type = CINNABAR_BENCH_BUILD_TYPE;
    e.version = CINNABAR_BENCH_VERSION;
    e.checksum_path = std::string(name_of(crc32c_path()));
    e.clock = clock.counts_cycles() ? "tsc" : "clock_gettime";
    e.timer_ns = clock.timer_ns();
    e.timer_step_ns = clock.step_ns();
    e.cores = cores_allowed();
    return e;
}

void Environment::note_medium(const Scratch& scratch, const MediumInfo& found) {
    medium = scratch.place();
    emulate = !found.emulated                ? Emulate::no
              : found.domain == Domain::byte ? Emulate::byte
                                             : Emulate::cache_line;
    const bool is_page_cache = found.emulated || found.domain == Domain::page;
    floor = {found.domain, is_page_cache, found.may_be_volatile && !is_page_cache};
}

void Environment::note_emulated_or_disk(const Scratch& scratch, bool is_on_disk) {
    MediumInfo found;
    found.emulated = !is_on_disk;
    if (is_on_disk) disk = scratch.place();
    if (!is_on_disk || medium.directory.empty()) note_medium(scratch, found);
}

std::string medium_name(const Environment& e) {
    if (e.floor.may_be_volatile) return "memory that the kernel does NOT report as persistent";
    if (!e.floor.emulated) return "persistent memory";
    if (e.emulate != Emulate::no) return "emulated persistent memory";
    return e.medium.file_system + " through the page cache";
}

std::vector<std::string> labels_of(const Environment& e) {
    const std::string kind =
        !e.floor.emulated          ? medium_name(e)
        : e.emulate != Emulate::no ? "EMULATED persistent memory: nothing survives a power failure"
        : is_memory(e.medium.file_system) ? "page cache without a disk: NOT DURABLE"
                                          : "page cache: durable by system calls only";
    std::vector<std::string> labels = {
        "cinnabar " + e.version + " on " + e.cpu + ", " + counted(e.cores, "core") + ", " +
            e.kernel,
        "medium: " + e.medium.file_system + " at " + real_directory(e.medium) + ", " + kind};
    if (!is_memory(e.medium.file_system) && !e.has_own_warnings)
        std::ranges::copy(warnings_on_medium(e), std::back_inserter(labels));
    if (!e.medium.remark.empty()) labels.push_back("medium: " + e.medium.remark);
    if (e.modelled.any())
        labels.push_back(formatted("MODELLED latency: %u ns per fence and %u ns per line are added",
                                   e.modelled.fence_ns, e.modelled.line_ns));
    if (e.disk)
        labels.push_back(
            "disk: " + e.disk->file_system + " at " + real_directory(*e.disk) +
            (is_memory(e.disk->file_system) ? ", which is memory and NOT A DISK" : ""));
    if (e.disk && (e.has_direct_stores() || e.disk->directory != e.medium.directory))
        std::ranges::copy(warnings_on(storage_of(e.disk->directory)), std::back_inserter(labels));
    labels.push_back("checksum path: " + e.checksum_path + "; build: " + e.build_type + ", " +
                     e.compiler);
    return labels;
}

Json to_json(const Environment& e) {
    const auto place = [](const MediumPlace& one) -> Json {
        return {{"directory", one.directory},
                {"real_directory", real_directory(one)},
                {"file_system", one.file_system},
                {"free_bytes", one.free_bytes},
                {"area_bytes", one.area_bytes},
                {"remark", one.remark.empty() ? Json() : Json(one.remark)}};
    };
    Json medium = place(e.medium);
    medium["domain"] = name_of(!e.floor.emulated            ? e.floor.domain
                               : e.emulate == Emulate::no   ? Domain::page
                               : e.emulate == Emulate::byte ? Domain::byte
                                                            : Domain::cache_line);
    medium["persistent_memory"] = !e.floor.emulated && !e.floor.may_be_volatile;
    medium["may_be_volatile"] = e.floor.may_be_volatile;
    medium["emulated"] = e.emulate != Emulate::no;
    medium["modelled"] = {{"fence_ns", e.modelled.fence_ns}, {"line_ns", e.modelled.line_ns}};
    medium["warnings"] = warnings_on_medium(e);
    Json disk = e.disk ? place(*e.disk) : Json();
    if (e.disk) disk["warnings"] = warnings_on(storage_of(e.disk->directory));
    return {{"version", e.version},
            {"began", e.began},
            {"cpu", e.cpu},
            {"cores", e.cores},
            {"pinned", e.pinned},
            {"governor", e.governor},
            {"kernel", e.kernel},
            {"compiler", e.compiler},
            {"build_type", e.build_type},
            {"checksum_path", e.checksum_path},
            {"clock", e.clock},
            {"timer_ns", e.timer_ns},
            {"timer_step_ns", e.timer_step_ns},
            {"medium", medium},
            {"disk", disk},
            {"seconds", e.seconds}};
}

}  // namespace cinnabar::bench
