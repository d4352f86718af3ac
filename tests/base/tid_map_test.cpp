// Tests a TidMap of ByteBuffers against a std::map of strings.
#include "base/tid_map.hpp"

#include <gtest/gtest.h>

#include <cstdio>
#include <cstdlib>
#include <map>
#include <random>
#include <string>

#include "base/byte_buffer.hpp"

namespace cinnabar {
namespace {

TEST(TidMap, HoldsWhatAMapHoldsAndMovesNoEntry) {
    const char* const given = std::getenv("CINNABAR_SEED");
    const uint64_t seed = given == nullptr ? 1 : std::strtoull(given, nullptr, 10);
    std::printf("CINNABAR_SEED=%lu\n", seed);
    std::mt19937_64 random(seed);
    TidMap<ByteBuffer> map;
    using Model = std::map<Tid, std::pair<const ByteBuffer*, std::string>>;
    Model expected;
    for (int step = 0; step < 5000; ++step) {
        const Tid tid{{{random() % 2}, 1}, random() % (step < 1000 ? 2 : 40) * 89};
        ASSERT_EQ(map.find(tid), expected.contains(tid) ? expected[tid].first : nullptr);
        if (random() % 2 == 0 && expected.erase(tid) != 0) {
            map.erase(tid);
        } else {
            const std::string text(random() % 300, static_cast<char>(step));
            map[tid] += text;
            expected.try_emplace(tid, map.find(tid), "").first->second.second += text;
        }
        Model found;
        map.for_each([&](const Tid& key, const ByteBuffer& bytes) {
            found[key] = {&bytes, std::string(bytes)};
        });
        ASSERT_EQ(found, expected) << "step " << step;
        ASSERT_EQ(map.empty(), expected.empty());
    }
}

TEST(TidMap, ACopyIsIndependentAndABurstLeavesAUsableMap) {
    TidMap<std::string> map;
    for (int burst = 0; burst < 2; ++burst) {
        for (uint64_t i = 0; i < 3000; ++i) map[{{}, i * i}] += std::to_string(i);
        TidMap<std::string> copy;
        copy = map;
        for (uint64_t i = 0; i < 3000; ++i) map.erase({{}, i * i});
        EXPECT_TRUE(map.empty());
        EXPECT_EQ(map.find({{}, 4}), nullptr);
        for (uint64_t i = 0; i < 3000; ++i) ASSERT_EQ((copy[{{}, i * i}]), std::to_string(i));
    }
}

}  // namespace
}  // namespace cinnabar
