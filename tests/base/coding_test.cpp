// The coding of numbers, on which several stored formats depend.
#include "base/coding.hpp"

#include <gtest/gtest.h>

namespace cinnabar {
namespace {

TEST(Coding, NumbersHaveTheirKnownBytes) {
    std::string bytes(as_text(fixed_bytes(0x04030201, 3)));
    put_varint(bytes, 300);
    put_string(bytes, "xy");
    EXPECT_EQ(bytes, "\x01\x02\x03\xac\x02\x02xy");
    ByteReader in(bytes);
    EXPECT_EQ(in.fixed(3), 0x030201U);
    EXPECT_EQ(in.varint(), 300U);
    EXPECT_EQ(in.bytes(in.varint()), "xy");
    EXPECT_TRUE(in.has_read_all());
}

TEST(Coding, AVarintOfEveryLengthIsReadWholeOrNotAtAll) {
    for (unsigned shift = 0; shift < 64; ++shift)
        for (const uint64_t number : {UINT64_MAX >> shift, (UINT64_MAX >> shift) + 1}) {
            std::string bytes;
            put_varint(bytes, number);
            EXPECT_EQ(bytes.size(), varint_bytes(number));
            ByteReader whole(bytes), cut({bytes.data(), bytes.size() - 1});
            EXPECT_EQ(whole.shortest_varint(), number);
            EXPECT_TRUE(whole.has_read_all());
            EXPECT_EQ(cut.varint(), 0U);
            EXPECT_FALSE(cut.is_right());
        }
}

TEST(Coding, OnlyTheStrictReadRefusesPaddingAndOverflow) {
    for (const std::string& bytes : {std::string("\x81\0", 2), std::string(9, '\xff') + '\3'}) {
        ByteReader lenient(bytes), strict(bytes);
        EXPECT_NE(lenient.varint(), 0U);
        EXPECT_EQ(strict.shortest_varint(), 0U);
        EXPECT_FALSE(strict.is_right());
    }
    EXPECT_EQ(ByteReader(std::string(10, '\xff') + '\1').varint(), 0U);
}

TEST(Coding, AFailedReaderReadsNothingMore) {
    ByteReader in("abc");
    EXPECT_EQ(in.bytes(UINT64_MAX), "");
    EXPECT_EQ(in.fixed(1), 0U);
    EXPECT_FALSE(in.has_read_all());
}

}  // namespace
}  // namespace cinnabar
