// Strings in JSON: whatever they hold, a parser takes them, and what they were made of is had
// again.
#include "base/json.hpp"

#include <gtest/gtest.h>

#include <nlohmann/json.hpp>
#include <random>
#include <string>
#include <string_view>

namespace kit_test {
namespace {

using cinnabar::bytes_of_json;
using cinnabar::json_string;

void expect_had_again(const std::string& bytes) {
    const auto letters = nlohmann::json::parse(json_string(bytes)).get<std::string>();
    EXPECT_EQ(bytes_of_json(letters), bytes) << json_string(bytes);
}

TEST(Json, Utf8StaysAsItIs) {
    for (const char* text : {"caf\u00e9", "\u07ff\u0800", "\ud7ff\ue000\uffff", "\U00010000",
                             "\U0010ffff", "\uf77f\uf800"})
        EXPECT_EQ(json_string(text), "\"" + std::string(text) + "\"");
}

TEST(Json, WhatIsNoneIsEscapedByteByByte) {
    EXPECT_EQ(json_string("\x80"), R"("\uf780")");
    EXPECT_EQ(json_string("\xC3"), R"("\uf7c3")");
    EXPECT_EQ(json_string("\xC3("), R"("\uf7c3(")");
    EXPECT_EQ(json_string("\xC0\x80"), R"("\uf7c0\uf780")");            // longer than need be
    EXPECT_EQ(json_string("\xED\xA0\x80"), R"("\uf7ed\uf7a0\uf780")");  // half of a pair
    EXPECT_EQ(json_string("\xF5\x80\x80\x80"), R"("\uf7f5\uf780\uf780\uf780")");
    EXPECT_EQ(json_string("\uf780"), R"("\uf7ef\uf79e\uf780")");  // one of these letters
}

TEST(Json, EveryTwoBytesAndManyMoreAreHadAgain) {
    for (int first = 0; first < 256; ++first)
        for (int second = 0; second < 256; ++second)
            expect_had_again({static_cast<char>(first), static_cast<char>(second)});
    std::mt19937 random(1);
    // Bytes of which letters come out, and broken ones.
    constexpr std::string_view some("\x7F\x80\x9E\x9F\xA0\xBF\xC2\xE0\xED\xEF\xF0\xF4\"\\a");
    for (int round = 0; round < 20000; ++round) {
        std::string bytes;
        for (size_t length = random() % 12; length > 0; --length)
            bytes += some[random() % some.size()];
        expect_had_again(bytes);
    }
}

}  // namespace
}  // namespace kit_test
