#include "base/fork_guard.hpp"

#include <pthread.h>
#include <sys/mman.h>

namespace cinnabar {

namespace {

// The word has a page of the library's zeroed data to itself, which goes when that is unloaded.
#ifdef __aarch64__
constexpr size_t kLargestPageBytes = 64 << 10;
#else
constexpr size_t kLargestPageBytes = 4 << 10;
#endif
struct alignas(kLargestPageBytes) PageOfWord {
    std::atomic<uint32_t> word{0};
};
constinit PageOfWord page_of_word;

// Counts on through forks: no child gets the number of a process that it descends from. Process
// numbers would not do, since a child may have its parent's (each the first of a namespace of its
// own), or that of one further back which has ended.
constinit std::atomic<uint32_t> lives{0};

// Returns whether the kernel wipes the word.
bool clear_word_on_fork() {
    static const bool is_wiped = [] {
        // The handler is always registered: qemu-user accepts MADV_WIPEONFORK and ignores it.
        pthread_atfork(nullptr, nullptr, [] { page_of_word.word.store(0); });
        return madvise(&page_of_word, sizeof page_of_word, MADV_WIPEONFORK) == 0;
    }();
    return is_wiped;
}

std::atomic<uint32_t>& word_of_process() {
    clear_word_on_fork();
    return page_of_word.word;
}

// Before any thread can fork beside it.
[[maybe_unused]] const std::atomic<uint32_t>& made_at_load = word_of_process();

}  // namespace

bool wiped_on_fork() {
    return clear_word_on_fork();
}

const std::atomic<uint32_t>& alive_word() {
    return word_of_process();
}

uint32_t begin_life() {
    std::atomic<uint32_t>& word = word_of_process();
    uint32_t present = word.load();
    if (present != 0) return present;
    const uint32_t fresh = lives.fetch_add(1) + 1;
    return word.compare_exchange_strong(present, fresh) ? fresh : present;
}

}  // namespace cinnabar
