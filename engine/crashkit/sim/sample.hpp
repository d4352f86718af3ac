// Which of so many candidates, one after the other, are taken where not all may be: each with the
// same likelihood.
#pragma once

#include <algorithm>
#include <cstdint>
#include <numeric>
#include <random>

namespace cinnabar::sim {

class Sample {
  public:
    // `random` outlives it.
    Sample(uint64_t candidates, uint64_t taken_max, std::mt19937_64& random)
        : left_(candidates), open_(std::min(candidates, taken_max)), random_(random) {}

    // Keeps only `kept_max` of the candidates that would be taken, spread evenly over them. With
    // the same seed, a larger `kept_max` keeps a superset. Call it before takes_next().
    void thin_out(uint64_t kept_max, uint64_t seed) {
        if (kept_max >= open_) return;
        kept_max_ = kept_max;
        ranks_ = open_;
        rank_ = seed % ranks_;
        stride_ = ranks_ / 8 * 5 + 1;  // Near the golden ratio, which spreads the low ranks.
        while (std::gcd(stride_, ranks_) != 1) ++stride_;
    }

    bool takes_next() {
        const bool takes =
            open_ == left_ || std::uniform_int_distribution<uint64_t>(1, left_)(random_) <= open_;
        --left_;
        if (!takes) return false;
        --open_;
        rank_ = (rank_ + stride_) % ranks_;
        return rank_ < kept_max_;
    }

  private:
    uint64_t left_;
    uint64_t open_;  // how many of these are taken
    std::mt19937_64& random_;
    // Each taken candidate gets a different rank below `ranks_`, and the lowest ranks are kept.
    uint64_t kept_max_ = 1;
    uint64_t ranks_ = 1;
    uint64_t rank_ = 0;
    uint64_t stride_ = 0;
};

}  // namespace cinnabar::sim
