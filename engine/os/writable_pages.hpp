// Decides whether a store through a shared mapping of a file is safe.
//
// A write-back protects each page that it writes. The next store to it faults, and raises SIGBUS
// if the file system has shut down or has no block for it. So the fault is taken beforehand, in a
// system call that returns an error instead. That proves the page writable only until the next
// write-back. The library announces its own, and no store overlaps one. The kernel does not, so a
// proof also expires after a short time.
//
// Any thread may call the methods. None waits for the device while it excludes another thread.
#pragma once

#include <array>
#include <chrono>
#include <mutex>

#include "base/spinning_mutex.hpp"
#include "cinnabar/result.hpp"
#include "cinnabar/types.hpp"

namespace cinnabar::os {

class WritablePages {
  public:
    // While it exists, this range of the file is being written back, and gets no store.
    class Exclusion {
      public:
        Exclusion(WritablePages& pages, ByteRange range);
        Exclusion(const Exclusion&) = delete;
        ~Exclusion();

      private:
        friend class WritablePages;

        WritablePages& pages_;
        const ByteRange range_;
        Exclusion* next_ = nullptr;
    };

    enum class Access : uint8_t { granted, excluded, fails };

    // A busy writer fills a page within the first time, and a write-back followed by a failure of
    // the file system takes longer. A sync that has just succeeded rules such a failure out.
    static constexpr std::chrono::microseconds kProofLasts{50}, kProofLastsAfterSync{100'000};

    // Calls `store` if the result is `granted`. It is brief, and changes only `mapped`, which is at
    // `offset` in the file.
    template <class Store>
    Access try_store(Bytes mapped, uint64_t offset, std::chrono::microseconds proof_lasts,
                     const Store& store) {
        std::unique_lock lock(mutex_);
        const Access access = prove(lock, mapped, offset, proof_lasts);
        if (access == Access::granted) store();
        return access;
    }

  private:
    using Clock = std::chrono::steady_clock;

    struct Proof {
        uintptr_t page = 0;
        uint64_t offset = 0;  // A byte of that page in the file.
        Clock::time_point time = {};
    };

    Access prove(std::unique_lock<SpinningMutex>& lock, Bytes mapped, uint64_t offset,
                 std::chrono::microseconds proof_lasts);
    void revoke_proofs(ByteRange range);
    bool is_excluded(ByteRange range) const;

    SpinningMutex mutex_;
    Exclusion* exclusions_ = nullptr;
    uint64_t epoch_ = 0;                 // It grows when an exclusion begins or ends.
    std::array<Proof, 11> proofs_ = {};  // By the remainder of their page's number.
};

}  // namespace cinnabar::os
