// Power fails at every point of commits, an abort and a truncation of RecoverableMemory. Each
// mutant breaks one ordering rule of engine/services/memory/memory_core.hpp, or of
// engine/node/local_path.hpp.
#include "disk_path.hpp"
#include "files_fixture.hpp"
#include "memory_fixture.hpp"
#include "services/crash_budget.hpp"

namespace {
bool skips_log_force = false, skips_region_flush = false;
bool drops_lazy_commits = false, skips_next_force = false;
std::function<void()> before_next_force;

bool is_in_pool(const void* address) {
    const auto wanted = reinterpret_cast<uintptr_t>(address);
    std::ifstream mappings("/proc/self/maps");
    for (std::string line; std::getline(mappings, line);)
        if (std::stoull(line.substr(line.find('-') + 1), nullptr, 16) > wanted)
            return line.ends_with("/pool");
    return false;
}
}  // namespace

// NOLINTBEGIN(bugprone-reserved-identifier,readability-identifier-naming)
extern "C" {
int __real_msync(void* address, size_t bytes, int flags);

int __wrap_msync(void* address, size_t bytes, int flags) {
    if ((skips_log_force || skips_region_flush) &&
        (is_in_pool(address) ? skips_log_force : skips_region_flush))
        return 0;
    return __real_msync(address, bytes, flags);
}
}
// NOLINTEND(bugprone-reserved-identifier,readability-identifier-naming)

namespace cinnabar::services_test {

// The linker wraps these two methods of Service.
Result<Lsn> real_append_committed(Service* self, Bytes record,
                                  uint16_t kind) __asm__("__real_" APPEND_COMMITTED);
Result<Lsn> append_committed(Service* self, Bytes record,
                             uint16_t kind) __asm__("__wrap_" APPEND_COMMITTED);
Result<void> real_force(Service* self, Lsn lsn) __asm__("__real_" FORCE);
Result<void> force(Service* self, Lsn lsn) __asm__("__wrap_" FORCE);

Result<Lsn> append_committed(Service* self, Bytes record, uint16_t kind) {
    return real_append_committed(self, drops_lazy_commits ? Bytes() : record, kind);
}
Result<void> force(Service* self, Lsn lsn) {
    if (before_next_force) std::exchange(before_next_force, {})();
    return std::exchange(skips_next_force, false) ? Result<void>() : real_force(self, lsn);
}

namespace {

struct OpenMemory {
    OpenMemory(const fs::path& folder, bool in_place)
        : memory("memory", {.regions = two_regions(folder, in_place).regions,
                            .in_place = in_place,
                            .lock_ranges = false}),
          node(must(Node::open(folder / "pool", {.services = {&memory}}))) {
        require_disk_path();
    }
    RecoverableMemory memory;
    std::unique_ptr<Node> node;
};

// Each operation is named after the text that it leaves.
void run_transactions(OpenMemory& open, const std::string& variant, crash::History& history) {
    const auto edit = [&](const Tid& tid, const char* text) {
        skips_log_force = variant == "in_place_rule_3";
        skips_region_flush = variant == "in_place_rule_4";
        edit_both(open.memory, tid, 0, text);
        skips_log_force = skips_region_flush = false;
    };
    const auto commit = [&](const char* text, const char* result) {
        const size_t operation = history.begin(result);
        Transaction transaction = open.node->begin();
        edit(transaction.tid(), text);
        skips_log_force = variant == "local_path_rule_2";
        must(transaction.commit());
        skips_log_force = false;
        history.acknowledge(operation);
    };
    commit("1111", "1111");
    Transaction aborted = open.node->begin();
    edit(aborted.tid(), "xxxx");
    skips_fdatasync = [&](const fs::path& path) {
        return variant == "redo_rule_1" && path.filename() != "pool";
    };
    must(open.memory.truncate());
    aborted.abort();
    history.begin("2221");
    must(open.memory.commit_lazily(
        *open.node, [&](MemoryEdit& lazy) { return store_in_both(open.memory, lazy, 0, "222"); }));
    drops_lazy_commits = variant == "redo_rule_2";
    commit("3", "3221");
}

// A truncation comes between the append and the force of the first commit.
void run_in_one_phase(OpenMemory& open, const std::string& variant, crash::History& history) {
    before_next_force = [&] {
        skips_next_force = variant == "one_phase_rule_5";
        must(open.memory.truncate());
    };
    for (const char* text : {"1111", "2222"}) {
        const size_t operation = history.begin(text);
        must(open.memory.commit_alone(*open.node, [&](MemoryEdit& edit) {
            return store_in_both(open.memory, edit, 0, text);
        }));
        history.acknowledge(operation);
        skips_next_force = variant == "one_phase_force";
    }
}

class MemoryCrash : public testing::TestWithParam<const char*> {
  protected:
    void SetUp() override { ASSERT_NE(::mkdtemp(folder_.data()), nullptr); }
    void TearDown() override { fs::remove_all(folder_); }

    crash::Report search() const {
        const std::string variant = GetParam();
        const bool in_place = variant.starts_with("in_place");
        must(Log::create(folder_ + "/pool", {.pool_bytes = 8 << 20, .segment_bytes = 256 << 10}));
        const crash::Test test{
            .workload =
                [&](crash::History& history) {
                    OpenMemory open(folder_, in_place);
                    (void)must(open.memory.edit(open.node->begin().tid()));
                    (variant.starts_with("one_phase") ? run_in_one_phase : run_transactions)(
                        open, variant, history);
                },
            .recover_file =
                [&](const std::string& copy) { return text_in(OpenMemory(copy, in_place).memory); },
            .check = crash::equal_to_a_run([](auto operations) -> std::string {
                return operations.empty() ? "...." : operations.back().what;
            })};
        return must(crash::run_directory(folder_, test, crash_budget(3)));
    }

    const DiskPath disk_path_;
    std::string folder_ = "/dev/shm/cinnabar-test.XXXXXX";
};
class MemoryMutant : public MemoryCrash {};

std::string name_of_variant(const testing::TestParamInfo<const char*>& variant) {
    return variant.param;
}
INSTANTIATE_TEST_SUITE_P(Services, MemoryCrash, testing::Values("redo", "in_place", "one_phase"),
                         name_of_variant);
INSTANTIATE_TEST_SUITE_P(Services, MemoryMutant,
                         testing::Values("redo_rule_1", "redo_rule_2", "in_place_rule_3",
                                         "in_place_rule_4", "one_phase_rule_5", "one_phase_force",
                                         "local_path_rule_2"),
                         name_of_variant);

TEST_P(MemoryCrash, LeavesTheStateAfterSomeCommit) {
    const crash::Report report = search();
    EXPECT_TRUE(report.clean() && report.workload_end.empty()) << report.text();
}

TEST_P(MemoryMutant, IsFound) {
    const crash::Report report = search();
    EXPECT_TRUE(!report.clean() && report.workload_end.empty()) << report.text();
}

}  // namespace
}  // namespace cinnabar::services_test
