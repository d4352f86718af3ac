// Pools that are filled, damaged and salvaged, and what must be in the new one.
#pragma once

#include <algorithm>
#include <filesystem>
#include <map>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "anatomy.hpp"

namespace cinnabar::log_test {

class Salvaging : public LogTest {
  protected:
    void SetUp() override {
        LogTest::SetUp();
        new_path_ = folder_ / "new";
    }

    struct Written {
        Lsn lsn;
        std::vector<std::byte> payload;
    };

    // Two streams of some ten segments, and a service of the first one, which needs all of it.
    void fill() {
        create(4096);
        Log log = open();
        Stream a = must(log.add_stream("a", Writers::many));
        Stream b = must(log.add_stream("b", Writers::many));
        keeper_ = must(log.add_service("a", "keeper"));
        for (uint64_t i = 0; i < 120; ++i) {
            for (auto [stream, of] : {std::pair(&a, "a"), std::pair(&b, "b")}) {
                const auto payload = pattern(i + (stream == &a ? 0 : 1000), 40 + i % 5 * 90);
                written_[of].push_back({must(stream->append(payload, lazy())), payload});
            }
        }
        must(a.force(written_["a"].back().lsn));
        must(b.force(written_["b"].back().lsn));
        must(log.close());
        anatomy_.emplace(path_);
        ASSERT_GT(anatomy_->end["a"], 7 * anatomy_->span());
    }

    uint64_t span() const { return anatomy_->span(); }

    template <class T>
    static std::pair<Errc, std::string> code_and_words(const Result<T>& result) {
        return result ? std::pair<Errc, std::string>{}
                      : std::pair{result.error().code, result.error().message};
    }
    CopyReport salvage() {
        const auto before = file_bytes(path_);
        CopyReport report = must(salvage_pool(path_, new_path_));
        EXPECT_EQ(before, file_bytes(path_)) << "the old file stays as it was";
        expect_sound(new_path_);
        return report;
    }

    // Opens for writing, and checks clean but for gaps.
    void expect_sound(const std::filesystem::path& path) {
        Log log = open_at(path);
        EXPECT_TRUE(log.report().clean());
        for (const Damage& damage : must(log.check())) EXPECT_EQ(damage.verdict, "gap");
    }

    // Every record of `stream` outside of the gaps is there, and no other.
    void expect_saved(const CopyReport& report, const std::string& stream,
                      const std::vector<Lost>& gaps, std::string saved_as = "") {
        if (saved_as.empty()) saved_as = stream;
        EXPECT_EQ(gaps_of(report, saved_as), gaps) << stream;
        Log log = open_at(new_path_);
        const Contents contents = contents_of(must(log.stream(saved_as)));
        size_t at = 0;
        for (const Written& one : written_[stream]) {
            const bool lost = std::any_of(gaps.begin(), gaps.end(), [&](const Lost& gap) {
                return gap.begin <= one.lsn.value && one.lsn.value < gap.end;
            });
            if (lost) continue;
            ASSERT_LT(at, contents.records.size()) << stream;
            EXPECT_EQ(contents.records[at].lsn, one.lsn);
            EXPECT_EQ(contents.records[at].payload, one.payload);
            ++at;
        }
        EXPECT_EQ(at, contents.records.size()) << stream;
        EXPECT_EQ(contents.end, anatomy_->end[stream]) << stream;
    }

    // The name of the stream that it becomes.
    std::string segment_name(const std::string& stream, uint64_t ordinal) const {
        const auto& all = anatomy_->all_segments;
        const auto at = std::ranges::find(all, anatomy_->segment(stream, ordinal));
        return "segment-" + std::to_string(at - all.begin());
    }

    // The records of a segment, which is none of a stream's for certain, are there in one of its
    // own.
    void expect_apart(const CopyReport& report, const std::string& stream, uint64_t ordinal,
                      uint64_t segments = 1) {
        const std::string apart = segment_name(stream, ordinal);
        EXPECT_TRUE(noted(report, "it is saved separately, as stream '" + apart + "'"));
        Log log = open_at(new_path_);
        std::vector<std::vector<std::byte>> expected, there;
        for (const Written& one : written_[stream])
            if (one.lsn.value / span() >= ordinal && one.lsn.value / span() < ordinal + segments)
                expected.push_back(one.payload);
        for (const Kept& kept : contents_of(must(log.stream(apart))).records)
            there.push_back(kept.payload);
        EXPECT_FALSE(expected.empty());
        EXPECT_EQ(there, expected) << stream;
    }

    // Records of `bytes` bytes in streams by turns, closed.
    void fill_by_turns(const std::vector<std::string>& names, uint64_t records,
                       uint64_t bytes = 800) {
        create(4096);
        Log log = open();
        for (const std::string& name : names) must(log.add_stream(name, Writers::many));
        for (uint64_t i = 0; i < records; ++i)
            for (const std::string& name : names) append_to(log, name, bytes);
        must(log.close());
        anatomy_.emplace(path_);
    }
    void append_to(Log& log, const std::string& name, uint64_t bytes) {
        const auto payload = pattern(name[0] * 1000u + written_[name].size(), bytes);
        Stream stream = must(log.stream(name));
        written_[name].push_back({must(stream.append(payload)), payload});
    }

    bool noted(const CopyReport& report, const std::string& part) {
        return std::any_of(report.notes.begin(), report.notes.end(),
                           [&](const std::string& note) { return contains(note, part); });
    }

    // The frame of a record, as LSNs.
    Lost frame_of(const std::string& stream, size_t record) {
        const Written& one = written_[stream][record];
        return {one.lsn.value, one.lsn.value + format::padded_bytes(one.payload.size())};
    }

    Lost segment_of(uint64_t ordinal) { return {ordinal * span() + kLine, (ordinal + 1) * span()}; }

    std::filesystem::path new_path_;
    std::map<std::string, std::vector<Written>> written_;
    ServiceId keeper_;
    std::optional<Anatomy> anatomy_;
};

}  // namespace cinnabar::log_test
