#include "ipc/session/call_client.hpp"

#include <algorithm>
#include <utility>

#include "base/blocking.hpp"
#include "ipc/session/call_parts.hpp"
#include "ipc/session/message_arena.hpp"

namespace cinnabar::ipc {

namespace {

// A longer time would overflow the clock.
constexpr std::chrono::milliseconds kCallTimeMax = std::chrono::hours(24 * 365);
// A call states its transaction's time in whole milliseconds.
constexpr std::chrono::milliseconds kRounding{1};

OutgoingCall::Clock::time_point deadline_after(std::chrono::milliseconds time) {
    return OutgoingCall::Clock::now() + std::clamp(time, {}, kCallTimeMax);
}

}  // namespace

// --- One call -----------------------------------------------------------------------------------

Result<std::string> OutgoingCall::wait() {
    if (auto own = client_->tags_.check_process(); !own) return fail(std::move(own.error()));
    if (!wait_until(deadline_)) abandon();
    return std::move(result_);
}

bool OutgoingCall::wait_for(std::chrono::milliseconds time) {
    if (!client_->tags_.check_process()) return true;
    return wait_until(std::min(deadline_, deadline_after(time))) || Clock::now() >= deadline_;
}

bool OutgoingCall::wait_until(Clock::time_point end) {
    SessionThreads* const threads = client_->session_->threads();
    // Only the reader finishes a call for another thread, so no wake-up is missed meanwhile.
    if (!is_done_) threads != nullptr ? threads->read_until(is_done_, end) : announce_blocking();
    if (is_done_) return true;
    std::unique_lock lock(mutex_);
    if (is_done_) return true;
    is_sleeping_ = true;
    const bool was_woken = done_.wait_until(lock, end, [this] { return is_done_.load(); });
    is_sleeping_ = false;
    lock.unlock();
    if (was_woken && threads != nullptr) threads->on_caller_resumed();
    return was_woken;
}

void OutgoingCall::abandon() {
    if (!client_->tags_.check_process()) return;
    finish(fail(client_->timed_out(ends_with_transaction_)));
    std::unique_lock lock(mutex_);
    done_.wait(lock, [this] { return is_done_.load(); });
}

void OutgoingCall::finish(Result<std::string> result, std::optional<std::string_view> reply_tag) {
    if (is_finishing_.exchange(true)) return;
    if (tag_) client_->tags_.end(*tag_, reply_tag);
    {
        const std::lock_guard lock(mutex_);
        SessionThreads* const threads = client_->session_->threads();
        if (is_sleeping_ && threads != nullptr) threads->on_caller_woken();
        result_ = std::move(result);
        is_done_ = true;
    }
    done_.notify_one();
}

// --- Sending ------------------------------------------------------------------------------------

Result<std::shared_ptr<OutgoingCall>> CallClient::start(std::string_view name,
                                                        std::string_view payload,
                                                        const CallTimes& times,
                                                        bool is_from_handler) {
    if (!peer_.takes_calls)
        return fail(Errc::unsupported_version,
                    "node " + text_of(peer_.life.node) + " takes only gRPC calls: upgrade it");
    if (payload.size() > payload_bytes_max_)
        return fail(Errc::record_too_large, "a request of " + std::to_string(payload.size()) +
                                                " bytes; the limit is " +
                                                std::to_string(payload_bytes_max_) +
                                                ": raise payload_bytes_max, or split it");
    const Tid tid = current_tid();
    auto call = std::make_shared<OutgoingCall>(shared_from_this());
    call->request_bytes_ = payload.size();
    call->deadline_ = deadline_after(times.timeout.value_or(kCallTimeMax));
    if (auto room = await_room(*call, tid, times, is_from_handler); !room)
        return fail(std::move(room.error()));
    MessageArena arena;
    auto& packet = arena.make<v1::Packet>();
    v1::CallPart& request = *packet.mutable_request();
    request.set_name(name.data(), name.size());
    if (tid) {
        auto tag = tags_.begin(tid, peer_);
        if (!tag) {
            free_room(payload.size());
            return fail(std::move(tag.error()));
        }
        const auto transaction_ends = deadline_after(tag->call.time_left + kRounding);
        call->ends_with_transaction_ = transaction_ends < call->deadline_;
        call->deadline_ = std::min(call->deadline_, transaction_ends);
        request.set_tag(encode(call->tag_.emplace(*tag)));
    }
    {
        std::unique_lock lock(mutex_);
        if (end_) {
            lock.unlock();
            call->finish(fail(*end_));
            return fail(*end_);
        }
        request.set_id(++last_id_);
        in_flight_[last_id_] = call;
    }
    send_in_parts(*session_, packet, payload);
    return call;
}

// The call is not counted in its transaction yet, so giving up here leaves no trace.
Result<void> CallClient::await_room(const OutgoingCall& call, const Tid& tid,
                                    const CallTimes& times, bool is_from_handler) {
    const auto may_go_on = [&] { return end_ || window_.has_room_for(call.request_bytes_); };
    std::unique_lock lock(mutex_);
    if (!may_go_on()) {
        lock.unlock();
        announce_blocking();
        node::Manager& manager = tags_.manager();
        const bool may_be_awaited =
            is_from_handler ||
            (tid && (tid.birth != manager.life() || manager.has_called(tid, peer_.life.node)));
        const auto deadline =
            std::min(call.deadline_, deadline_after(tid ? manager.time_left(tid) : kCallTimeMax));
        lock.lock();
        if (may_be_awaited && !window_.has_reserve_for(call.request_bytes_))
            return fail(Errc::over_limit, "too many calls are in flight to node " +
                                              text_of(peer_.life.node) + ": wait for some first");
        const auto end = std::min(deadline, deadline_after(times.for_room.value_or(kCallTimeMax)));
        if (!may_be_awaited && !has_room_.wait_until(lock, end, may_go_on))
            return end == deadline ? fail(timed_out(deadline < call.deadline_))
                                   : fail(Errc::full, "there is no room for another call to node " +
                                                          text_of(peer_.life.node) + " yet");
    }
    if (end_) return fail(*end_);
    window_.add(call.request_bytes_);
    return {};
}

void CallClient::free_room(uint64_t request_bytes) {
    const std::lock_guard lock(mutex_);
    window_.remove(request_bytes);
    has_room_.notify_all();
}

Error CallClient::timed_out(bool at_deadline) const {
    return fail(Errc::timed_out,
                "node " + text_of(peer_.life.node) + " has not replied in time" +
                    (at_deadline ? ": the transaction has passed its deadline" : ""))
        .value();
}

// --- Receiving ----------------------------------------------------------------------------------

// An abandoned call stays in flight until its response is whole, because the callee counts it.
bool CallClient::on_response(const v1::CallPart& part) {
    std::unique_lock lock(mutex_);
    const auto found = in_flight_.find(part.id());
    if (found == in_flight_.end()) return false;
    const std::shared_ptr<OutgoingCall> call = found->second;
    lock.unlock();

    if (part.has_size() == call->response_.has_value()) return false;
    if (part.has_size()) call->missing_bytes_ = part.size();
    if (part.data().size() > call->missing_bytes_) return false;
    call->missing_bytes_ -= part.data().size();
    v1::CallPart& response = part.has_size() ? call->response_.emplace(part) : *call->response_;
    const bool is_too_long =
        response.size() > (response.error() == 0 ? payload_bytes_max_ : kPartBytesMax);
    if (!part.has_size() && !is_too_long) *response.mutable_data() += part.data();
    if (call->missing_bytes_ != 0) return true;

    lock.lock();
    in_flight_.erase(part.id());
    lock.unlock();
    free_room(call->request_bytes_);
    if (is_too_long && call->tag_ && !call->is_finishing_)
        tags_.manager().doom(call->tag_->call.tag.tid);
    call->finish(
        is_too_long ? fail(Errc::record_too_large, "a reply of " + std::to_string(response.size()) +
                                                       " bytes; the caller's limit is " +
                                                       std::to_string(payload_bytes_max_) +
                                                       ": raise payload_bytes_max")
                    : result_of_response(response.error(), std::move(*response.mutable_data())),
        response.has_tag() ? std::optional<std::string_view>(response.tag()) : std::nullopt);
    return true;
}

void CallClient::on_session_end(const std::string& why) {
    std::unique_lock lock(mutex_);
    end_ = fail(Errc::unavailable,
                "the session with node " + text_of(peer_.life.node) + " has ended: " + why)
               .value();
    const auto lost = std::exchange(in_flight_, {});
    has_room_.notify_all();
    lock.unlock();
    for (const auto& [id, call] : lost) call->finish(fail(*end_));
}

}  // namespace cinnabar::ipc
