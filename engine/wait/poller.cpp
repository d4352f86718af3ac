#include "wait/poller.hpp"

#include <poll.h>
#include <sys/eventfd.h>

#include <algorithm>
#include <span>
#include <utility>

#include "base/check.hpp"

namespace cinnabar {

namespace {

void check_call(bool has_succeeded) {
    CNB_CHECK(has_succeeded, {"errno", static_cast<uint64_t>(errno)});
}

bool control(const os::Descriptor& set, int operation, int descriptor, uint32_t events) {
    epoll_event event = {.events = events, .data = {.fd = descriptor}};
    return ::epoll_ctl(set.get(), operation, descriptor, &event) == 0;
}

}  // namespace

// Each write to an eventfd for threads is an edge, so it never has to be read.
Result<std::unique_ptr<Poller>> Poller::open() {
    auto poller = std::make_unique<Poller>();
    poller->inputs_ = os::Descriptor::adopt(::epoll_create1(EPOLL_CLOEXEC));
    poller->interruptions_ = os::Descriptor::adopt(::eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK));
    if (!poller->inputs_.valid() || !poller->interruptions_.valid() ||
        !control(poller->inputs_, EPOLL_CTL_ADD, poller->interruptions_.get(), EPOLLIN | EPOLLET) ||
        !poller->open_set(poller->for_threads_, 0, EPOLLET) ||
        !poller->open_set(poller->for_loop_, EPOLLIN, 0))
        return fail(os::system_error(errno, "start the direct link"));
    return poller;
}

bool Poller::open_set(WaitingSet& waiting, uint32_t input_events, uint32_t event_flags) const {
    waiting.set = os::Descriptor::adopt(::epoll_create1(EPOLL_CLOEXEC));
    waiting.event = os::Descriptor::adopt(::eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK));
    return waiting.set.valid() && waiting.event.valid() &&
           control(waiting.set, EPOLL_CTL_ADD, inputs_.get(), input_events) &&
           control(waiting.set, EPOLL_CTL_ADD, waiting.event.get(), EPOLLIN | event_flags);
}

Result<void> Poller::add(int descriptor, std::shared_ptr<Source> source) {
    const std::lock_guard lock(mutex_);
    if (!control(inputs_, EPOLL_CTL_ADD, descriptor, EPOLLIN | EPOLLRDHUP | EPOLLET))
        return fail(os::system_error(errno, "watch a connection"));
    sources_[descriptor] = std::move(source);
    return {};
}

void Poller::set_interest(int descriptor, bool reads, bool writes) const {
    const uint32_t events = (reads ? EPOLLIN | EPOLLRDHUP : 0U) | (writes ? EPOLLOUT : 0U);
    check_call(control(inputs_, EPOLL_CTL_MOD, descriptor, events | EPOLLET));
}

void Poller::remove(int descriptor) {
    const std::lock_guard lock(mutex_);
    check_call(control(inputs_, EPOLL_CTL_DEL, descriptor, 0));
    sources_.erase(descriptor);
}

Poller::Events Poller::wait(std::chrono::milliseconds time) const {
    Events events;
    const int count = ::epoll_wait(inputs_.get(), events.list.data(), events.list.size(),
                                   static_cast<int>(time.count()));
    events.count = static_cast<size_t>(std::max(count, 0));
    return events;
}

void Poller::interrupt() const {
    check_call(::eventfd_write(interruptions_.get(), 1) == 0);
}

Poller::Input Poller::read(const Events& events) {
    Input input;
    for (const epoll_event& event : std::span(events.list).first(events.count)) {
        const int descriptor = event.data.fd;
        if (descriptor == interruptions_.get()) {
            input.has_interruption = true;
            continue;
        }
        ++input.sources;
        input.last.reset();
        std::unique_lock lock(mutex_);
        const auto found = sources_.find(descriptor);
        if (found == sources_.end()) continue;
        input.last = found->second;
        lock.unlock();
        input.last->on_ready(event.events);
    }
    return input;
}

bool Poller::has_input() const {
    pollfd inputs = {.fd = inputs_.get(), .events = POLLIN, .revents = 0};
    return ::poll(&inputs, 1, 0) != 0;
}

Poller::Woken Poller::sleep(std::optional<std::chrono::milliseconds> time) const {
    epoll_event event = {};
    const int limit = time ? static_cast<int>(time->count()) : -1;
    if (::epoll_wait(for_threads_.set.get(), &event, 1, limit) != 1) return Woken::by_timeout;
    return event.data.fd == inputs_.get() ? Woken::by_input : Woken::by_call;
}

void Poller::wake_thread() const {
    check_call(::eventfd_write(for_threads_.event.get(), 1) == 0);
}

void Poller::set_standby(bool is_on) const {
    const uint32_t events = is_on ? EPOLLIN | EPOLLONESHOT : 0U;
    check_call(control(for_threads_.set, EPOLL_CTL_MOD, inputs_.get(), events));
}

void Poller::wake_loop() const {
    check_call(::eventfd_write(for_loop_.event.get(), 1) == 0);
}

uint64_t Poller::take_loop_wakeups() const {
    eventfd_t count = 0;
    return ::eventfd_read(for_loop_.event.get(), &count) == 0 ? count : 0;
}

}  // namespace cinnabar
