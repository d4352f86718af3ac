#include "ipc/direct/connection.hpp"

#include <poll.h>
#include <sys/epoll.h>

#include <algorithm>
#include <thread>
#include <utility>

#include "base/blocking.hpp"
#include "base/check.hpp"
#include "base/tid_map.hpp"

namespace cinnabar::ipc {

namespace {

constexpr std::string_view kPlainPreamble = "cinnabar1P", kTlsPreamble = "cinnabar1T";
constexpr size_t kBacklogBytesMax = size_t{128} << 20;
constexpr uint32_t kSecondsWithoutProgressMax = 5;
constexpr size_t kFarewellBytesMax = 1000;
// It is longer than two wake-ups, so that two nodes that both sleep can get back to polling.
constexpr std::chrono::microseconds kPollTime{150};
constexpr std::chrono::microseconds kSpinTime{60};
// So much is written without waiting for further callers, which keeps the other side busy.
constexpr size_t kBatchBytes = 1024;

bool needs_answer(const v1::Packet& packet) {
    return std::ranges::any_of(packet.messages(), [](const v1::Message& message) {
        return !message.has_ended() && !message.has_acknowledged();
    });
}

Result<void> check_preamble(std::string_view received, bool is_plain) {
    if ((is_plain ? kPlainPreamble : kTlsPreamble).starts_with(received)) return {};
    if (received == kPlainPreamble || received == kTlsPreamble)
        return fail(Errc::permission,
                    "one side uses certificates and the other plain text: configure both alike");
    return fail(Errc::invalid_argument,
                "the other side does not speak the direct link: its addresses begin with tcp://, "
                "ipc:// or ucx://, and those of gRPC do not");
}

}  // namespace

// NOLINTNEXTLINE(cppcoreguidelines-pro-type-member-init): the buffer's pages stay untouched.
Connection::Connection(Dispatcher& dispatcher, Hearer& hearer, PacketStream::Options options,
                       OnRefusal on_refusal)
    : dispatcher_(dispatcher),
      hearer_(hearer),
      on_refusal_(std::move(on_refusal)),
      is_plain_(options.seals == nullptr),
      stream_(std::move(options)),
      queued_(is_plain_ ? kPlainPreamble : kTlsPreamble) {}

void Connection::attach(std::shared_ptr<Carrier> carrier) {
    Lock lock(mutex_);
    CNB_CHECK(!carrier_);
    if (!is_over_)
        if (const auto added = dispatcher_.add(carrier->descriptor(), shared_from_this()); !added)
            stop(added.error().message);
    if (is_over_) return carrier->shut_down(why_);
    carrier_ = std::move(carrier);
    watch(lock);
}

Identity Connection::other() const {
    const Lock lock(mutex_);
    return stream_.other();
}

// --- Writing ------------------------------------------------------------------------------------

void Connection::send(const v1::Packet& packet) {
    Lock lock(mutex_);
    if (!enqueue(packet)) return;
    if (packet.request().has_size()) ++awaited_replies_;
    if (paused_since_ && (awaited_replies_ > 1 || needs_answer(packet))) watch(lock);
    if (woken_callers_ == 0 || backlog() >= kBatchBytes) write(lock);
}

void Connection::send_soon(const v1::Packet& packet) {
    Lock lock(mutex_);
    if (!enqueue(packet)) return;
    // An acknowledgement leaves with the next reply, or at the end of the pause.
    if (paused_since_ && !packet.has_response() && backlog() < kBatchBytes) return;
    if (!is_flush_due_) is_flush_due_ = dispatcher_.flush_later(shared_from_this());
    if (!is_flush_due_) write(lock);
}

void Connection::flush() {
    Lock lock(mutex_);
    is_flush_due_ = false;
    write(lock);
}

void Connection::on_caller_woken() {
    const Lock lock(mutex_);
    ++woken_callers_;
}

void Connection::on_caller_resumed() {
    Lock lock(mutex_);
    CNB_CHECK(woken_callers_ > 0);
    if (--woken_callers_ == 0) write(lock);
}

bool Connection::enqueue(const v1::Packet& packet) {
    if (is_over_ || is_closing_) return false;
    if (const auto done = stream_.put(packet, queued_); !done)
        stop(done.error().message);
    else if (backlog() > kBacklogBytesMax)
        stop("the other side has stopped reading");
    return !is_over_;
}

void Connection::write(Lock& lock) {
    if (is_writing_ || is_over_ || !carrier_) return;
    is_writing_ = true;
    while (!is_full_ && backlog() != 0) {
        if (written_ == writing_.size()) {
            clear_for_reuse(writing_);
            writing_.swap(queued_);
            written_ = 0;
        }
        const std::string_view rest = std::string_view(writing_).substr(written_);
        lock.unlock();
        const size_t sent = carrier_->send(rest);
        lock.lock();
        written_ += sent;
        if (sent != 0) stuck_seconds_ = 0;
        is_full_ = sent == 0 && !carrier_->has_room();  // The reader may have just made room.
        if (is_full_ && !is_over_) update_interest();
    }
    is_writing_ = false;
    if (is_over_) hang_up();
}

void Connection::resume_writing(Lock& lock) {
    if (!is_full_ || is_over_) return;
    is_full_ = false;
    update_interest();
    write(lock);
}

size_t Connection::waiting_bytes() const {
    const Lock lock(mutex_);
    return is_over_ ? 0 : backlog();
}

bool Connection::is_congested() const {
    return waiting_bytes() > kBacklogBytesMax / 2;
}

// --- Readers ------------------------------------------------------------------------------------

void Connection::on_ready(uint32_t events) {
    Lock lock(mutex_);
    if ((events & EPOLLOUT) != 0) resume_writing(lock);
    if (events == EPOLLOUT) return;
    must_look_again_ |= has_reader_ || (events & (EPOLLRDHUP | EPOLLHUP | EPOLLERR)) != 0;
    if (!start_reading()) return;
    read_once(lock);
    stop_reading(false, lock);
}

// Where the other side makes no calls, this thread would only take the reading away from callers.
bool Connection::poll() {
    Lock lock(mutex_);
    if (!has_served_ || !start_reading()) return false;
    const bool has_read = poll_briefly(nullptr, lock);
    stop_reading(has_read, lock);
    return has_read;
}

// A caller may never return, so it pauses only if no other thread depends on the connection.
void Connection::read_until(const std::atomic<bool>& is_done, Clock::time_point deadline) {
    announce_blocking();
    Lock lock(mutex_);
    if (is_done || !start_reading()) return;
    const bool was_quick = poll_briefly(&is_done, lock);
    while (!is_over_ && !is_done && Clock::now() < deadline)
        sleep_and_read(deadline - Clock::now(), lock);
    stop_reading(was_quick && !has_served_ && awaited_replies_ == 0, lock);
}

bool Connection::start_reading() {
    if (has_reader_ || !carrier_) return false;
    has_reader_ = true;
    if (paused_since_) pauses_.record(Clock::now() - *paused_since_ < kPollTime);
    paused_since_.reset();
    return true;
}

// Returns true if the flag was set in time, or without a flag, if bytes arrived in time. Yielding
// lets the other side run if it shares this core. But where the kernel guards against Spectre, any
// system call slows the code after it, so the thread first spins for as long as that succeeds.
bool Connection::poll_briefly(const std::atomic<bool>* is_done, Lock& lock) {
    if (!polls_.should_try()) return false;
    unwatch();
    const bool spins = spins_.should_try();
    const Clock::time_point began = Clock::now();
    while (!is_over_) {
        const Clock::duration waited = Clock::now() - began;
        const bool is_late = waited >= kPollTime, has_read = read_once(lock);
        if (is_late || (is_done != nullptr ? is_done->load() : has_read)) {
            if (spins) spins_.record(waited < kSpinTime);
            polls_.record(!is_late);
            return !is_late;
        }
        if (spins && waited < kSpinTime) continue;
        lock.unlock();
        std::this_thread::yield();
        lock.lock();
    }
    return false;
}

// A wait without a timeout saves the kernel a timer. The other side's empty packets end it.
void Connection::sleep_and_read(Clock::duration time, Lock& lock) {
    constexpr std::chrono::seconds kFarAway{2 * kSecondsWithoutProgressMax};
    const auto milliseconds = std::chrono::ceil<std::chrono::milliseconds>(time).count();
    unwatch();
    lock.unlock();
    carrier_->prepare_to_wait();
    pollfd readable = {.fd = carrier_->descriptor(), .events = POLLIN, .revents = 0};
    ::poll(&readable, 1, time > kFarAway ? -1 : std::max(static_cast<int>(milliseconds), 0));
    lock.lock();
    read_once(lock);
}

void Connection::stop_reading(bool may_pause, Lock& lock) {
    CNB_CHECK(has_reader_ && !paused_since_);
    if (is_over_) {
        if (carrier_) dispatcher_.remove(carrier_->descriptor());
        lock.unlock();
        return hearer_.hear_end(shared_from_this(), why_);
    }
    has_reader_ = false;
    if (!may_pause || !pauses_.should_try()) return watch(lock);
    paused_since_ = Clock::now();
    if (!std::exchange(is_check_due_, true)) dispatcher_.check_later(shared_from_this());
}

void Connection::end_pause() {
    Lock lock(mutex_);
    if (paused_since_) watch(lock);
}

void Connection::check_pause() {
    Lock lock(mutex_);
    is_check_due_ = paused_since_ && Clock::now() - *paused_since_ < kPollTime;
    if (is_check_due_) return dispatcher_.check_later(shared_from_this());
    if (!paused_since_) return;
    pauses_.record(false);
    watch(lock);
}

void Connection::watch(Lock& lock) {
    CNB_CHECK(!has_reader_);
    paused_since_.reset();
    carrier_->prepare_to_wait();
    const bool is_stale = std::exchange(must_look_again_, false);
    if (!std::exchange(wakes_dispatcher_, true) || is_stale) update_interest();
    if (!is_flush_due_ && woken_callers_ == 0) write(lock);
}

void Connection::unwatch() {
    if (std::exchange(wakes_dispatcher_, false)) update_interest();
}

void Connection::update_interest() const {
    dispatcher_.set_interest(carrier_->descriptor(), wakes_dispatcher_, is_full_);
}

// --- Reading ------------------------------------------------------------------------------------

// Returns true if bytes have arrived.
bool Connection::read_once(Lock& lock) {
    if (is_over_) return false;
    lock.unlock();
    const Result<size_t> received = carrier_->receive(buffer_);
    lock.lock();
    if (!received) stop(received.error().message);
    if (is_full_ && carrier_->has_room()) resume_writing(lock);
    if (received.value_or(0) == 0) return false;
    must_look_again_ |= *received == buffer_.size();
    const auto packets = unpack({buffer_.data(), *received});
    if (!packets) {
        refuse(packets.error(), lock);
        return false;
    }
    if (stream_.is_in_use()) silent_seconds_ = 0;
    if (!is_plain_ && !stream_.has_begun()) write(lock);  // The handshake may have an answer.
    deliver(*packets, lock);
    return true;
}

Result<PacketStream::Packets> Connection::unpack(std::string_view bytes) {
    if (preamble_.size() < kPlainPreamble.size()) {
        const std::string_view more = bytes.substr(0, kPlainPreamble.size() - preamble_.size());
        bytes.remove_prefix(more.size());
        if (auto right = check_preamble(preamble_ += more, is_plain_); !right)
            return fail(std::move(right.error()));
    }
    return stream_.take(bytes, queued_);
}

void Connection::deliver(const PacketStream::Packets& packets, Lock& lock) {
    const std::shared_ptr<Session> self = shared_from_this();
    is_delivering_ = true;
    for (const v1::Packet* packet : packets) {
        if (packet->has_farewell()) stop(packet->farewell().substr(0, kFarewellBytesMax));
        if (is_over_) break;
        if (packet == &v1::Packet::default_instance()) continue;
        has_served_ |= packet->has_request();
        if (packet->response().has_size()) --awaited_replies_;
        lock.unlock();
        hearer_.hear(self, *packet);
        lock.lock();
    }
    is_delivering_ = false;
}

void Connection::refuse(const Error& error, Lock& lock) {
    write(lock);  // TLS may have an alert for the other side.
    stop(error.message);
    if (!on_refusal_) return;
    lock.unlock();
    on_refusal_(error);
    lock.lock();
}

// --- The end ------------------------------------------------------------------------------------

void Connection::end(const std::string& why) {
    Lock lock(mutex_);
    say_farewell(why, lock);
    stop(why);
}

// The other side ends the connection when it has read all.
void Connection::close() {
    Lock lock(mutex_);
    if (!carrier_) return stop("this node is shutting down");
    say_farewell("the other side has closed the connection", lock);
}

void Connection::say_farewell(const std::string& why, Lock& lock) {
    v1::Packet packet;
    packet.set_farewell(why.substr(0, kFarewellBytesMax));
    const bool is_queued = enqueue(packet);
    is_closing_ = true;
    if (is_queued) write(lock);
}

// The caller may hold the hearer's lock, so the reader reports the end.
void Connection::stop(const std::string& why) {
    if (std::exchange(is_over_, true)) return;
    why_ = why;
    paused_since_.reset();
    if (!is_writing_) hang_up();  // Otherwise the writer first sends the reason.
    if (std::exchange(has_reader_, true)) return;
    dispatcher_.post([self = shared_from_this()] {
        Lock lock(self->mutex_);
        self->stop_reading(false, lock);
    });
}

void Connection::hang_up() {
    queued_ = {};
    if (carrier_) carrier_->shut_down(why_);
}

// Seconds are counted and not read from a clock, so a pause of this process ends no session.
bool Connection::check_alive() {
    Lock lock(mutex_);
    if (!is_delivering_ && ++silent_seconds_ > kSecondsWithoutProgressMax)
        stop("nothing was received for five seconds");
    if (is_full_ && ++stuck_seconds_ > kSecondsWithoutProgressMax)
        stop("the other side has read nothing for five seconds");
    if (backlog() == 0 && carrier_ && enqueue({})) write(lock);
    return !is_over_;
}

}  // namespace cinnabar::ipc
