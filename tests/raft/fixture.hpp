// A Raft log in a folder of its own, and a model of what it must hold.
#pragma once

#include <map>

#include "cinnabar/raft.hpp"
#include "log/fixture.hpp"

namespace cinnabar::raft_test {

using log_test::code_of;
using log_test::contains;
using log_test::must;
using Change = RaftChange;

template <class T>
std::string message_of(const Result<T>& result) {
    return result ? "no error" : result.error().message;
}

inline std::mt19937_64 seeded_random(uint64_t usual_seed) {
    const char* const stated = std::getenv("CINNABAR_SEED");
    const uint64_t seed = stated == nullptr ? usual_seed : std::stoull(stated);
    std::cout << "seed " << seed << "\n";
    return std::mt19937_64(seed);
}

struct ModelGroup {
    uint64_t compacted_index = 0, compacted_term = 0;
    std::vector<RaftEntry> entries = {};
    std::map<std::string, std::string> values = {};

    uint64_t last_index() const { return compacted_index + entries.size(); }
};
using Model = std::map<uint64_t, ModelGroup>;

// The change is a valid one.
inline void apply_change(Model& model, const Change& change) {
    using enum Change::Kind;
    if (change.kind == remove_group) return void(model.erase(change.group));
    if ((change.kind == truncate_from || change.kind == compact_to) &&
        !model.contains(change.group))
        return;
    ModelGroup& group = model[change.group];
    if (change.kind == append || change.kind == truncate_from)
        std::erase_if(group.entries, [&](auto& entry) { return entry.index >= change.index; });
    if (change.kind == append)
        group.entries.push_back({change.index, change.term, change.type, std::string(change.data)});
    if (change.kind == put) group.values[std::string(change.key)] = change.data;
    if (change.kind == reset) group = {change.index, change.term, {}, group.values};
    if (change.kind == compact_to && change.index > group.compacted_index) {
        group.compacted_term = group.entries.at(change.index - group.compacted_index - 1).term;
        group.compacted_index = change.index;
        std::erase_if(group.entries, [&](auto& entry) { return entry.index <= change.index; });
    }
}

inline void expect_equal(const RaftLog& raft, const Model& model) {
    const std::vector<RaftGroup> groups = must(raft.groups());
    ASSERT_EQ(groups.size(), model.size());
    for (const RaftGroup& found : groups) {
        const uint64_t id = found.group;
        const ModelGroup& group = model.at(id);
        ASSERT_EQ(found.first_index, group.compacted_index + 1) << "group " << id;
        ASSERT_EQ(found.last_index, group.last_index()) << "group " << id;
        ASSERT_EQ(must(raft.term(id, group.compacted_index)), group.compacted_term);
        ASSERT_EQ(found.last_term,
                  group.entries.empty() ? group.compacted_term : group.entries.back().term);
        ASSERT_TRUE(must(raft.entries(id, found.first_index, found.last_index + 1)) ==
                    group.entries)
            << "group " << id;
        for (const auto& [key, value] : group.values) ASSERT_EQ(must(raft.get(id, key)), value);
    }
}

class RaftFixture : public testing::Test {
  protected:
    void SetUp() override {
        std::string name = std::string(log_test::kCacheLine.folder) + "/cinnabar-raft-XXXXXX";
        ASSERT_NE(::mkdtemp(name.data()), nullptr);
        folder_ = name;
        path_ = folder_ / "pool";
        options_.create = {.pool_bytes = 8 * kMegabyte, .segment_bytes = 64 << 10};
        options_.open.emulate = Emulate::cache_line;
    }
    void TearDown() override {
        raft_.reset();
        std::filesystem::remove_all(folder_);
    }

    RaftLog& raft() {
        if (!raft_) raft_ = must(RaftLog::open(path_, options_));
        return *raft_;
    }
    void close() {
        must(raft().close());
        raft_.reset();
    }
    // The model follows if the write succeeds.
    Result<void> write(const std::vector<Change>& batch) {
        return raft().write(batch).map([&] {
            for (const Change& change : batch) apply_change(model_, change);
        });
    }
    Result<void> append(uint64_t group, const std::string& data, uint64_t term = 1) {
        return write({Change::append(group, must(raft().group(group)).last_index + 1, term, data)});
    }
    // Writes so many times the pool's size to a group that keeps no entries.
    void churn(double pools) {
        constexpr uint64_t kGroup = 999;
        const std::string data(raft().log().segment_bytes() / 16, 'c');
        const uint64_t for_each_pool = raft().log().pool_bytes() / data.size();
        const auto count = static_cast<uint64_t>(pools * static_cast<double>(for_each_pool));
        for (uint64_t i = 0; i < count; ++i) {
            const uint64_t index = must(raft().group(kGroup)).last_index + 1;
            must(
                write({Change::append(kGroup, index, 1, data), Change::compact_to(kGroup, index)}));
        }
    }
    void expect_model_also_after_reopening() {
        expect_equal(raft(), model_);
        close();
        expect_equal(raft(), model_);
    }

    std::filesystem::path folder_, path_;
    RaftOptions options_;
    Model model_;

  private:
    std::optional<RaftLog> raft_;
};

}  // namespace cinnabar::raft_test
