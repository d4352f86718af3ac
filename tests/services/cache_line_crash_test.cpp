// Power fails while RecoverableMemory stores in place on persistent memory. Any unflushed word of
// the region may be lost. The pool keeps all that was written, which is the worst case for rule 4.
#include "cinnabar/crash.hpp"
#include "memory_fixture.hpp"

namespace {
std::string skipped_call;
}

// NOLINTBEGIN(bugprone-reserved-identifier,readability-identifier-naming)
extern "C" {
void __real_pmem_flush(const void* address, size_t bytes);
void __real_pmem_drain();

void __wrap_pmem_flush(const void* address, size_t bytes) {
    if (skipped_call != "flush") __real_pmem_flush(address, bytes);
}
void __wrap_pmem_drain() {
    if (skipped_call != "drain") __real_pmem_drain();
}
}
// NOLINTEND(bugprone-reserved-identifier,readability-identifier-naming)

namespace cinnabar::services_test {
namespace {

namespace fs = std::filesystem;

struct InPlace {
    InPlace(const fs::path& region, const fs::path& pool)
        : memory("memory",
                 {.regions = {{region, 4096}}, .in_place = true, .emulate = Emulate::cache_line}),
          node(must(Node::open(
              pool, {.log = {.emulate = Emulate::cache_line, .modelled = {}, .on_low_space = {}},
                     .services = {&memory}}))) {}

    // The first range spans two cache lines.
    Result<void> fill(char letter, bool commits) {
        return memory.commit_alone(*node, [&](MemoryEdit& edit) {
            for (const size_t offset : {63, 200})
                must(store(edit, memory.region(), offset, std::string(2, letter)));
            must(edit.finish());
            return commits ? Result<void>() : fail(Errc::aborted, "as planned");
        });
    }
    std::string text() const {
        const auto* const bytes = reinterpret_cast<const char*>(memory.region().data());
        return {bytes[63], bytes[64], bytes[200], bytes[201]};
    }

    RecoverableMemory memory;
    std::unique_ptr<Node> node;
};

class CacheLines : public log_test::LogTest {
  protected:
    crash::Report search(const std::string& skipped) {
        const fs::path region = folder_ / "region", copy = folder_ / "copy";
        must(Log::create(path_, {.pool_bytes = 8 << 20, .segment_bytes = 256 << 10}));
        must(InPlace(region, path_).fill('0', true));
        const auto workload = [&](crash::History& history) {
            InPlace open(region, path_);
            skipped_call = skipped;
            for (const char letter : {'1', '2'}) {
                (void)open.fill('x', false);
                const size_t operation = history.begin(std::string(4, letter));
                must(open.fill(letter, true));
                history.acknowledge(operation);
            }
        };
        // The workload waits at its crash point meanwhile.
        const auto recover = [&](const std::string& image) {
            fs::copy_file(path_, copy, fs::copy_options::overwrite_existing);
            return InPlace(image, copy).text();
        };
        const auto model = [](auto operations) -> std::string {
            return operations.empty() ? "0000" : operations.back().what;
        };
        return must(
            crash::run_file(region, {workload, {}, recover, crash::equal_to_a_run(model)},
                            {.violations_max = 1, .reduction_images_max = 0, .fixes_max = 0}));
    }
};
INSTANTIATE_TEST_SUITE_P(Services, CacheLines, testing::Values(log_test::kCacheLine),
                         log_test::medium_name);

TEST_P(CacheLines, EveryImageHasTheStateAfterSomeCommit) {
    const crash::Report report = search("");
    EXPECT_TRUE(report.clean() && report.images_distinct > 30) << report.text();
}

TEST_P(CacheLines, AMissingFlushIsFound) {
    EXPECT_PRED2(contains, search("flush").text(), "is older than its pool");
}

TEST_P(CacheLines, AMissingFenceIsFound) {
    EXPECT_PRED2(contains, search("drain").text(), "is older than its pool");
}

}  // namespace
}  // namespace cinnabar::services_test
