#include "ipc/direct/dispatcher.hpp"

#include <sys/epoll.h>
#include <sys/eventfd.h>
#include <sys/timerfd.h>

#include <utility>

#include "base/blocking.hpp"
#include "base/check.hpp"
#include "base/refused_resource.hpp"
#include "os/thread.hpp"

namespace cinnabar::ipc {

namespace {

// This is above the number of handlers that may run at once, so outcomes always find a thread.
constexpr size_t kDispatcherThreadsMax = 1024;

thread_local Dispatcher* own_dispatcher = nullptr;
thread_local bool will_run_tasks = false;  // The thread is in on_ready() or poll().
thread_local Dispatcher::Source* polled_source = nullptr;

uint64_t last_errno() {
    return static_cast<uint64_t>(errno);
}

bool control_epoll(int epoll, int operation, int descriptor, uint32_t events) {
    epoll_event event = {.events = events | EPOLLET, .data = {.fd = descriptor}};
    return ::epoll_ctl(epoll, operation, descriptor, &event) == 0;
}

}  // namespace

Result<void> Dispatcher::start() {
    epoll_ = os::Descriptor(::epoll_create1(EPOLL_CLOEXEC));
    wake_ = os::Descriptor(::eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK));
    timer_ = os::Descriptor(::timerfd_create(CLOCK_MONOTONIC, TFD_CLOEXEC | TFD_NONBLOCK));
    if (!epoll_.valid() || !wake_.valid() || !timer_.valid() ||
        !control_epoll(epoll_.get(), EPOLL_CTL_ADD, wake_.get(), EPOLLIN) ||
        !control_epoll(epoll_.get(), EPOLL_CTL_ADD, timer_.get(), EPOLLIN))
        return fail(os::system_error(errno, "start the direct link"));
    return catch_refusal("start the direct link", [this] {
        const Lock lock(mutex_);
        const os::NoSignals inherited;
        for (; idle_ < 3; ++idle_) threads_.emplace_back([this] { work(); });
        return Result<void>();
    });
}

Dispatcher::~Dispatcher() {
    Lock lock(mutex_);
    all_idle_.wait(lock, [this] { return idle_ == threads_.size() && tasks_.empty(); });
    is_closing_ = true;
    lock.unlock();
    if (!threads_.empty()) wake_one();
    for (std::thread& thread : threads_) thread.join();
}

// --- Sources ------------------------------------------------------------------------------------

Result<void> Dispatcher::add(int descriptor, std::shared_ptr<Source> source) {
    const Lock lock(mutex_);
    if (!control_epoll(epoll_.get(), EPOLL_CTL_ADD, descriptor, EPOLLIN | EPOLLRDHUP))
        return fail(os::system_error(errno, "watch a connection"));
    sources_[descriptor] = std::move(source);
    return {};
}

void Dispatcher::set_interest(int descriptor, bool reads, bool writes) const {
    const uint32_t events = (reads ? EPOLLIN | EPOLLRDHUP : 0U) | (writes ? EPOLLOUT : 0U);
    CNB_CHECK(control_epoll(epoll_.get(), EPOLL_CTL_MOD, descriptor, events),
              {"errno", last_errno()});
}

void Dispatcher::remove(int descriptor) {
    const Lock lock(mutex_);
    CNB_CHECK(control_epoll(epoll_.get(), EPOLL_CTL_DEL, descriptor, 0), {"errno", last_errno()});
    sources_.erase(descriptor);
}

// --- Tasks --------------------------------------------------------------------------------------

void Dispatcher::post(std::function<void()> task) {
    add_task({[run = std::move(task)](bool /*has_thread*/) { run(); }});
}

void Dispatcher::post_handler(std::function<void(bool)> handler) {
    add_task({std::move(handler), true});
}

void Dispatcher::add_task(Task task) {
    const Lock lock(mutex_);
    CNB_CHECK(!is_closing_);
    tasks_.push_back(std::move(task));
    if (own_dispatcher != this || !will_run_tasks) wake_one();
}

bool Dispatcher::flush_later(std::shared_ptr<Source> source) {
    if (own_dispatcher != this) return false;
    const Lock lock(mutex_);
    unflushed_.push_back(std::move(source));
    set_timer();
    return true;
}

