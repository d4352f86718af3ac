// What a simulated node keeps when it crashes: a real pool file, of which the log's part is a crash
// medium. The tables of streams and services are libpmemobj's, and take no part in crashes.
#pragma once

#include <cstddef>
#include <filesystem>
#include <functional>
#include <memory>
#include <optional>
#include <random>
#include <vector>

#include "cinnabar/log.hpp"
#include "pool/pool.hpp"

namespace cinnabar::cluster {

class SimCore;

class Disk {
  public:
    // Makes the pool, in a file that is removed with the disk; a folder in memory is fastest.
    // The domain is cache_line or page.
    explicit Disk(const std::filesystem::path& file, Domain domain = Domain::cache_line);
    ~Disk();
    Disk(const Disk&) = delete;
    Disk& operator=(const Disk&) = delete;

    // The log as the last crash left it. One at a time.
    Log open();
    // Called before each fence takes effect: power may fail there.
    void on_fence(std::function<void()> call);
    // The next sync reports an error, and the pages that are dirty then are never written.
    void fail_next_sync();
    // Power fails now: this is what the next open() finds, whatever the present life still writes.
    void lose_power(std::mt19937_64& random);
    // As a crash now would leave it; and that in place of what it holds, for the next open().
    using Copy = std::vector<std::byte>;
    Copy copy(std::mt19937_64& random) const;
    void restore(const Copy& copy) { left_ = copy; }
    // As it was made, with so many segments for the log. Images of a crash are copies of them all.
    static constexpr size_t kSegmentsMax = 24;
    void wipe(size_t segments = kSegmentsMax);

  private:
    const std::filesystem::path file_;
    size_t segments_ = kSegmentsMax;
    bool is_wiped_ = false;
    std::vector<std::byte> blank_;    // what the log's part held at first
    std::vector<std::byte> left_;     // by the last crash; empty: nothing to restore
    std::optional<pool::Pool> pool_;  // while no log is open
    std::shared_ptr<SimCore> core_;
};

}  // namespace cinnabar::cluster
