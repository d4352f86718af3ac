// Decides which blocks of a copy-on-write structure a snapshot can see, and frees them when none
// can.
//
// Each block records the generation in which it was made, and each snapshot ends a generation. A
// block that is younger than the newest snapshot may be changed in place. Any other is copied, and
// the original goes on that snapshot's list. When a snapshot ends, the next older one inherits the
// blocks that it can see, and the rest are freed. So there are no reference counts, and a snapshot
// holds at most one copy of the structure, however long it lives.
//
// One thread at a time, the writer, calls the methods and constructs a Pin. Any thread may destroy
// a Pin, and call usage(). Nothing here allocates.
#pragma once

#include <atomic>
#include <chrono>
#include <cstdint>

#include "base/spinning_mutex.hpp"

namespace cinnabar::services {

// The start of an allocation by operator new, which needs no destructor.
struct Block {
    uint64_t born = 0;
    Block* next_retired = nullptr;
};

class RetiredBlocks {
  public:
    bool empty() const { return first_ == nullptr; }
    void add(Block* block);
    // Moves all blocks to the other list, in constant time.
    void pass_to(RetiredBlocks& heir);
    void free_younger_than(uint64_t generation);

  private:
    Block* first_ = nullptr;
    Block* last_ = nullptr;
};

class Generations {
  public:
    // While it exists, no block that was reachable at its construction is changed or freed.
    class Pin {
      public:
        explicit Pin(Generations& all);
        Pin(const Pin&) = delete;
        Pin& operator=(const Pin&) = delete;
        ~Pin();

        // Its age begins again. Any thread may call it.
        void touch();

      private:
        friend Generations;

        Generations& all_;
        const uint64_t generation_;
        std::atomic<std::chrono::milliseconds> touched_at_;
        // The mutex guards the rest. A pin that is leaving only keeps its place in the list.
        Pin* older_ = nullptr;
        Pin* newer_ = nullptr;
        bool is_leaving_ = false;
        RetiredBlocks retired_;
    };
    struct Usage {
        uint64_t pins = 0;
        std::chrono::milliseconds greatest_age{0};
    };

    Generations() = default;
    Generations(const Generations&) = delete;
    Generations& operator=(const Generations&) = delete;
    ~Generations();

    uint64_t current() const { return current_; }
    bool is_shared(const Block& block) const {
        return block.born <= newest_pinned_.load(std::memory_order_acquire);
    }
    // The structure no longer refers to the block. It is freed now, or with its last snapshot.
    void retire(Block* block);
    Usage usage();

  private:
    // Returns the first pin from this one on that is not leaving, towards the older ones.
    static Pin* staying_from(Pin* pin);
    static uint64_t generation_of(const Pin* pin) { return pin == nullptr ? 0 : pin->generation_; }
    void link(Pin& pin);
    void release(Pin& pin);

    uint64_t current_ = 1;
    std::atomic<uint64_t> newest_pinned_ = 0;  // It is 0 without a pin.
    SpinningMutex mutex_;
    Pin* newest_ = nullptr;
};

}  // namespace cinnabar::services
