// The seed of a test that draws random numbers.
#pragma once

#include <cstdint>
#include <cstdio>
#include <cstdlib>

namespace cinnabar::test {

// Prints and returns CINNABAR_SEED, or else 1.
inline uint64_t seed() {
    const char* const given = std::getenv("CINNABAR_SEED");  // NOLINT(concurrency-mt-unsafe)
    const uint64_t seed = given != nullptr ? std::strtoull(given, nullptr, 10) : 1;
    std::printf("CINNABAR_SEED=%lu\n", seed);
    return seed;
}

}  // namespace cinnabar::test
