// Stream::append_batch: what it writes, what it costs, and what it refuses.
#include <atomic>
#include <thread>

#include "fixture.hpp"

namespace cinnabar::log_test {
namespace {

// Records of the given sizes, numbered from `first` on.
struct Records {
    explicit Records(const std::vector<size_t>& sizes, uint64_t first = 0) {
        for (const size_t size : sizes) payloads.push_back(pattern(first++, size));
        views.assign(payloads.begin(), payloads.end());
        lsns.resize(sizes.size());
    }

    std::vector<std::vector<std::byte>> payloads;
    std::vector<Bytes> views;
    std::vector<Lsn> lsns;
};

void expect_holds(const Stream& stream, const Records& records) {
    const auto found = read_all(stream, records.lsns.front());
    ASSERT_GE(found.size(), records.lsns.size());
    for (size_t i = 0; i < records.lsns.size(); ++i) {
        EXPECT_EQ(found[i].lsn, records.lsns[i]) << "record " << i;
        EXPECT_EQ(found[i].payload, records.payloads[i]) << "record " << i;
    }
}

class Batch : public LogTest {};
INSTANTIATE_TEST_SUITE_P(Log, Batch, kBoth, medium_name);

TEST_P(Batch, OfMixedSizesIsDurableAfterOneFence) {
    create(64 << 10);
    Log log = open();
    Stream stream = must(log.add_stream("s", Writers::one));
    Records records({1, 31, 32, 33, 96, 97, 256, 4000, 7});
    const BatchOptions options{.service = ServiceId{3}, .kind = 9};
    EXPECT_EQ(must(stream.append_batch(records.views, options, records.lsns)), records.lsns.back());
    EXPECT_EQ(stream.durable(), stream.appended());
    const Counters counters = stream.counters();
    EXPECT_EQ(counters.records, 9U);
    EXPECT_EQ(counters.payload_bytes, 4553U);
    EXPECT_EQ(counters.forces, 1U);
    EXPECT_EQ(counters.fences, 1U);

    Log recovered = open_at(as_killed(log));
    expect_holds(must(recovered.stream("s")), records);
    const Record last = *must(must(must(recovered.stream("s")).read(records.lsns.back())).next());
    EXPECT_EQ(last.service, options.service);
    EXPECT_EQ(last.kind, options.kind);
    EXPECT_EQ(last.durability, Durability::forced);
}

TEST_P(Batch, HasALabelForEachRecordIfAsked) {
    create();
    Log log = open();
    Stream stream = must(log.add_stream("s", Writers::one));
    const RecordLabel labels[] = {{ServiceId{3}, 9}, {ServiceId{4}, 1}};
    for (const size_t bytes : {size_t{10}, stream.record_bytes_max()}) {
        Records records({bytes, bytes});
        must(stream.append_batch(records.views, {.labels = labels}, records.lsns));
        Reader reader = must(stream.read(records.lsns.front()));
        for (const RecordLabel& label : labels) {
            const Record record = *must(reader.next());
            EXPECT_EQ(record.service, label.service);
            EXPECT_EQ(record.kind, label.kind);
        }
    }
    EXPECT_EQ(code_of(stream.append_batch(Records({10}).views, {.labels = labels})),
              Errc::invalid_argument);
}

TEST_P(Batch, ThatIsLazyIsPublishedAndWaitsForAForce) {
    create();
    Log log = open();
    Stream stream = must(log.add_stream("s", Writers::one));
    Records records({100, 200, 300});
    const Lsn last =
        must(stream.append_batch(records.views, {.durability = Durability::lazy}, records.lsns));
    EXPECT_EQ(stream.published(), stream.appended());
    EXPECT_LE(stream.durable(), records.lsns.front());
    must(stream.force(last));
    expect_holds(stream, records);
}

TEST_P(Batch, SpansSegmentsAndLeavesTheStreamUsable) {
    create();
    Log log = open();
    Stream stream = must(log.add_stream("s", Writers::one, Reserve::yes));
    const uint32_t kept_back = log.segments_kept_back();
    Records records(std::vector<size_t>(40, stream.record_bytes_max() - 100));
    must(stream.append_batch(records.views, {}, records.lsns));
    EXPECT_EQ(stream.durable(), stream.appended());
    EXPECT_GT(stream.appended().value, 8 * log.segment_bytes());
    EXPECT_EQ(log.segments_kept_back(), kept_back);
    EXPECT_GT(must(stream.append(pattern(99, 10))), records.lsns.back());

    Log recovered = open_at(as_killed(log));
    expect_holds(must(recovered.stream("s")), records);
    EXPECT_TRUE(must(recovered.check()).empty());
}

TEST_P(Batch, ThatIsMalformedAppendsNothing) {
    create();
    Log log = open();
    Stream stream = must(log.add_stream("s", Writers::one));
    EXPECT_EQ(code_of(stream.append_batch({})), Errc::invalid_argument);
    EXPECT_EQ(code_of(stream.append_batch(Records({10, 0, 10}).views)), Errc::invalid_argument);
    std::vector<Lsn> too_few(1);
    EXPECT_EQ(code_of(stream.append_batch(Records({10, 10}).views, {}, too_few)),
              Errc::invalid_argument);
    const auto small = pattern(0, 10);
    const auto large = stream.append_batch(std::vector<Bytes>{small, small, too_large()});
    ASSERT_EQ(code_of(large), Errc::record_too_large);
    EXPECT_TRUE(contains(large.error().message, "index 2")) << large.error().message;
    EXPECT_EQ(stream.appended(), Lsn{0});

    must(stream.append_batch(Records({10}).views));
    std::thread([&] {
        EXPECT_EQ(code_of(stream.append_batch(Records({10}).views)), Errc::wrong_thread);
    }).join();
}

TEST_P(Batch, ThatDoesNotFitAppendsNothingAndTakesNoSegment) {
    create(256 << 10);
    Log log = open();
    Stream stream = must(log.add_stream("s", Writers::many));
    must(stream.append(pattern(0, 10)));
    const Lsn end = stream.appended();
    const uint32_t free = log.segments_free();
    // Three of the largest records fit into a segment, after its link frame.
    const auto largest = pattern(1, stream.record_bytes_max());
    std::vector<Bytes> records(size_t{3} * (free + 1) + 1, largest);
    EXPECT_EQ(code_of(stream.append_batch(records)), Errc::full);
    EXPECT_EQ(stream.appended(), end);
    EXPECT_EQ(log.segments_free(), free);

    records.pop_back();
    must(stream.append_batch(records));
    EXPECT_EQ(log.segments_free(), 0U);
    EXPECT_EQ(read_all(stream).size(), records.size() + 1);
}

TEST_P(Batch, LeavesReservedSpaceToItsOwner) {
    create(64 << 10);
    Log log = open();
    Stream stream = must(log.add_stream("s", Writers::many, Reserve::yes));
    Reservation reservation = must(stream.reserve(10'000, 20));
    const Records records(std::vector<size_t>(10, 10'000));
    while (stream.append_batch(records.views)) continue;
    EXPECT_EQ(code_of(stream.append_batch(records.views)), Errc::full);
    for (uint64_t i = 0; i < 20; ++i)
        must(stream.append(pattern(i, 10'000), {.reservation = &reservation}));
}

// The long batches exceed the window of unpublished frames, so that they wait for the other
// threads while they hold the stream's mutex.
TEST_P(Batch, IsNotInterleavedWithOtherThreads) {
    create(256 << 10, 64 * kMegabyte);
    Log log = open();
    Stream stream = must(log.add_stream("s", Writers::many, Reserve::yes));
    std::vector<Records> batches;
    batches.reserve(24);
    for (uint64_t i = 0; i < 24; ++i)
        batches.emplace_back(std::vector<size_t>(i % 3 == 0 ? 40 : 3, 30'000), i * 100);
    std::atomic<bool> done = false;
    std::thread single([&] {
        for (int i = 0; i < 100'000 && !done; ++i) {
            Reservation reservation = must(stream.reserve(16));
            must(stream.append(pattern(0, 16),
                               {.durability = Durability::lazy, .reservation = &reservation}));
        }
    });
    const auto append_from = [&](size_t first) {
        for (size_t i = first; i < batches.size(); i += 2)
            must(stream.append_batch(batches[i].views, {}, batches[i].lsns));
    };
    std::thread other(append_from, 1);
    append_from(0);
    other.join();
    done = true;
    single.join();

    const auto found = read_all(stream);
    for (const Records& batch : batches) {
        auto record = std::ranges::lower_bound(found, batch.lsns.front(), {}, &Read::lsn);
        for (const auto& payload : batch.payloads) ASSERT_TRUE((record++)->payload == payload);
    }
}

}  // namespace
}  // namespace cinnabar::log_test
