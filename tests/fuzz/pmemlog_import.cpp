// Fuzzes the import of a libpmemlog file. An import that succeeds must hold exactly the bytes that
// the file's header declares as written.
#include <algorithm>
#include <cstring>
#include <string>

#include "pmemlog/byte_log.hpp"
#include "pmemlog/old_pool.hpp"
#include "support.hpp"

namespace cinnabar::fuzz {
namespace {

// The header is 8 KiB, of which 36 bytes are parsed. The input gives those, and the file's size.
void run(FuzzedDataProvider& input) {
    constexpr size_t kOffsetsAt = 4096;
    const auto draw_offset = [&] {
        return input.ConsumeBool()
                   ? input.ConsumeIntegral<uint64_t>()
                   : pmemlog::kHeadBytes + input.ConsumeIntegralInRange<uint64_t>(0, 1 << 19);
    };
    const uint64_t offsets[] = {draw_offset(), draw_offset(), draw_offset()};
    const auto size = input.ConsumeIntegralInRange<size_t>(0, 1 << 20);
    std::string file =
        input.ConsumeBool() ? input.ConsumeBytesAsString(12) : std::string("PMEMLOG\0\1", 9);
    file.resize(pmemlog::kHeadBytes);
    std::memcpy(&file[kOffsetsAt], offsets, sizeof offsets);
    const std::string pattern = input.ConsumeRemainingBytesAsString() + "a pattern of odd length";
    while (file.size() < size) file += pattern;
    file.resize(size);
    const std::filesystem::path from = scratch("old");
    write_file(from, file);

    const auto old = pmemlog::OldPool::open(from);
    if (!old) return;
    const std::filesystem::path to = scratch("new");
    if (!pmemlog::ByteLog::create(to, {old->capacity, old->content})) return;
    const std::vector<std::byte> content = must(must(pmemlog::ByteLog::open(to, true)).content());
    CNB_CHECK(offsets[0] <= offsets[2] && offsets[2] <= file.size());
    CNB_CHECK(
        std::ranges::equal(content, bytes_of(file).subspan(offsets[0], offsets[2] - offsets[0])));
}

}  // namespace
}  // namespace cinnabar::fuzz

// NOLINTNEXTLINE(readability-identifier-naming): libFuzzer prescribes the name.
extern "C" int LLVMFuzzerTestOneInput(const uint8_t* data, size_t size) {
    FuzzedDataProvider input(data, size);
    cinnabar::fuzz::run(input);
    return 0;
}
