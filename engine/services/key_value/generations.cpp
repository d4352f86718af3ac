#include "services/key_value/generations.hpp"

#include <algorithm>
#include <ctime>
#include <mutex>
#include <utility>

#include "base/check.hpp"

namespace cinnabar::services {

namespace {

// A reader may ask for every read, and the precise clock costs a third of one.
std::chrono::milliseconds coarse_time() {
    timespec now = {};
    ::clock_gettime(CLOCK_MONOTONIC_COARSE, &now);
    return std::chrono::seconds(now.tv_sec) +
           std::chrono::floor<std::chrono::milliseconds>(std::chrono::nanoseconds(now.tv_nsec));
}

}  // namespace

void RetiredBlocks::add(Block* block) {
    block->next_retired = first_;
    if (first_ == nullptr) last_ = block;
    first_ = block;
}

void RetiredBlocks::pass_to(RetiredBlocks& heir) {
    if (empty()) return;
    if (heir.empty()) heir.last_ = last_;
    last_->next_retired = heir.first_;
    heir.first_ = std::exchange(first_, nullptr);
}

void RetiredBlocks::free_younger_than(uint64_t generation) {
    for (Block* next = std::exchange(first_, nullptr); next != nullptr;) {
        Block* const block = std::exchange(next, next->next_retired);
        if (block->born > generation)
            ::operator delete(block);
        else
            add(block);
    }
}

Generations::Pin::Pin(Generations& all)
    : all_(all), generation_(all.current_++), touched_at_(coarse_time()) {
    all.link(*this);
}

Generations::Pin::~Pin() {
    all_.release(*this);
}

void Generations::Pin::touch() {
    touched_at_.store(coarse_time(), std::memory_order_relaxed);
}

Generations::~Generations() {
    const bool no_pin_is_left = newest_ == nullptr;
    CNB_CHECK(no_pin_is_left);
}

Generations::Pin* Generations::staying_from(Pin* pin) {
    while (pin != nullptr && pin->is_leaving_) pin = pin->older_;
    return pin;
}

void Generations::link(Pin& pin) {
    const std::lock_guard lock(mutex_);
    CNB_CHECK(pin.generation_ > generation_of(newest_), {"generation", pin.generation_});
    pin.older_ = std::exchange(newest_, &pin);
    if (pin.older_ != nullptr) pin.older_->newer_ = &pin;
    newest_pinned_.store(pin.generation_, std::memory_order_release);
}

void Generations::retire(Block* block) {
    if (is_shared(*block)) {
        const std::lock_guard lock(mutex_);
        if (is_shared(*block)) return staying_from(newest_)->retired_.add(block);
    }
    ::operator delete(block);
}

// A long list takes long to free, so the mutex is not held for that. The heir may leave meanwhile.
void Generations::release(Pin& pin) {
    std::unique_lock lock(mutex_);
    pin.is_leaving_ = true;
    newest_pinned_.store(generation_of(staying_from(newest_)), std::memory_order_release);
    Pin* heir = staying_from(pin.older_);
    for (uint64_t kept_for = pin.generation_;
         !pin.retired_.empty() && kept_for != generation_of(heir);) {
        kept_for = generation_of(heir);
        lock.unlock();
        pin.retired_.free_younger_than(kept_for);
        lock.lock();
        heir = staying_from(pin.older_);
    }
    CNB_CHECK(heir != nullptr || pin.retired_.empty());
    if (heir != nullptr) pin.retired_.pass_to(heir->retired_);
    if (pin.older_ != nullptr) pin.older_->newer_ = pin.newer_;
    (pin.newer_ != nullptr ? pin.newer_->older_ : newest_) = pin.older_;
}

Generations::Usage Generations::usage() {
    const std::lock_guard lock(mutex_);
    const std::chrono::milliseconds now = coarse_time();
    Usage usage;
    for (Pin* pin = staying_from(newest_); pin != nullptr; pin = staying_from(pin->older_)) {
        ++usage.pins;
        usage.greatest_age = std::max(usage.greatest_age, now - pin->touched_at_.load());
    }
    return usage;
}

}  // namespace cinnabar::services
