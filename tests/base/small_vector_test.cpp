// Tests that a SmallVector keeps its elements when they move to the heap.
#include "base/small_vector.hpp"

#include <gtest/gtest.h>

#include <memory>
#include <utility>
#include <vector>

namespace cinnabar {
namespace {

using ThreeInts = SmallVector<int, 3>;

std::vector<int> elements_of(const ThreeInts& small) {
    return {small.begin(), small.end()};
}

TEST(SmallVector, BehavesLikeAVectorAtEverySize) {
    ThreeInts small;
    for (int round = 0; round < 2; ++round) {
        EXPECT_TRUE(small.empty());
        std::vector<int> expected;
        for (int value = round; value < 9; ++value) {
            EXPECT_EQ(*small.push_back(value), value);
            expected.push_back(value);
            EXPECT_EQ(elements_of(small), expected);
            EXPECT_EQ(small.at(small.size() - 1), value);

            ThreeInts copy = small;
            *copy.begin() = -1;
            EXPECT_EQ(elements_of(small), expected);
            copy = small;
            const ThreeInts moved = std::move(copy);
            EXPECT_EQ(elements_of(moved), expected);
        }
        small.clear();
    }
}

TEST(SmallVector, DestroysEachElementOnce) {
    const auto shared = std::make_shared<int>();
    for (long size = 0; size < 6; ++size) {
        SmallVector<std::shared_ptr<int>, 2> small, other{shared, shared, shared};
        for (long i = 0; i < size; ++i) small.insert(small.begin(), shared);
        small.insert(small.begin(), nullptr);
        other = std::move(small);
        EXPECT_EQ(shared.use_count(), 1 + size);
        EXPECT_EQ(other.front(), nullptr);
        small = other;
        EXPECT_TRUE(small == other);
        EXPECT_EQ(small.erase_if([](const auto& one) { return one != nullptr; }), size);
        EXPECT_EQ(shared.use_count(), 1 + size);
    }
    EXPECT_EQ(shared.use_count(), 1);
}

}  // namespace
}  // namespace cinnabar
