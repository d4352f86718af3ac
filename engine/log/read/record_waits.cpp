#include "log/read/record_waits.hpp"

#include <cstdio>
#include <vector>

#include "base/memory_shortage.hpp"
#include "base/refused_resource.hpp"
#include "wait/rounds.hpp"

namespace cinnabar::log {

namespace {

constexpr std::chrono::milliseconds kPollInterval{1};
constexpr std::chrono::milliseconds kFileCheckInterval{250};
constexpr std::chrono::hours kTimeoutMax{24 * 365 * 100};  // A longer one never ends.

tl::unexpected<Error> log_is_closed() {
    return fail(Errc::failed, "the log was closed");
}

}  // namespace

class RecordWaits::RecordWait final : public detail::Wait<bool> {
  public:
    RecordWait(RecordWaits& owner, ReaderCore& of) : reader(of), owner_(owner) {}

    Source source() const { return {&reader.stream(), reader.frontier()}; }

    ReaderCore& reader;  // It may be gone once the wait is claimed.
    ByPosition::iterator place;

  private:
    void interrupt(Why why) override {
        const std::lock_guard lock(owner_.mutex_);
        if (is_claimed()) return;
        owner_.watches_.at(source()).waits.erase(place);
        try_finish(why == Why::timed_out ? Result<bool>(false)
                   : why == Why::closed  ? log_is_closed()
                                         : fail(error_for(why)));
    }

    RecordWaits& owner_;
};

Result<PendingWait> RecordWaits::start(ReaderCore& reader, std::chrono::nanoseconds timeout,
                                       Done done) {
    if (auto ok = detail::check_completion(done); !ok) return fail(std::move(ok.error()));
    const auto wait = std::make_shared<RecordWait>(*this, reader);
    const OnMemoryShortage awaits_memory(OnMemoryShortage::wait);
    std::unique_lock lock(mutex_);
    if (is_closed_) return log_is_closed();
    if (auto ok = start_threads().and_then([this] { return waits_->enter(); }); !ok)
        return fail(std::move(ok.error()));
    reader.set_pending_wait(PendingWait(wait));
    finish_or_watch(*wait);
    lock.unlock();
    const auto deadline = timeout > kTimeoutMax ? Executor::Clock::time_point::max()
                                                : waits_->now() + std::max(timeout, {});
    return wait->subscribe(*waits_, std::move(done), deadline);
}

Result<void> RecordWaits::start_threads() {
    if (waits_) return {};
    return catch_refusal("wait for a record", [&]() -> Result<void> {
        rounds_ = std::make_shared<Rounds>();
        waits_.emplace(*rounds_, [](const std::string& what) {
            (void)std::fprintf(stderr, "cinnabar: %s\n", what.c_str());
        });
        return {};
    });
}

void RecordWaits::finish_or_watch(RecordWait& wait) {
    if (Result<bool> found = wait.reader.wait({}); !found || *found)
        return wait.try_finish(std::move(found));
    const auto [watch, is_new] = watches_.try_emplace(wait.source());
    wait.place = watch->second.waits.emplace(wait.reader.position(), &wait);
    if (is_new) look_after(watch->first, wait.reader.position());
}

void RecordWaits::look_after(const Source& source, uint64_t lsn) {
    const auto task = [this, source] { look(source); };
    const auto on_move = [weak = weak_from_this(), task](const Result<Lsn>&) {
        const OnMemoryShortage awaits_memory(OnMemoryShortage::wait);
        if (const auto self = weak.lock()) self->waits_->run_soon(task);
    };
    if (!source.first->on_frontier_above(lsn, source.second, on_move))
        waits_->run_at(waits_->now() + kPollInterval, task);
}

void RecordWaits::look(const Source& source) {
    const std::lock_guard lock(mutex_);
    Watch& watch = watches_.at(source);
    if (watch.waits.empty()) return void(watches_.erase(source));

    ReadableStream& stream = *source.first;
    const uint64_t frontier =
        source.second == Frontier::durable ? stream.durable() : stream.published();
    bool has_error = !stream.usable();
    if (const auto now = waits_->now(); !has_error && now >= watch.next_file_check) {
        watch.next_file_check = now + kFileCheckInterval;
        has_error = !stream.check_not_replaced(true);
    }
    std::vector<RecordWait*> due;
    const auto end = has_error ? watch.waits.end() : watch.waits.lower_bound(frontier);
    for (auto entry = watch.waits.begin(); entry != end; entry = watch.waits.erase(entry))
        due.push_back(entry->second);
    for (RecordWait* const wait : due) finish_or_watch(*wait);

    if (watch.waits.empty()) return void(watches_.erase(source));
    look_after(source, frontier);
}

void RecordWaits::close() {
    std::unique_lock lock(mutex_);
    is_closed_ = true;
    if (!waits_) return;
    lock.unlock();
    waits_->close();
    rounds_->close();
}

}  // namespace cinnabar::log
