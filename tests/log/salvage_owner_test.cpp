// Whose a segment is that has lost its link frame: a salvage gives it to a stream only where no
// other one can have held it, and else saves it apart.
#include <algorithm>
#include <cstddef>
#include <filesystem>
#include <string>
#include <utility>

#include "format/layout.hpp"
#include "salvage.hpp"

namespace cinnabar::log_test {
namespace {

using SalvageOwner = Salvaging;
INSTANTIATE_TEST_SUITE_P(Log, SalvageOwner, ::testing::Values(kCacheLine), medium_name);

TEST_P(SalvageOwner, FindsTheStreamOfALostLinkWithoutASuccessor) {
    fill();
    // The segment behind lost its link too, and then only one stream misses the ordinal.
    for (const uint64_t ordinal : {3u, 4u}) zero(path_, anatomy_->segment("a", ordinal) + 512, 64);
    const uint64_t last = anatomy_->end["b"] / span();
    zero(path_, anatomy_->segment("b", last) + 512, 64);
    const CopyReport report = salvage();
    expect_saved(report, "a", {});
    expect_saved(report, "b", {});
    EXPECT_TRUE(noted(report, "is the only one missing"));
}

// Two streams end in full segments, and a segment without a link may follow either.
TEST_P(SalvageOwner, DoesNotGuessWhoseASegmentIs) {
    fill_by_turns({"a", "b"}, 8);
    for (const char* name : {"a", "b"}) zero(path_, anatomy_->segment(name, 1) + 512, 64);
    const CopyReport report = salvage();
    EXPECT_TRUE(noted(report, "it may belong to stream 'a', stream 'b': it is saved separately"));
    for (size_t i = 0; i < 2; ++i) {
        ASSERT_FALSE(report.streams[i].gaps.empty());
        EXPECT_EQ(report.streams[i].gaps[0].begin, Lsn{span() + kLine});
    }
    for (const char* name : {"a", "b"}) expect_apart(report, name, 1);
}

// One of the two is older than all of 'b', so it follows 'a'; and then the other one follows 'b'.
TEST_P(SalvageOwner, FindsTheStreamByTheGeneration) {
    create(4096);
    Log log = open();
    for (const char* name : {"a", "b"}) {
        must(log.add_stream(name, Writers::many));
        for (uint64_t i = 0; i < 8; ++i) append_to(log, name, 800);
    }
    must(log.close());
    anatomy_.emplace(path_);
    for (const char* name : {"a", "b"}) zero(path_, anatomy_->segment(name, 1) + 512, 64);
    const CopyReport report = salvage();
    for (const char* name : {"a", "b"}) expect_saved(report, name, {});
}

// Each segment in between has a generation of its own. 'b' had one segment, and another one came
// since: it cannot have come to its fourth.
TEST_P(SalvageOwner, FindsTheStreamByHowFarAnotherOneHadCome) {
    create(4096);
    Log log = open();
    for (const char* name : {"a", "b"}) must(log.add_stream(name, Writers::many));
    for (uint64_t i = 0; i < 12; ++i) append_to(log, "a", 800);  // three segments
    append_to(log, "b", 800);
    for (uint64_t i = 0; i < 4; ++i) append_to(log, "a", 800);  // and one more
    must(log.close());
    anatomy_.emplace(path_);
    ASSERT_EQ(anatomy_->end["a"] / span(), 3u);
    zero(path_, anatomy_->segment("a", 3) + 512, 64);
    expect_saved(salvage(), "a", {});
}

// Nor can its second one be the last but one before its fourth.
TEST_P(SalvageOwner, FindsTheStreamByHowFarAnotherOneHadToGo) {
    create(4096);
    Log log = open();
    for (const char* name : {"b", "a"}) must(log.add_stream(name, Writers::many));
    for (uint64_t i = 0; i < 12; ++i) append_to(log, "b", 800);
    for (uint64_t i = 0; i < 8; ++i) append_to(log, "a", 800);  // two
    for (uint64_t i = 0; i < 4; ++i) append_to(log, "b", 800);
    must(log.close());
    anatomy_.emplace(path_);
    ASSERT_EQ(anatomy_->end["b"] / span(), 3u);
    zero(path_, anatomy_->segment("a", 1) + 512, 64);
    for (const uint64_t ordinal : {1u, 2u}) zero(path_, anatomy_->segment("b", ordinal), 4096);
    expect_saved(salvage(), "a", {});
}

// Nothing speaks of 'a' but the records in its segment, and 'b' misses one at the same place.
TEST_P(SalvageOwner, DoesNotGiveAStreamWhatMayBeOfOneWhoseRowReadsAsZeros) {
    fill_by_turns({"a", "b"}, 1, 100);
    zero(path_, anatomy_->stream_row(0), 128);
    zero(path_, anatomy_->segment("a", 0) + 512, 64);
    zero(path_, anatomy_->segment("b", 0), 4096);
    const CopyReport report = salvage();
    EXPECT_TRUE(noted(
        report, "it may belong to stream 'b', a stream that was removed or whose row is lost"));
    ASSERT_EQ(report.streams.size(), 2u);
    EXPECT_EQ(report.streams[0].records, 0u);
    expect_apart(report, "a", 0);
}

// And where the number of the last stream is not sure: its newer slot is lost, or both are.
TEST_P(SalvageOwner, DoesNotBelieveANumberOfTheLastStreamThatIsOlder) {
    enum class Lost { newer_slot, slots, all };
    for (const Lost lost : {Lost::newer_slot, Lost::slots, Lost::all}) {
        written_.clear();
        fill_by_turns({"a", "b", "c"}, 8);
        zero(path_, anatomy_->stream_row(2), 128);
        const uint64_t last_stream = anatomy_->catalogue + offsetof(format::Catalogue, last_stream);
        // 3 streams were added: the slots hold 2 and 3.
        flip_byte(path_, last_stream + sizeof(format::RegisterSlot));
        if (lost == Lost::slots) flip_byte(path_, last_stream);
        if (lost == Lost::all) zero(path_, last_stream, sizeof(format::RegisterLine));
        for (const uint64_t ordinal : {0u, 1u})
            zero(path_, anatomy_->segment("c", ordinal) + 512, 64);
        zero(path_, anatomy_->segment("a", 1), 4096);
        const CopyReport report = salvage();
        expect_apart(report, "c", 1);
        expect_saved(report, "b", {});
        std::filesystem::remove(path_);
        std::filesystem::remove(new_path_);
    }
}

// The same where the stream is there, and has released the place.
TEST_P(SalvageOwner, DoesNotGiveAStreamWhatMayHaveBeenReleasedByAnother) {
    fill_by_turns({"a", "b"}, 1, 100);
    {
        Log log = open();
        const ServiceId keeper = must(log.add_service("a", "keeper"));
        while (must(log.stream("a")).appended().value < span()) append_to(log, "a", 800);
        must(log.release(keeper, Lsn{span()}));
        must(log.close());
    }
    ASSERT_FALSE(Anatomy(path_).segments.contains({"a", 0}));
    zero(path_, anatomy_->segment("a", 0) + 512, 64);
    zero(path_, Anatomy(path_).segment("a", 1) + 512, 64);  // which would name it
    zero(path_, anatomy_->segment("b", 0), 4096);
    const CopyReport report = salvage();
    EXPECT_TRUE(
        noted(report, "it may belong to stream 'a', which released that range, stream 'b'"));
    EXPECT_EQ(report.streams[1].records, 0u);
    expect_apart(report, "a", 0, 2);
}

// And where it seems to have ended before: what says that it went on may be lost.
TEST_P(SalvageOwner, DoesNotGiveAStreamWhatMayBeOfOneThatSeemsToEndBefore) {
    for (const bool is_gone : {true, false}) {
        written_.clear();
        fill_by_turns({"a", "b"}, 8);
        const uint64_t first = anatomy_->segment("a", 0);
        // All of its first segment; or what is behind its first record, as of a torn tail.
        const uint64_t from = anatomy_->frame("a", written_["a"][1].lsn.value);
        zero(path_, is_gone ? first : from, is_gone ? 4096 : first + 4096 - from);
        zero(path_, anatomy_->segment("a", 1) + 512, 64);
        zero(path_, anatomy_->segment("b", 1), 4096);
        const CopyReport report = salvage();
        EXPECT_TRUE(
            noted(report, "'a', which seems to end earlier, stream 'b': it is saved separately"));
        expect_apart(report, "a", 1);
        std::filesystem::remove(path_);
        std::filesystem::remove(new_path_);
    }
}

// Segments that may follow each other are apart together, and leave room for others.
TEST_P(SalvageOwner, ManyThatMayBeOfARemovedStreamAreApartTogether) {
    fill_by_turns({"a"}, 80);
    {
        Log log = open();
        must(log.add_stream("b", Writers::one));
        must(log.remove_stream("b"));
        must(log.close());
    }
    const uint64_t last = anatomy_->end["a"] / span();
    ASSERT_GT(last, 15u);
    for (uint64_t ordinal = 0; ordinal <= last; ++ordinal)
        zero(path_, anatomy_->segment("a", ordinal) + 512, 64);
    const CopyReport report = salvage();
    ASSERT_EQ(report.streams.size(), 2u);
    EXPECT_EQ(report.streams[1].records, written_["a"].size());
    EXPECT_TRUE(noted(report, "saved separately, not necessarily in order, in stream 'segment-"));
}

// Where the mark is lost nobody knows that a place was released.
TEST_P(SalvageOwner, OfAStreamWhoseMarkIsLost) {
    fill_by_turns({"a"}, 12);
    must(open().add_service("a", "keeper"));
    zero(path_, anatomy_->mark(0), 64);
    zero(path_, anatomy_->segment("a", 0) + 512, 64);
    zero(path_, anatomy_->segment("a", 1) + 512, 64);
    expect_saved(salvage(), "a", {});
}

// However many streams have the names that it would give.
TEST_P(SalvageOwner, NamesOfItsOwnAreFree) {
    fill_by_turns({"a", "b"}, 8);
    {
        Log log = open();
        for (const char* stream : {"a", "b"}) {
            const std::string name = segment_name(stream, 1);
            must(log.add_stream(name, Writers::one));
            for (int number = 2; number < 10; ++number)
                must(log.add_stream(name + "-" + std::to_string(number), Writers::one));
        }
        must(log.close());
    }
    for (const char* stream : {"a", "b"}) zero(path_, anatomy_->segment(stream, 1) + 512, 64);
    const CopyReport report = salvage();
    for (const char* stream : {"a", "b"})
        EXPECT_TRUE(noted(report, "separately, as stream '" + segment_name(stream, 1) + "-10'"));
}

// A segment whose frames stand at no place is nobody's, and said to be so.
TEST_P(SalvageOwner, OfALostLinkBeforeAFrameThatIsMisplaced) {
    fill_by_turns({"a"}, 8);
    const auto bytes = file_bytes(path_);
    const auto frame_at = [&](size_t record) {
        return anatomy_->frame("a", written_["a"][record].lsn.value);
    };
    ASSERT_EQ(written_["a"][4].lsn.value / span(), 1u);
    const auto begin = bytes.begin() + static_cast<ptrdiff_t>(frame_at(5));
    overwrite(path_, frame_at(4),
              {begin, begin + static_cast<ptrdiff_t>(frame_at(6) - frame_at(5))});
    zero(path_, anatomy_->segment("a", 1) + 512, 64);
    EXPECT_TRUE(noted(salvage(), "its first frame is at an invalid position"));
}

// A stream misses the ordinal at which a segment of another one lost its link. What stands behind
// the hole knows that it was another one.
TEST_P(SalvageOwner, GivesNoSegmentToAStreamThatHadAnother) {
    fill();
    for (const uint64_t ordinal : {3u, 4u}) zero(path_, anatomy_->segment("b", ordinal) + 512, 64);
    zero(path_, anatomy_->segment("a", 3), 4096);
    const CopyReport report = salvage();
    expect_saved(report, "a", {segment_of(3)});
    expect_saved(report, "b", {});
}

// And that of a stream that was removed is nobody's, whoever misses it.
TEST_P(SalvageOwner, GivesNoSegmentOfARemovedStream) {
    fill();
    must(open().remove_stream("b"));
    // No link names it any more.
    for (uint64_t ordinal = 0; anatomy_->segments.contains({"b", ordinal}); ++ordinal)
        zero(path_, anatomy_->segment("b", ordinal) + 512, 64);
    for (const uint64_t ordinal : {3u, 4u}) zero(path_, anatomy_->segment("a", ordinal), 4096);
    expect_saved(salvage(), "a", {{span() * 3 + kLine, span() * 4}, segment_of(4)});
}

// What stands further behind was there before the segment.
TEST_P(SalvageOwner, GivesNoSegmentToAStreamThatHadGoneOnByThen) {
    create(4096);
    Log log = open();
    for (const auto& [name, records] : {std::pair("b", 14u), {"a", 6u}}) {
        Stream stream = must(log.add_stream(name, Writers::many));
        for (uint64_t i = 0; i < records; ++i) {
            const auto payload = pattern(i, 800);
            written_[name].push_back({must(stream.append(payload)), payload});
        }
    }
    must(log.close());
    anatomy_.emplace(path_);
    zero(path_, anatomy_->segment("a", 1) + 512, 64);
    zero(path_, anatomy_->segment("b", 1), 4096);
    zero(path_, anatomy_->segment("b", 2) + 512, 64);  // which the next one names
    const CopyReport report = salvage();
    expect_saved(report, "a", {});
    expect_saved(report, "b", {segment_of(1)});
}

// Nor to one that seems to have ended before.
TEST_P(SalvageOwner, GivesNoSegmentToAStreamThatHadEnded) {
    fill();
    const uint64_t last = anatomy_->end["a"] / span();
    {
        Log log = open();
        Stream b = must(log.stream("b"));
        while (b.appended().value < (last + 2) * span()) {
            const auto payload = pattern(b.appended().value, 300);
            written_["b"].push_back({must(b.append(payload)), payload});
        }
        must(log.close());
    }
    anatomy_.emplace(path_);
    // a ends in `last`, and may have gone on in this one as well as b.
    const uint64_t tail = anatomy_->end["b"] / span();
    ASSERT_EQ(tail, last + 2);
    for (const uint64_t ordinal : {tail - 1, tail})
        zero(path_, anatomy_->segment("b", ordinal) + 512, 64);
    const CopyReport report = salvage();
    expect_saved(report, "a", {});
    expect_apart(report, "b", tail - 1, 2);
}

}  // namespace
}  // namespace cinnabar::log_test
