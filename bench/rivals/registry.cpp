// Which engines there are, and which of them are in this build.
#include "rivals/registry.hpp"

#include "base/check.hpp"
#include "cinnabar/log.hpp"

namespace cinnabar::bench {

namespace {

constexpr const char* kPmemlogAbsent =
    CINNABAR_BENCH_PMEMLOG ? nullptr : "libpmemlog was not found when this was built";
constexpr const char* kUringAbsent =
    CINNABAR_BENCH_URING ? nullptr : "liburing was not found when this was built";

}  // namespace

const std::vector<EngineInfo>& engines() {
    //   name, on_disk, ours, models, beside_mib, absent, what
    static const std::vector<EngineInfo> all = {
        {"floor", false, true, true, 0, nullptr,
         "the hardware minimum for a force: the fastest copy and one fence; not a log"},
        {"cinnabar", false, true, true, kLogBeside_mib, nullptr,
         "this log, one stream per thread; forced records use non-temporal stores"},
        {"cinnabar_cached", false, true, true, kLogBeside_mib, nullptr,
         "as cinnabar, with cached stores and flushes (the option forced_cached)"},
        {"cinnabar_shared", false, true, true, kLogBeside_mib, nullptr,
         "this log, one stream that all threads append to"},
        {"cinnabar_batch", false, true, true, kLogBeside_mib, nullptr,
         "as cinnabar, one append_batch per force; skipped at one record per force"},
        {"libpmemlog", false, false, false, 0, kPmemlogAbsent,
         "PMDK's log, shared by all threads; it always forces every record"},
        {"libpmemlog_appendv", false, false, false, 0, kPmemlogAbsent,
         "as libpmemlog, one appendv per force; skipped at one record per force"},
        {"pmemobj_tx", false, false, false, kTxBeside_mib, nullptr,
         "a libpmemobj transaction for each force, over the tail of a preallocated area"},
        {"msync", false, false, false, 0, nullptr,
         "memcpy into a mapped file; a force is an msync of the written pages"},
        {"cinnabar_disk", true, false, false, kLogBeside_mib + kStreamsBeside_mib, nullptr,
         "this log in a file on a disk, a stream for each thread; never emulated"},
        {"cinnabar_disk_shared", true, false, false, kLogBeside_mib, nullptr,
         "this log in a file on a disk, one stream that all threads append to"},
        {"cinnabar_in_flight", true, false, false, kLogBeside_mib + kStreamsBeside_mib, nullptr,
         "as cinnabar_disk; each record of a group calls request_force, the last waits"},
        {"o_direct", true, false, false, 0, nullptr,
         "the floor of a disk: one O_DIRECT and O_DSYNC write of whole blocks per record"},
        {"o_direct_frames", true, false, false, 0, nullptr,
         "as o_direct, with all blocks that cinnabar's frame of the record would touch"},
        {"fdatasync", true, false, false, 0, nullptr,
         "a file on a disk; a force overwrites allocated blocks and calls fdatasync"},
        {"fdatasync_frames", true, false, false, 0, nullptr,
         "as fdatasync, with as many bytes as cinnabar's frames have"},
        {"o_dsync", true, false, false, 0, nullptr,
         "a file on a disk, opened with O_DSYNC; a force is a write"},
        {"io_uring", true, false, false, 0, kUringAbsent,
         "a file on a disk; a force is a write and an fdatasync linked to it, in one system call"},
    };
    return all;
}

const EngineInfo& engine_named(std::string_view name) {
    const auto found = std::ranges::find(engines(), name, &EngineInfo::name);
    CNB_CHECK(found != engines().end());
    return *found;
}

std::string engine_names() {
    std::string names;
    for (const EngineInfo& engine : engines()) {
        names.append(names.empty() ? "" : ", ").append(engine.name);
    }
    return names;
}

// What is not in this build is not linked either.
std::unique_ptr<Engine> make_engine(std::string_view name) {
    if (name == "cinnabar") return make_cinnabar(Writers::one, false);
    if (name == "cinnabar_cached") return make_cinnabar(Writers::one, true);
    if (name == "cinnabar_shared") return make_cinnabar(Writers::many, false);
    if (name == "cinnabar_batch") return make_cinnabar_batch();
    if (name == "cinnabar_disk") return make_cinnabar_disk(Writers::one);
    if (name == "cinnabar_disk_shared") return make_cinnabar_disk(Writers::many);
    if (name == "cinnabar_in_flight") return make_cinnabar_in_flight();
#if CINNABAR_BENCH_PMEMLOG
    if (name == "libpmemlog") return make_pmemlog(false);
    if (name == "libpmemlog_appendv") return make_pmemlog(true);
#endif
#if CINNABAR_BENCH_URING
    if (name == "io_uring") return make_io_uring();
#endif
    if (name == "floor") return make_floor();
    if (name == "pmemobj_tx") return make_pmemobj_tx();
    if (name == "msync") return make_msync();
    if (name == "fdatasync") return make_file(FileSync::fdatasync);
    if (name == "fdatasync_frames") return make_file(FileSync::fdatasync, kFrames);
    if (name == "o_direct") return make_direct(false);
    if (name == "o_direct_frames") return make_direct(true);
    if (name == "o_dsync") return make_file(FileSync::o_dsync);
    return nullptr;
}

bool measured_in(std::string_view engine, const Cell& cell) {
    if (engine.starts_with("o_direct")) return cell.records_per_force == 1;
    const bool takes_groups = engine == "libpmemlog_appendv" || engine == "cinnabar_batch" ||
                              engine == "cinnabar_in_flight";
    return !takes_groups || cell.records_per_force > 1;
}

namespace {

constexpr uint64_t Work::*kFields[] = {&Work::records,
                                       &Work::forces,
                                       &Work::bytes,
                                       &Work::fences,
                                       &Work::lines,
                                       &Work::medium_bytes,
                                       &Work::maintenance_fences,
                                       &Work::kernel_bytes,
                                       &Work::processor_ns};

}  // namespace

Work& Work::operator+=(const Work& other) {
    for (auto field : kFields) this->*field += other.*field;
    return *this;
}

Work& Work::operator-=(const Work& other) {
    for (auto field : kFields) this->*field -= other.*field;
    return *this;
}

}  // namespace cinnabar::bench