void Dispatcher::check_later(std::shared_ptr<Source> source) {
    const Lock lock(mutex_);
    unchecked_.push_back(std::move(source));
    set_timer();
}

void Dispatcher::work() {
    own_dispatcher = this;
    before_blocking = [] { own_dispatcher->pass_work_on(); };
    for (;;) {
        epoll_event event = {};
        if (::epoll_wait(epoll_.get(), &event, 1, -1) != 1) continue;
        Lock lock(mutex_);
        if (is_closing_) return wake_one();
        --idle_;
        keep_idle(1);
        handle(event.data.fd, event.events, lock);
        run_tasks(lock);
        if (++idle_ == threads_.size()) all_idle_.notify_all();
    }
}

// Each write to the eventfd and each expiry of the timer is an edge, so neither has to be read.
void Dispatcher::handle(int descriptor, uint32_t events, Lock& lock) {
    if (descriptor == timer_.get()) return on_timer(lock);
    const auto found = sources_.find(descriptor);
    if (found == sources_.end()) return;
    std::shared_ptr<Source> source = found->second;
    lock.unlock();
    will_run_tasks = true;
    source->on_ready(events);
    will_run_tasks = false;
    lock.lock();
    if (!tasks_.empty()) keep_polling(*source, lock);
    lock.unlock();
    source.reset();
    lock.lock();
}

void Dispatcher::on_timer(Lock& lock) {
    is_timer_set_ = false;
    std::vector<std::shared_ptr<Source>> sources = std::exchange(unchecked_, {});
    lock.unlock();
    for (std::shared_ptr<Source>& source : sources) std::exchange(source, nullptr)->check_pause();
    lock.lock();
}

void Dispatcher::keep_polling(Source& source, Lock& lock) {
    polled_source = &source;
    run_tasks(lock);
    for (bool has_read = true; has_read && pollers_left_ > 0;) {
        --pollers_left_;
        lock.unlock();
        will_run_tasks = true;
        has_read = source.poll();
        will_run_tasks = false;
        lock.lock();
        ++pollers_left_;
        run_tasks(lock);
    }
    polled_source = nullptr;
    lock.unlock();
    source.end_pause();
    lock.lock();
}

void Dispatcher::run_tasks(Lock& lock) {
    while (!tasks_.empty() && keep_idle(1)) {
        const bool has_thread = !tasks_.front().is_handler || keep_idle(2);
        std::function<void(bool)> task = std::move(tasks_.front().run);
        tasks_.pop_front();
        if (!tasks_.empty())
            Clock::now() - tasks_.front().posted >= kPatience ? wake_one() : set_timer();
        lock.unlock();
        std::exchange(task, nullptr)(has_thread);
        lock.lock();
    }
    if (!tasks_.empty()) set_timer();  // There is no thread to be had now.
    flush_all(lock);
}

void Dispatcher::pass_work_on() {
    if (polled_source != nullptr) polled_source->end_pause();
    Lock lock(mutex_);
    if (!tasks_.empty()) wake_one();
    flush_all(lock);
}

void Dispatcher::flush_all(Lock& lock) {
    while (!unflushed_.empty()) {
        std::shared_ptr<Source> source = std::move(unflushed_.back());
        unflushed_.pop_back();
        lock.unlock();
        std::exchange(source, nullptr)->flush();
        lock.lock();
    }
}

bool Dispatcher::keep_idle(size_t threads) {
    if (idle_ < threads && threads_.size() < kDispatcherThreadsMax)
        (void)catch_refusal("start a thread", [this] {
            const os::NoSignals inherited;
            threads_.emplace_back([this] { work(); });
            ++idle_;
            return Result<void>();
        });
    return idle_ >= threads;
}

// The timer is never cancelled, so it costs a busy node one system call in each period.
void Dispatcher::set_timer() {
    if (std::exchange(is_timer_set_, true)) return;
    const itimerspec once = {{}, {0, std::chrono::nanoseconds(kPatience).count()}};
    CNB_CHECK(::timerfd_settime(timer_.get(), 0, &once, nullptr) == 0, {"errno", last_errno()});
}

void Dispatcher::wake_one() const {
    CNB_CHECK(::eventfd_write(wake_.get(), 1) == 0, {"errno", last_errno()});
}

}  // namespace cinnabar::ipc
