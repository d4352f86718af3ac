// Records of several frames, written and read whole or in pieces, and atomic batches.
#include <atomic>
#include <thread>

#include "cinnabar/copy.hpp"
#include "log/fixture.hpp"

namespace cinnabar::log_test {
namespace {

class LargeRecord : public LogTest {
  protected:
    static constexpr uint64_t kSegment = 16 << 10;

    void SetUp() override {
        LogTest::SetUp();
        create(kSegment);
        log_.emplace(open());
        stream_.emplace(must(log_->add_stream("s", Writers::many, Reserve::yes)));
    }

    std::optional<Log> log_;
    std::optional<Stream> stream_;
};
INSTANTIATE_TEST_SUITE_P(Log, LargeRecord, kBoth, medium_name);

std::vector<Read> reopened(const std::filesystem::path& path, const OpenOptions& options) {
    Log log = must(Log::open(path, options));
    EXPECT_TRUE(must(log.check()).empty());
    return read_all(must(log.stream("s")));
}

TEST_P(LargeRecord, ComesBackWholeAtEveryPlaceInASegment) {
    const uint64_t most = stream_->record_bytes_max();
    std::vector<Read> written;
    for (uint64_t i = 0; i < 120; ++i) {
        const size_t length = i % 2 == 0 ? 1 + i * 31 % most : most + 1 + i * i * 3;
        written.push_back({{}, pattern(i, length)});
        written.back().lsn = must(stream_->append(written.back().payload));
        EXPECT_EQ(stream_->durable(), stream_->appended());
    }
    const std::vector<Read> read = reopened(as_killed(*log_), options());
    ASSERT_EQ(lsns_in(read), lsns_in(written));
    for (size_t i = 0; i < read.size(); ++i) ASSERT_EQ(read[i].payload, written[i].payload) << i;
}

TEST_P(LargeRecord, KeepsWhatWasSaidOfIt) {
    const Lsn first = must(stream_->append(pattern(0, 10)));
    const auto head = pattern(1, 30'000), tail = pattern(2, 7);
    const Bytes parts[] = {head, {}, tail};
    const Lsn lsn = must(stream_->append(
        parts, {.durability = Durability::lazy, .service = {3}, .kind = 9, .previous = first}));
    must(stream_->force(lsn));
    Reader reader = must(stream_->read());
    const Record record = must(reader.at(lsn));
    EXPECT_EQ(record.payload_bytes, 30'007u);
    EXPECT_EQ(copy_of(record.payload.last(7)), tail);
    EXPECT_EQ(record.durability, Durability::lazy);
    EXPECT_EQ(record.service.value, 3);
    EXPECT_EQ(record.kind, 9);
    EXPECT_EQ(record.previous, first);
    EXPECT_EQ(stream_->counters().records, 2u);
}

TEST_P(LargeRecord, SetsTheFeatureBitOnlyWhenItIsUsed) {
    const auto small = pattern(0, stream_->record_bytes_max());
    must(stream_->append(small));
    must(stream_->append_batch(std::vector<Bytes>(20, small)));
    RecordWriter writer = must(stream_->begin_record());
    must(writer.write(small));
    must(writer.finish());
    EXPECT_EQ(code_of(stream_->append(pattern(1, kPoolBytes))), Errc::full);
    EXPECT_EQ(features_of(path_), 0u);
    must(stream_->append(pattern(2, small.size() + 1)));
    EXPECT_EQ(features_of(path_), 1u);
}

TEST_P(LargeRecord, IsWrittenAndReadInPieces) {
    const auto whole = pattern(1, 300'000);
    RecordWriter writer = must(stream_->begin_record());
    for (size_t at = 0, step = 1; at < whole.size(); at += step, step = step * 7 % 40'009)
        must(writer.write(Bytes(whole).subspan(at, std::min(step, whole.size() - at))));
    const Lsn lsn = must(writer.finish());
    EXPECT_EQ(code_of(writer.write(whole)), Errc::ended);
    const Lsn after = must(stream_->append(pattern(2, 50)));

    Reader reader = must(stream_->read());
    const Record record = *must(reader.next_in_pieces());
    EXPECT_EQ(record.lsn, lsn);
    EXPECT_EQ(record.payload_bytes, whole.size());
    std::vector<std::byte> read;
    for (Bytes piece = record.payload; !piece.empty(); piece = must(reader.next_piece())) {
        EXPECT_LE(piece.size(), stream_->record_bytes_max());
        read.insert(read.end(), piece.begin(), piece.end());
    }
    EXPECT_EQ(read, whole);
    Reader skipping = must(stream_->read());
    must(skipping.next_in_pieces());
    EXPECT_EQ(must(skipping.next())->lsn, after);
}

TEST_P(LargeRecord, ThatIsAbandonedLeavesNothing) {
    const Lsn first = must(stream_->append(pattern(0, 100)));
    const uint32_t free = log_->segments_free();
    const Lsn end = stream_->appended();
    std::filesystem::path killed;
    {
        RecordWriter writer = must(stream_->begin_record());
        must(writer.write(pattern(1, 100'000)));
        EXPECT_LT(log_->segments_free(), free);
        EXPECT_EQ(code_of(stream_->append(pattern(2, 10))), Errc::invalid_argument);
        killed = as_killed();
    }
    EXPECT_EQ(log_->segments_free(), free);
    EXPECT_EQ(must(stream_->append(pattern(3, 10))), end);
    EXPECT_EQ(lsns_in(reopened(as_killed(*log_), options())), (std::vector{first, end}));
    EXPECT_EQ(lsns_in(reopened(killed, options())), std::vector{first});
}

TEST_P(LargeRecord, BeyondTheFreeSpaceChangesNothing) {
    const Lsn first = must(stream_->append(pattern(0, 100)));
    const uint32_t free = log_->segments_free();
    const auto huge = pattern(1, kPoolBytes);
    EXPECT_EQ(code_of(stream_->append(huge)), Errc::full);
    RecordWriter writer = must(stream_->begin_record());
    EXPECT_EQ(code_of(writer.write(huge)), Errc::full);
    EXPECT_EQ(code_of(writer.finish()), Errc::ended);
    EXPECT_EQ(code_of(must(stream_->begin_record()).write(too_large())), Errc::record_too_large);
    EXPECT_EQ(log_->segments_free(), free);
    EXPECT_EQ(lsns_in(read_all(*stream_)), std::vector{first});

    // All that is not kept back can be one record, and a reservation still holds afterwards.
    Reservation reserved = must(stream_->reserve(100));
    const uint64_t open = log_->segments_free() - log_->segments_kept_back();
    must(stream_->append(Bytes(huge).first(open * (kSegment - 1024))));
    while (stream_->append(pattern(2, 100), lazy())) {
    }
    must(stream_->append(pattern(3, 100), {.reservation = &reserved}));
}

TEST_P(LargeRecord, IsCarriedForwardAndReleased) {
    const ServiceId service = must(log_->add_service("s", "keeper"));
    const auto payload = pattern(1, 40'000);
    const Lsn origin = must(stream_->append(payload));
    const Lsn later = append_patterns(*stream_, 2, 40, 1000).back();
    const Lsn copy = must(stream_->carry_forward({&origin, 1})).front();
    EXPECT_EQ(read_all(*stream_).size(), 41u);
    // A mark within the record leaves pieces without their first frame.
    must(log_->release(service, Lsn{origin.value + 20'032}));
    EXPECT_EQ(read_all(*stream_).size(), 41u);
    must(log_->release(service, later));
    EXPECT_EQ(must(stream_->locate(origin)), copy);
    must(copy_pool(path_, folder_ / "copy"));
    const std::vector<Read> read = reopened(folder_ / "copy", options());
    ASSERT_EQ(lsns_in(read), (std::vector{later, copy}));
    EXPECT_EQ(read[1].payload, payload);
}

TEST_P(LargeRecord, ThatIsTornIsDiscardedWholeAndThatWasDurableIsCorrupt) {
    const Lsn first = must(stream_->append(pattern(0, 100)));
    const auto payload = pattern(1, 60'000);
    must(stream_->append(payload));
    const auto last_bytes = copy_of(Bytes(payload).last(16));
    const auto torn = as_killed();
    forget_recorded_ends(torn);
    flip_byte(torn, offset_in_file(torn, last_bytes));
    must(salvage_pool(torn, folder_ / "from torn"));
    EXPECT_EQ(lsns_in(reopened(folder_ / "from torn", options())), std::vector{first});
    EXPECT_EQ(lsns_in(reopened(torn, options())), std::vector{first});

    const Lsn after = must(stream_->append(pattern(2, 100)));
    const auto rotten = as_killed(*log_);
    flip_byte(rotten, offset_in_file(rotten, last_bytes));
    EXPECT_EQ(code_of(Log::open(rotten, options())), Errc::corrupt);
    must(salvage_pool(rotten, folder_ / "saved"));
    Log saved = open_at(folder_ / "saved");
    Reader reader = must(must(saved.stream("s")).read());
    EXPECT_EQ(must(reader.next())->lsn, first);
    EXPECT_EQ(code_of(reader.next()), Errc::gap);
    EXPECT_EQ(must(reader.next())->lsn, after);
}

TEST_P(LargeRecord, AnAtomicBatchIsRecoveredWholeOrNotAtAll) {
    uint64_t number = 0;
    for (const std::vector<size_t>& lengths : std::vector<std::vector<size_t>>{
             {40, 40, 40}, {3000, 3000, 3000, 3000, 3000, 3000, 40}, {40, 50'000, 40}}) {
        const size_t before = read_all(*stream_).size();
        std::vector<std::vector<std::byte>> records;
        records.reserve(lengths.size());
        for (const size_t length : lengths) records.push_back(pattern(++number, length));
        std::vector<Lsn> lsns(records.size());
        must(stream_->append_batch(std::vector<Bytes>(records.begin(), records.end()),
                                   {.atomic = true}, lsns));
        EXPECT_EQ(lsns_in(read_all(*stream_, lsns.front())), lsns);
        EXPECT_EQ(reopened(as_killed(), options()).size(), before + records.size());
        const auto torn = as_killed();
        forget_recorded_ends(torn);
        flip_byte(torn, offset_in_file(torn, records.back()));
        EXPECT_EQ(reopened(torn, options()).size(), before);
    }
}

TEST_P(LargeRecord, OtherWritersWaitAndLoseNothing) {
    std::atomic<bool> is_over{false};
    std::vector<Lsn> small;
    std::thread other([&] {
        while (!is_over && small.size() < 3000)
            small.push_back(must(stream_->append(pattern(small.size(), 64), lazy())));
    });
    std::vector<Lsn> expected;
    const auto part = pattern(1, 9000);
    for (int i = 0; i < 40; ++i) {
        RecordWriter writer = must(stream_->begin_record(lazy()));
        for (int k = 0; k < 3; ++k) must(writer.write(part));
        if (i % 2 == 0) expected.push_back(must(writer.finish()));
    }
    is_over = true;
    other.join();
    expected.insert(expected.end(), small.begin(), small.end());
    std::ranges::sort(expected);
    must(log_->close());
    EXPECT_EQ(lsns_in(reopened(path_, options())), expected);
}

TEST_P(LargeRecord, AWriterMayOutliveItsLog) {
    RecordWriter writer = must(stream_->begin_record());
    must(writer.write(pattern(1, 50'000)));
    must(log_->close());
    EXPECT_EQ(code_of(writer.finish()), Errc::failed);
    EXPECT_TRUE(reopened(path_, options()).empty());
}

}  // namespace
}  // namespace cinnabar::log_test
