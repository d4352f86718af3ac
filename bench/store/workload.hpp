// The transactions of the benchmark, and the check that a store holds what they committed.
//
// The keys are drawn ahead, so that the timed code only reads a table. Each value names the
// transaction that wrote it. The check repeats the draws, and needs no record of single puts.
#pragma once

#include <array>
#include <cstdint>
#include <memory>
#include <string>
#include <vector>

#include "store/store.hpp"

namespace cinnabar::store_bench {

inline constexpr size_t kKeyBytes = 8;
inline constexpr size_t kValueBytes = 100;
// A checkpoint stores a key and its value with about three bytes more.
inline constexpr size_t kSavedEntryBytes = kKeyBytes + kValueBytes + 3;

// Keys sort as their numbers do.
std::string key_of(uint32_t number);

enum class Distribution : uint8_t {
    uniform,
    skewed,  // Zipf with the exponent 0.99. The popular keys are scattered over the key space.
};

// The keys of a long cycle of transactions, drawn with a fixed seed. The keys of a transaction are
// distinct and ascending, so no store meets a deadlock.
class Draws {
  public:
    using Keys = std::array<uint32_t, 4>;

    // `keys` is a multiple of kThreadsMax.
    Draws(uint32_t keys, Distribution distribution);

    uint32_t keys() const { return keys_; }
    const Keys& at(uint64_t position) const { return cycle_[position % kCycle]; }
    // The same for transactions of one key.
    uint32_t single_at(uint64_t position) const { return singles_[position % (4 * kCycle)]; }

  private:
    static constexpr size_t kCycle = size_t{1} << 18;

    uint32_t keys_;
    std::vector<Keys> cycle_;
    std::vector<uint32_t> singles_;
};

enum class Sharing : uint8_t {
    same_keys,
    different_keys,  // Of n threads, each has every n-th key. n is a power of two.
};

// What each thread does. Every read, put of one key and increment is a transaction.
enum class Mix : uint8_t {
    four_puts,
    ycsb_b,   // 19 reads, and then a put of one key.
    ycsb_c,   // Only reads.
    hot_key,  // It increments a counter in the value of the first key.
};

// A period in which a fixed set of threads runs transactions.
struct Slice {
    unsigned threads = 1;
    Mix mix = Mix::four_puts;
    Sharing sharing = Sharing::same_keys;
};

// The history of one store. If one of its slices has the hot key, all must have it.
class Workload {
  public:
    explicit Workload(const Draws& draws) : draws_(draws) {}

    // Gives every key its first value, in a scattered order, as in a store that has grown.
    Result<void> load(Store& store) const;

    // No commit() or read() of the previous slice may be running.
    void begin_slice(const Slice& slice);
    // Commits the next writing transaction of one thread of the current slice.
    Result<void> commit(Store& store, unsigned thread);
    // Reads the thread's next key. It checks the length of each value, and for every 64th that the
    // transaction which it names writes that key. Errors: corrupt; those of the store.
    Result<void> read(Store& store, unsigned thread);
    // Scans all rows, and checks their number. It may run beside any other call. Errors: as read().
    Result<void> scan(Store& store, unsigned thread) const;
    // Runs a slice of the given length, and returns its transactions per second. It throws Error.
    double measure(Store& store, const Slice& slice, uint64_t length_ns);

    // Checks that the store has exactly the loaded keys, and that each value is the last that some
    // thread wrote in the last slice that wrote the key. The hot key must have counted every
    // increment. Errors: corrupt; those of the store.
    Result<void> check(Store& store) const;
    // Checks the store, closes it, and checks what it recovers.
    Result<void> check_and_recover(std::unique_ptr<Store> store, OpenStore open,
                                   const Site& site) const;

  private:
    // One thread in one slice. It has a cache line of its own.
    struct alignas(64) Writer {
        uint32_t slice = 0;
        Mix mix = Mix::four_puts;
        uint32_t own_mask = 0;  // It replaces these bits of each key's number by `own_bits`.
        uint32_t own_bits = 0;
        uint32_t commits = 0;
        uint64_t reads = 0;
        std::string value = {};
    };

    // A transaction of one key has that key four times.
    Draws::Keys keys_of(uint32_t writer, uint32_t commit) const;
    bool can_hold(uint32_t key, std::string_view value) const;

    const Draws& draws_;
    std::vector<Writer> writers_ = {Writer{}};  // The first one stands for load(), in slice 0.
    uint32_t first_of_slice_ = 0;
};

}  // namespace cinnabar::store_bench
