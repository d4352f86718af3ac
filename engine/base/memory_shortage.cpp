#include "base/memory_shortage.hpp"

#include <sys/mman.h>

#include <array>
#include <new>
#include <thread>

#include "base/new_handler_chain.hpp"

namespace cinnabar {

namespace {

// The reserve is mapped but never touched. So it counts against the limits of the process and of
// the kernel's strict accounting, and occupies no page. Each piece lets malloc grow its heap once.
constexpr size_t kReservePieceBytes = size_t{256} << 10;
std::array<std::atomic<void*>, 8> memory_reserve = {};

bool release_reserve_piece() {
    for (std::atomic<void*>& piece : memory_reserve)
        if (void* const memory = piece.exchange(nullptr))
            return ::munmap(memory, kReservePieceBytes) == 0;
    return false;
}

// The handler is not told when an allocation has succeeded. A pause between two calls shows it.
bool has_waited_too_long() {
    using Clock = std::chrono::steady_clock;
    thread_local Clock::time_point first, last;
    const Clock::time_point now = Clock::now();
    if (now - std::exchange(last, now) > std::chrono::seconds(1)) first = now;
    return now - first > kMemoryWaitMax;
}

}  // namespace

constinit thread_local OnMemoryShortage::Choice OnMemoryShortage::of_this_thread = fail;
std::atomic<bool> OnMemoryShortage::is_reserve_short = false;

void OnMemoryShortage::prepare() {
    // The library may be unloaded.
    static const struct Installed {
        ChainedNewHandler handler{handle};
        ~Installed() {
            while (release_reserve_piece()) {
            }
        }
    } installed;
    refill();
}

// Operator new tries again when this returns.
void OnMemoryShortage::handle() {
    if (of_this_thread == fail) {
        if (const std::new_handler other = ChainedNewHandler::next()) return other();
        throw std::bad_alloc();
    }
    const bool has_released = release_reserve_piece();
    is_reserve_short = true;
    if (has_released) return;
    if (has_waited_too_long()) throw std::bad_alloc();
    std::this_thread::sleep_for(std::chrono::milliseconds(10));
}

void OnMemoryShortage::refill() {
    is_reserve_short = false;
    for (std::atomic<void*>& piece : memory_reserve) {
        if (piece != nullptr) continue;
        void* const memory = ::mmap(nullptr, kReservePieceBytes, PROT_READ | PROT_WRITE,
                                    MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
        if (memory == MAP_FAILED) return is_reserve_short.store(true);
        if (void* const other = piece.exchange(memory)) ::munmap(other, kReservePieceBytes);
    }
}

}  // namespace cinnabar
