// Which names share a budget and a fix.
#include "crashkit/directory/model/similar_names.hpp"

#include <gtest/gtest.h>

#include <vector>

namespace cinnabar::crash::directory {
namespace {

// The number of different patterns among the paths of one recording.
size_t groups_among(const std::vector<std::string>& paths) {
    std::vector<Call> calls(paths.size());
    for (size_t at = 0; at < paths.size(); ++at) calls[at].path = paths[at];
    const SimilarNames names(calls);
    std::set<std::string> patterns;
    for (const std::string& path : paths) patterns.insert(names.pattern_of_path(path));
    return patterns.size();
}

TEST(SimilarNames, DifferOnlyInNumbers) {
    EXPECT_EQ(groups_among({"segment9", "segment10", "segment11"}), 1U);
    EXPECT_EQ(groups_among({"00000009.log", "0000000a.log", "00001b2c.log"}), 1U);
    EXPECT_EQ(groups_among({"objects/ab/0f3e9a7c", "objects/3f/deadbeef"}), 1U);
    EXPECT_EQ(groups_among({"log9a-0009", "log9a-0010", "log9a-10000"}), 1U);
}

TEST(SimilarNames, DifferOnlyInDrawnLetters) {
    EXPECT_EQ(groups_among({"state.Xy3kPq", "state.abcdef", "state.000000"}), 1U);
    EXPECT_EQ(groups_among({"tXy3kPq", "tabcdef"}), 1U);
    EXPECT_EQ(groups_among({"tmpa_9kq2zz.json", "tmpwxyzmnop.json"}), 1U);
    EXPECT_EQ(groups_among({"data.Xy3kPq", "data.9aaZZp", "meta.Xy3kPq", "meta.kkkkkk"}), 2U);
}

TEST(SimilarNames, OtherNamesStayApart) {
    EXPECT_EQ(groups_among({"a", "b", "db", "", "db-wal", "db-shm"}), 6U);
    EXPECT_EQ(groups_among({"log_commits", "log_summary", "manifest1", "metadata2"}), 4U);
    EXPECT_EQ(groups_among({"wal/1", "tables/1"}), 2U);
    EXPECT_EQ(SimilarNames().pattern_of_name("wal/1"), SimilarNames().pattern_of_name("tables/2"));
}

}  // namespace
}  // namespace cinnabar::crash::directory
