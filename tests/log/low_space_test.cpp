// When the log asks for space.
#include "fixture.hpp"

namespace cinnabar::log_test {
namespace {

class LowOnSpace : public LogTest {};
INSTANTIATE_TEST_SUITE_P(Log, LowOnSpace, kBoth, medium_name);

TEST_P(LowOnSpace, TheDefaultThresholdIsAQuarter) {
    create(kMegabyte, 24 * kMegabyte);
    OpenOptions with = options();
    std::optional<uint32_t> left;
    with.on_low_space = [&](const LowSpace& low) { left = low.segments_free; };
    Log log = open(with);
    EXPECT_FALSE(log.report().low_space);
    Stream stream = must(log.add_stream("s", Writers::one));
    while (!left) must(stream.append(pattern(0, 250'000)));
    EXPECT_EQ(*left, log.segments_total() / 4 - 1);
}

TEST_P(LowOnSpace, EveryRefusalAsksAgainAfterARestart) {
    create(kMegabyte, 16 * kMegabyte);
    const auto record = pattern(0, 250'000);
    {
        Log log = open();
        Stream stream = must(log.add_stream("s", Writers::many, Reserve::yes));
        while (stream.append(record)) continue;
    }
    std::optional<Stream> stream;
    int calls = 0;
    OpenOptions with = options();
    with.on_low_space = [&](const LowSpace&) {
        ++calls;
        EXPECT_EQ(code_of(stream->append(record)), Errc::full) << "and does not call this again";
    };
    Log log = open(with);
    ASSERT_TRUE(log.report().low_space);
    EXPECT_EQ(log.report().low_space->stream, "s");
    stream = must(log.stream("s"));
    const std::vector<Bytes> batch(3, record);
    EXPECT_EQ(code_of(stream->append(record)), Errc::full);
    EXPECT_EQ(code_of(stream->append_batch(batch)), Errc::full);
    EXPECT_EQ(code_of(stream->reserve(record.size(), 8)), Errc::full);
    EXPECT_EQ(calls, 3);
}

}  // namespace
}  // namespace cinnabar::log_test
