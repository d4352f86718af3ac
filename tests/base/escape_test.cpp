// Text and bytes that must not control a terminal.
#include "base/escape.hpp"

#include <gtest/gtest.h>

namespace cinnabar {
namespace {

TEST(Escape, TextKeepsItsLettersAndLosesItsControls) {
    EXPECT_EQ(inert("\u00e4\u00a0\u011b\t\\"), "\u00e4\u00a0\u011b\t\\");
    EXPECT_EQ(inert("\x1b[2J\r\n\x7f\xc2\x9b"), R"(\x1b[2J\x0d\x0a\x7f\x9b)");
    EXPECT_EQ(inert("a\r\nb\xc2", LineBreaks::kept), "a\\x0d\nb\xc2");
    EXPECT_EQ(in_quotes({"a\0b", 3}), R"('a\x00b')");
}

TEST(Escape, BytesBecomeAscii) {
    EXPECT_EQ(printable(" ~\\\t\x7f\xff"), R"( ~\\x09\x7f\xff)");
    EXPECT_EQ(printable("a\\'", "\\'"), R"(a\x5c\x27)");
}

}  // namespace
}  // namespace cinnabar
