// A neighbour of the log, such as a compaction or a backup: a thread that keeps extending a file by
// large writes, and syncs each one.
#pragma once

#include <algorithm>
#include <atomic>
#include <future>
#include <thread>
#include <vector>

#include "device/synced_file.hpp"
#include "harness/clock.hpp"

namespace cinnabar::bench {

class Background {
  public:
    static constexpr uint64_t kWriteBytesMax = uint64_t{1} << 20;

    Background(std::string path, uint64_t file_bytes, uint64_t bytes_per_s)
        : file_(std::move(path), file_bytes, SyncedFile::Growth::extending),
          rate_(std::async(std::launch::async, [=, this] { return write(bytes_per_s); })) {}
    ~Background() { is_ending_ = true; }

    bool has_failed() const {
        return rate_.wait_for(std::chrono::seconds(0)) == std::future_status::ready;
    }
    // Returns the bytes a second that it has written, or throws its error.
    double end() {
        is_ending_ = true;
        return rate_.get();
    }

  private:
    // At a low rate the writes are smaller, so that every case meets some.
    double write(uint64_t bytes_per_s) {
        std::vector<std::byte> data(std::clamp<uint64_t>(bytes_per_s / 50, 1, kWriteBytesMax));
        value_of(os::fill_randomly(data));
        const double began_us = now_us();
        const auto seconds = [&] { return (now_us() - began_us) / 1e6; };
        double written = 0;
        do {
            file_.force(data);
            written += static_cast<double>(data.size());
            std::this_thread::sleep_for(std::chrono::duration<double>(
                written / static_cast<double>(bytes_per_s) - seconds()));
        } while (!is_ending_);
        return written / seconds();
    }

    SyncedFile file_;
    std::atomic<bool> is_ending_ = false;
    std::future<double> rate_;  // Its destructor waits for the thread.
};

}  // namespace cinnabar::bench
