#include "ipc/session/call_channel.hpp"

#include <algorithm>
#include <utility>

#include "base/blocking.hpp"
#include "base/memory_shortage.hpp"
#include "base/refused_resource.hpp"

namespace cinnabar::ipc {

namespace {

// A longer time would overflow the clock.
constexpr std::chrono::milliseconds kCallTimeMax = std::chrono::hours(24 * 365);
// A call states its transaction's time in whole milliseconds.
constexpr std::chrono::milliseconds kRounding{1};

OutgoingCall::Clock::time_point deadline_after(std::optional<std::chrono::milliseconds> time) {
    if (!time) return OutgoingCall::Clock::time_point::max();
    return OutgoingCall::Clock::now() + std::clamp(*time, {}, kCallTimeMax);
}

}  // namespace

// --- One call -----------------------------------------------------------------------------------

Result<std::string> OutgoingCall::wait() {
    if (auto own = channel_->tags_.check_process(); !own) return fail(std::move(own.error()));
    if (!wait_until(deadline_)) abandon();
    return std::move(result_);
}

bool OutgoingCall::wait_for(std::chrono::milliseconds time) {
    if (!channel_->tags_.check_process()) return true;
    return wait_until(std::min(deadline_, deadline_after(time))) || Clock::now() >= deadline_;
}

bool OutgoingCall::wait_until(Clock::time_point end) {
    if (done_.is_set()) return true;
    SessionThreads* const threads = channel_->session().threads();
    // Only the reader finishes a call for another thread, so no wake-up is missed meanwhile.
    threads != nullptr ? threads->read_until(done_, end) : announce_blocking();
    return sleep_until(end);
}

bool OutgoingCall::sleep_until(Clock::time_point end) {
    const Completion::Wait wait = done_.wait_until(end);
    SessionThreads* const threads = channel_->session().threads();
    if (wait == Completion::Wait::woken && threads != nullptr) threads->count_woken_callers(-1);
    return wait != Completion::Wait::timed_out;
}

void OutgoingCall::abandon() {
    const OnMemoryShortage waits(OnMemoryShortage::wait);
    if (done_.is_set() || !channel_->tags_.check_process()) return;
    Wakeups none;
    finish(none, fail(channel_->timed_out(ends_with_transaction_)));
    sleep_until(Clock::time_point::max());  // The reader may be finishing it.
}

void OutgoingCall::finish(Wakeups& sleepers, Result<std::string> result,
                          std::optional<std::string_view> reply_tag) {
    if (is_finishing_.exchange(true)) return;
    if (tag_) channel_->tags_.end_within_session(*tag_, reply_tag);
    result_ = std::move(result);
    done_.set(sleepers);
}

// --- As the caller ------------------------------------------------------------------------------

CallChannel::CallChannel(std::shared_ptr<Session> session, const Peer& peer, const CallTags& tags,
                         Dispatcher& dispatcher, uint64_t payload_bytes_max)
    : Channel(std::move(session), peer),
      tags_(tags),
      dispatcher_(dispatcher),
      payload_bytes_max_(payload_bytes_max),
      calls_(tags.manager().life().node, payload_bytes_max) {}

Result<std::shared_ptr<OutgoingCall>> CallChannel::start(std::string_view name,
                                                         std::string_view payload,
                                                         const CallTimes& times,
                                                         bool is_from_handler) {
    const OnMemoryShortage waits(OnMemoryShortage::wait);
    if (!peer().takes_calls)
        return fail(Errc::unsupported_version,
                    "node " + text_of(peer().life.node) + " takes only gRPC calls: upgrade it");
    if (payload.size() > payload_bytes_max_)
        return fail(Errc::record_too_large, "a request of " + std::to_string(payload.size()) +
                                                " bytes; the limit is " +
                                                std::to_string(payload_bytes_max_) +
                                                ": raise payload_bytes_max, or split it");
    auto call = std::make_shared<OutgoingCall>(shared_from_this());
    call->deadline_ = deadline_after(times.timeout);
    Lock lock(mutex_);
    if (auto room = await_room(*call, payload.size(), times, is_from_handler, lock); !room)
        return fail(std::move(room.error()));
    const uint64_t id = calls_.begin_call(payload.size());
    lock.unlock();

    // The call is not counted in its transaction before this, so a failure leaves no trace.
    std::string long_payload;
    ProtoWriter tag;
    const Result<void> counted = catch_refusal("send a request", [&]() -> Result<void> {
        if (payload.size() > kPartBytesMax) long_payload = payload;
        const Tid tid = current_tid();
        if (!tid) return {};
        return tags_.begin(tid, peer()).map([&](TaggedCall tagged) {
            const auto transaction_ends = deadline_after(tagged.call.time_left + kRounding);
            call->ends_with_transaction_ = transaction_ends < call->deadline_;
            call->deadline_ = std::min(call->deadline_, transaction_ends);
            encode(call->tag_.emplace(std::move(tagged)), tag);
        });
    });
    lock.lock();
    if (!counted || end_) {
        const Error error = counted ? *end_ : counted.error();
        calls_.cancel_call(id);
        has_room_.notify_all();
        lock.unlock();
        Wakeups none;
        call->finish(none, fail(error));
        return fail(error);
    }
    if (id >= in_flight_.size()) in_flight_.resize(id + 1);
    in_flight_[id] = call;
    lock.unlock();

    CallPart request{CallPart::Kind::request, id, payload, payload.size(), {}, name};
    if (call->tag_) request.tag = tag.view();
    long_payload.empty() ? send(request, Urgency::request)
                         : queue(request, std::move(long_payload), 0, current_tid());
    return call;
}

Result<void> CallChannel::await_room(const OutgoingCall& call, uint64_t bytes,
                                     const CallTimes& times, bool is_from_handler, Lock& lock) {
    const auto may_go_on = [&] { return end_ || calls_.window().has_room_for(bytes); };
    if (!may_go_on()) {
        lock.unlock();
        announce_blocking();
        node::Manager& manager = tags_.manager();
        const Tid tid = current_tid();
        const bool may_be_awaited =
            is_from_handler || (tid && (tid.birth != manager.life() ||
                                        manager.remote().has_called(tid, peer().life.node)));
        const auto deadline = std::min(
            call.deadline_, deadline_after(tid ? manager.remote().time_left(tid) : kCallTimeMax));
        lock.lock();
        if (may_be_awaited && !calls_.window().has_reserve_for(bytes))
            return fail(Errc::over_limit, "too many calls are in flight to node " +
                                              text_of(peer().life.node) + ": wait for some first");
        const auto end = std::min(deadline, deadline_after(times.for_room));
        if (!may_be_awaited && !has_room_.wait_until(lock, end, may_go_on))
            return end == deadline ? fail(timed_out(tid && deadline < call.deadline_))
                                   : fail(Errc::full, "there is no room for another call to node " +
                                                          text_of(peer().life.node) + " yet");
    }
    if (end_) return fail(*end_);
    return {};
}

Error CallChannel::timed_out(bool at_deadline) const {
    return fail(Errc::timed_out,
                "node " + text_of(peer().life.node) + " has not replied in time" +
                    (at_deadline ? ": the transaction has passed its deadline" : ""))
        .value();
}

// A transaction is doomed if the reply is withheld from its caller.
bool CallChannel::on_response(const CallPart& part, bool is_known, Wakeups& sleepers) {
    using Kind = Calls::Arrival::Kind;
    Lock lock(mutex_);
    if (part.id >= in_flight_.size() || !in_flight_[part.id]) return false;
    Calls::Arrival arrival = calls_.on_response(part);
    if (arrival.kind == Kind::malformed || arrival.kind == Kind::incomplete)
        return arrival.kind == Kind::incomplete;
    const std::shared_ptr<OutgoingCall> call = std::move(in_flight_[part.id]);
    has_room_.notify_all();
    lock.unlock();
    if (arrival.kind == Kind::refused && call->tag_ && !call->is_finishing_)
        tags_.manager().doom(call->tag_->call.tag.tid);
    call->finish(sleepers, std::move(arrival.data), is_known ? arrival.head.tag : std::nullopt);
    return true;
}

void CallChannel::wake(Wakeups& sleepers) const {
    if (sleepers.count() == 0) return;
    if (SessionThreads* const threads = session().threads())
        threads->count_woken_callers(sleepers.count());
    sleepers.wake_all();
}

void CallChannel::on_session_end(const std::string& why) {
    const Error end = fail(Errc::unavailable, "the session with node " + text_of(peer().life.node) +
                                                  " has ended: " + why)
                          .value();
    Lock lock(mutex_);
    end_ = end;
    const auto lost = std::exchange(in_flight_, {});
    has_room_.notify_all();
    lock.unlock();
    release_handlers();
    Wakeups sleepers;
    for (const auto& call : lost)
        if (call) call->finish(sleepers, fail(end));
    wake(sleepers);
}

// --- As the callee ------------------------------------------------------------------------------

Calls::Arrival CallChannel::on_request(const CallPart& part) {
    Lock lock(mutex_);
    Calls::Arrival arrival = calls_.on_request(part);
    lock.unlock();
    if (arrival.kind == Calls::Arrival::Kind::refused)
        send(short_response(part.id, arrival.data), Urgency::notice);
    return arrival;
}

bool CallChannel::holds_back(const std::function<void(bool)>& handler) {
    if (!has_many_replies_) return false;
    const Lock lock(mutex_);
    if (has_many_replies_) held_back_.push_back(handler);
    return has_many_replies_;
}

void CallChannel::release_handlers() {
    Lock lock(mutex_);
    has_many_replies_ = !end_ && calls_.has_many_replies();
    if (has_many_replies_) return;
    auto handlers = std::exchange(held_back_, {});
    lock.unlock();
    for (auto& handler : handlers) dispatcher_.post_handler(std::move(handler));
}

Result<void> CallChannel::accept_reply(const std::string& reply) {
    if (reply.size() <= kPartBytesMax) return {};
    const Lock lock(mutex_);
    if (end_) return fail(*end_);
    return calls_.accept_reply(reply.size(), OutgoingCall::Clock::now() - full_since_.load());
}

void CallChannel::respond(uint64_t id, uint64_t request_bytes, Result<std::string> result,
                          std::optional<std::string_view> tag) {
    CallPart response = short_response(id, result);
    response.tag = tag;
    if (result && result->size() > kPartBytesMax)
        return queue(response, std::move(*result), request_bytes);
    Lock lock(mutex_);
    calls_.end_request(request_bytes);
    lock.unlock();
    send(response, Urgency::notice);
}

// --- The link -----------------------------------------------------------------------------------

void CallChannel::send(const CallPart& part, Urgency urgency) const {
    ProtoWriter head;
    encode_head(part, head);
    session().send_bytes(head.view(), part.data, urgency);
}

// The task is posted under the mutex, so the session has not ended.
void CallChannel::queue(const CallPart& head, std::string data, uint64_t request_bytes, Tid tid) {
    const Lock lock(mutex_);
    if (end_) return;
    calls_.queue(head, std::move(data), request_bytes);
    if (tid) unsent_requests_.push_back({head.id, tid});
    has_unsent_requests_ = !unsent_requests_.empty();
    has_many_replies_ = calls_.has_many_replies();
    if (!std::exchange(is_sending_queued_, true))
        dispatcher_.post([self = shared_from_this()] { self->send_queued(); });
}

bool CallChannel::is_sending(std::chrono::milliseconds patience) {
    const Lock lock(mutex_);
    return !end_ && calls_.has_queued() &&
           std::chrono::floor<std::chrono::milliseconds>(OutgoingCall::Clock::now() -
                                                         full_since_.load()) < patience;
}

bool CallChannel::defers(const Tid& tid, std::function<void()> send_later) {
    const Lock lock(mutex_);
    const auto request = std::ranges::find(unsent_requests_, tid, &UnsentRequest::tid);
    if (end_ || request == unsent_requests_.end()) return false;
    request->messages.push_back(std::move(send_later));
    return true;
}

// The messages are lost with a session that has ended, as are those on its link.
void CallChannel::release_messages() {
    std::vector<std::function<void()>> messages;
    Lock lock(mutex_);
    std::erase_if(unsent_requests_, [&](const UnsentRequest& request) {
        if (end_ || calls_.has_unsent_request(request.id)) return false;
        messages.insert(messages.end(), request.messages.begin(), request.messages.end());
        return true;
    });
    has_unsent_requests_ = !unsent_requests_.empty();
    lock.unlock();
    for (const auto& send_now : messages) send_now();
}

void CallChannel::send_queued() {
    using Clock = OutgoingCall::Clock;
    const std::function<void()> later = [weak = weak_from_this()] {
        const auto self = weak.lock();
        if (!self) return;
        self->full_since_ = Clock::time_point::max();
        self->dispatcher_.post([self] { self->send_queued(); });
    };
    for (bool has_more = true; has_more;) {
        full_since_ = Clock::now();
        if (!session().has_room(later)) return;
        full_since_ = Clock::time_point::max();
        Lock lock(mutex_);
        const auto part = end_ ? std::nullopt : calls_.next_part();
        is_sending_queued_ = has_more = part.has_value();
        lock.unlock();
        if (part)
            send(*part, part->kind == CallPart::Kind::request && part->size ? Urgency::request
                                                                            : Urgency::immediate);
        if (has_unsent_requests_) release_messages();
        if (has_many_replies_) release_handlers();
    }
}

}  // namespace cinnabar::ipc
