// On aarch64 every store is cached, so an acknowledged record must have been flushed and drained.
// This program replaces libpmem's two calls and keeps what they would have made durable.
#include <map>

#include "../log/fixture.hpp"
#include "format/frame.hpp"

namespace {

using Image = std::map<const std::byte*, std::byte>;
thread_local Image flushed;
thread_local Image drained;

}  // namespace

extern "C" void pmem_flush(const void* address, size_t length) {
    for (const std::byte& byte : std::span(static_cast<const std::byte*>(address), length))
        flushed[&byte] = byte;
}

extern "C" void pmem_drain() {
    for (const auto& [address, value] : flushed) drained[address] = value;
    flushed.clear();
}

namespace cinnabar::log_test {
namespace {

// Counts the published records whose header and payload were drained with their present bytes.
size_t drained_records(const Stream& stream) {
    size_t count = 0;
    Reader reader = must(stream.read(std::nullopt, Frontier::published));
    while (const auto record = must(reader.next())) {
        const Bytes frame(record->payload.data() - sizeof(format::FrameHeader),
                          record->payload.data() + record->payload.size());
        count += std::ranges::all_of(frame, [](const std::byte& byte) {
            const auto found = drained.find(&byte);
            return found != drained.end() && found->second == byte;
        });
    }
    return count;
}

class Flush : public LogTest {};
INSTANTIATE_TEST_SUITE_P(Log, Flush, kBoth, medium_name);

TEST_P(Flush, EveryAcknowledgedRecordWasFlushedAndDrained) {
    create();
    Log log = open();
    if (log.medium().domain != Domain::cache_line) GTEST_SKIP() << "this medium needs no flush";
    for (const Writers writers : {Writers::one, Writers::many}) {
        Stream stream = must(log.add_stream(writers == Writers::one ? "one" : "many", writers));
        size_t appended = 0;
        for (const size_t size : {1u, 32u, 33u, 200u, 800u}) {
            const auto record = pattern(size, size);
            must(stream.append(record));
            EXPECT_EQ(drained_records(stream), ++appended) << "forced, " << size;

            must(stream.force(must(stream.append(record, lazy()))));
            EXPECT_EQ(drained_records(stream), ++appended) << "lazy and a force, " << size;

            const std::vector<Bytes> batch(7, record);
            must(stream.append_batch(batch));
            EXPECT_EQ(drained_records(stream), appended += batch.size()) << "batch, " << size;
        }
    }
}

}  // namespace
}  // namespace cinnabar::log_test
