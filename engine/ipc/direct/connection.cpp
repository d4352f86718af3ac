#include "ipc/direct/connection.hpp"

#include <poll.h>
#include <sys/epoll.h>
#include <sys/socket.h>

#include <system_error>
#include <utility>

#include "base/check.hpp"
#include "base/tid_map.hpp"

namespace cinnabar::ipc {

namespace {

constexpr std::string_view kPlainPreamble = "cinnabar1P", kTlsPreamble = "cinnabar1T";
constexpr size_t kBacklogBytesMax = size_t{128} << 20;
constexpr uint32_t kSecondsWithoutProgressMax = 5;
constexpr size_t kFarewellBytesMax = 1000;

std::string text_of_errno() {
    return std::generic_category().message(errno);
}

Result<void> check_preamble(std::string_view received, bool is_plain) {
    if ((is_plain ? kPlainPreamble : kTlsPreamble).starts_with(received)) return {};
    if (received == kPlainPreamble || received == kTlsPreamble)
        return fail(Errc::permission,
                    "one side uses certificates and the other plain text: configure both alike");
    return fail(Errc::invalid_argument,
                "the other side does not speak the direct link: its addresses begin with tcp:// "
                "or ipc://, and those of gRPC do not");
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

void Connection::attach(pool::Descriptor socket) {
    Lock lock(mutex_);
    CNB_CHECK(!socket_.valid());
    if (is_over_) return;
    if (const auto added = dispatcher_.add(socket.get(), shared_from_this()); !added)
        return stop(added.error().message);
    socket_ = std::move(socket);
    write(lock);
}

Identity Connection::other() const {
    const Lock lock(mutex_);
    return stream_.other();
}

// --- Writing ------------------------------------------------------------------------------------

void Connection::send(v1::Packet packet) {
    Lock lock(mutex_);
    if (enqueue(packet)) write(lock);
}

void Connection::send_soon(v1::Packet packet) {
    Lock lock(mutex_);
    if (!enqueue(packet)) return;
    if (!is_flush_due_) is_flush_due_ = dispatcher_.flush_later(shared_from_this());
    if (!is_flush_due_) write(lock);
}

void Connection::flush() {
    Lock lock(mutex_);
    is_flush_due_ = false;
    write(lock);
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
    if (is_writing_ || !socket_.valid()) return;
    is_writing_ = true;
    while (!is_over_ && !is_socket_full_ && backlog() != 0) {
        if (written_ == writing_.size()) {
            clear_for_reuse(writing_);
            writing_.swap(queued_);
            written_ = 0;
        }
        const std::string_view rest = std::string_view(writing_).substr(written_);
        lock.unlock();
        const ssize_t sent =
            ::send(socket_.get(), rest.data(), rest.size(), MSG_DONTWAIT | MSG_NOSIGNAL);
        const int error = errno;
        lock.lock();
        if (sent >= 0) {
            written_ += static_cast<size_t>(sent);
            stuck_seconds_ = 0;
        } else if (error != EINTR) {
            // After any other error, the reader still takes the other side's last packets.
            is_socket_full_ = true;
            if (error == EAGAIN && !is_over_) update_interest();
        }
    }
    is_writing_ = false;
    if (is_closing_ && backlog() == 0) ::shutdown(socket_.get(), SHUT_WR);
}

size_t Connection::waiting_bytes() const {
    const Lock lock(mutex_);
    return is_over_ ? 0 : backlog();
}

bool Connection::is_congested() const {
    return waiting_bytes() > kBacklogBytesMax / 2;
}

// --- Reading ------------------------------------------------------------------------------------

void Connection::on_ready(uint32_t events) {
    Lock lock(mutex_);
    if ((events & EPOLLOUT) != 0 && is_socket_full_ && !is_over_) {
        is_socket_full_ = false;
        update_interest();
        write(lock);
    }
    if (events == EPOLLOUT) return;
    must_look_again_ |= has_reader_ || (events & (EPOLLRDHUP | EPOLLHUP | EPOLLERR)) != 0;
    if (std::exchange(has_reader_, true)) return;
    read_once(lock);
    stop_reading(lock);
}

void Connection::read_until(const std::atomic<bool>& is_done,
                            std::chrono::steady_clock::time_point deadline) {
    Lock lock(mutex_);
    if (has_reader_ || is_over_ || is_done || !socket_.valid()) return;
    has_reader_ = is_reader_a_caller_ = true;
    update_interest();
    // A wait without a timeout saves the kernel a timer. The other side's empty packets end it.
    constexpr std::chrono::seconds kFarAway{2 * kSecondsWithoutProgressMax};
    while (!is_over_ && !is_done) {
        const auto left = deadline - std::chrono::steady_clock::now();
        if (left.count() <= 0) break;
        const auto milliseconds = std::chrono::ceil<std::chrono::milliseconds>(left).count();
        lock.unlock();
        pollfd readable = {.fd = socket_.get(), .events = POLLIN, .revents = 0};
        ::poll(&readable, 1, left > kFarAway ? -1 : static_cast<int>(milliseconds));
        lock.lock();
        read_once(lock);
    }
    stop_reading(lock);
}

// A read that does not fill the buffer has emptied the socket.
void Connection::read_once(Lock& lock) {
    if (is_over_) return;
    lock.unlock();
    const ssize_t received = ::recv(socket_.get(), buffer_.data(), buffer_.size(), MSG_DONTWAIT);
    const bool has_failed = received < 0 && errno != EAGAIN && errno != EINTR;
    const std::string cause = has_failed ? text_of_errno() : "";
    lock.lock();
    if (received == 0 || has_failed)
        return stop(has_failed ? "the connection has failed: " + cause
                    : preamble_.empty()
                        ? "the other side closed the connection at once: if it serves gRPC, leave "
                          "tcp:// or ipc:// out of its address"
                        : "the other side has closed the connection");
    if (received < 0) return;
    const auto bytes = static_cast<size_t>(received);
    must_look_again_ |= bytes == buffer_.size();
    const auto packets = unpack({buffer_.data(), bytes});
    if (!packets) return refuse(packets.error(), lock);
    if (stream_.is_in_use()) silent_seconds_ = 0;
    if (!is_plain_ && !is_flush_due_) write(lock);  // The handshake may have an answer.
    deliver(*packets, lock);
}

Result<std::vector<v1::Packet>> Connection::unpack(std::string_view bytes) {
    if (preamble_.size() < kPlainPreamble.size()) {
        const std::string_view more = bytes.substr(0, kPlainPreamble.size() - preamble_.size());
        bytes.remove_prefix(more.size());
        if (auto right = check_preamble(preamble_ += more, is_plain_); !right)
            return fail(std::move(right.error()));
    }
    return stream_.take(bytes, queued_);
}

void Connection::deliver(const std::vector<v1::Packet>& packets, Lock& lock) {
    const std::shared_ptr<Session> self = shared_from_this();
    is_delivering_ = true;
    for (const v1::Packet& packet : packets) {
        if (packet.has_farewell()) stop(packet.farewell().substr(0, kFarewellBytesMax));
        if (is_over_) break;
        if (!packet.has_request() && !packet.has_response() && packet.ByteSizeLong() == 0) continue;
        lock.unlock();
        hearer_.hear(self, packet);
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

void Connection::stop_reading(Lock& lock) {
    CNB_CHECK(has_reader_);
    if (is_over_) {
        if (socket_.valid()) dispatcher_.remove(socket_.get());
        lock.unlock();
        return hearer_.hear_end(shared_from_this(), why_);
    }
    has_reader_ = false;
    const bool was_a_caller = std::exchange(is_reader_a_caller_, false);
    if (std::exchange(must_look_again_, false) || was_a_caller) update_interest();
}

void Connection::update_interest() const {
    dispatcher_.set_interest(socket_.get(), !is_reader_a_caller_, is_socket_full_);
}

// --- The end ------------------------------------------------------------------------------------

void Connection::end(const std::string& why) {
    Lock lock(mutex_);
    v1::Packet packet;
    packet.set_farewell(why.substr(0, kFarewellBytesMax));
    if (enqueue(packet)) write(lock);
    stop(why);
}

void Connection::close() {
    Lock lock(mutex_);
    if (!socket_.valid()) return stop("this node is shutting down");
    is_closing_ = true;
    write(lock);
}

// The caller may hold the hearer's lock, so the reader reports the end.
void Connection::stop(const std::string& why) {
    if (std::exchange(is_over_, true)) return;
    why_ = why;
    queued_ = {};
    if (socket_.valid()) ::shutdown(socket_.get(), SHUT_RDWR);
    if (std::exchange(has_reader_, true)) return;
    dispatcher_.post([self = shared_from_this()] {
        Lock lock(self->mutex_);
        self->stop_reading(lock);
    });
}

// Seconds are counted and not read from a clock, so a pause of this process ends no session.
bool Connection::check_alive() {
    Lock lock(mutex_);
    if (!is_delivering_ && ++silent_seconds_ > kSecondsWithoutProgressMax)
        stop("nothing was received for five seconds");
    if (is_socket_full_ && ++stuck_seconds_ > kSecondsWithoutProgressMax)
        stop("the other side has read nothing for five seconds");
    if (backlog() == 0 && socket_.valid() && enqueue({})) write(lock);
    return !is_over_;
}

}  // namespace cinnabar::ipc
