// Text and tables on a narrow screen.
#include "harness/layout.hpp"

#include <gtest/gtest.h>

namespace cinnabar::bench {
namespace {

TEST(Layout, LinesBreakBetweenWords) {
    EXPECT_EQ(wrapped("one two three\n\n  four five six", 9),
              "one two\n  three\n\n  four\n    five\n    six\n");
    EXPECT_EQ(wrapped("term  one two three", 13, 6), "term  one two\n      three\n");
    EXPECT_EQ(wrapped("see /a/very/long/path now", 8), "see\n  /a/very/long/path\n  now\n");
    EXPECT_EQ(wrapped("a b", SIZE_MAX), "a b\n");
    EXPECT_EQ(wrapped("one two", 1), "one\n  two\n");
}

TEST(Layout, AWideTableFoldsItsHeadings) {
    const std::vector<std::vector<std::string>> lines = {{"case", "times the floor"}, {"a", "1.5"}};
    EXPECT_EQ(aligned(lines, 21), "case  times the floor\na                 1.5\n");
    EXPECT_EQ(aligned(lines, 20), "          times\ncase  the floor\na           1.5\n");
}

TEST(Layout, AWiderTableContinuesWithWhatTellsItsRowsApart) {
    EXPECT_EQ(aligned({{"same", "case", "n", "first", "second"},
                       {"x", "a", "1", "10", "11"},
                       {"x", "a", "2", "20", "21"},
                       {"x", "b", "1", "30", "31"}},
                      20),
              "same  case  n  first\n"
              "x     a     1     10\n"
              "x     a     2     20\n"
              "x     b     1     30\n"
              "\n"
              "case  n  second\n"
              "a     1      11\n"
              "a     2      21\n"
              "b     1      31\n");
    EXPECT_EQ(aligned({{"case", "first", "second"}, {"a", "1", "2"}}, 12),
              "case  first\na         1\n\ncase  second\na          2\n");
}

}  // namespace
}  // namespace cinnabar::bench
