#include "ipc/core/calls.hpp"

#include <algorithm>
#include <utility>

#include "base/refused_resource.hpp"
#include "ipc/core/mutant.hpp"

namespace cinnabar::ipc {

namespace {

using ArrivalKind = Calls::Arrival::Kind;

Calls::Arrival without_data(CallPart head, Result<std::string> data) {
    head.data = {};
    return {data ? ArrivalKind::whole : ArrivalKind::refused, head, std::move(data)};
}

}  // namespace

Calls::Payload::Payload(const CallPart& first, std::string bytes)
    : fields{.kind = first.kind, .id = first.id, .size = first.size, .error = first.error},
      tag(first.tag),
      name(first.name),
      data(std::move(bytes)) {}

CallPart Calls::Payload::head() const {
    CallPart part = fields;
    part.tag = tag;
    part.name = name;
    return part;
}

// --- Arrivals -----------------------------------------------------------------------------------

// `refusal` is for a first part. Without memory for a payload, only that call fails.
Calls::Arrival Calls::gather(const CallPart& part, Payloads& partial,
                             std::optional<Error> refusal) {
    auto entry = partial.find(part.id);
    if (part.size.has_value() == (entry != partial.end())) return {};
    if (part.size == part.data.size())
        return without_data(part, refusal ? fail(*refusal) : Result<std::string>(part.data));
    if (part.size) {
        entry = partial.try_emplace(part.id, part, std::string()).first;
        const Result<void> has_memory =
            refusal ? fail(*refusal) : catch_refusal("receive a payload", [&] {
                entry->second.data.reserve(*part.size);
                return Result<void>();
            });
        if (!has_memory) entry->second.refusal = has_memory.error();
    }
    Payload& payload = entry->second;
    const uint64_t missing = payload.fields.size.value_or(0) - payload.done;
    if (part.data.size() > missing) return {};
    payload.done += part.data.size();
    if (!payload.refusal) payload.data += part.data;
    if (part.data.size() < missing) return {ArrivalKind::incomplete};
    last_arrival_ = partial.extract(entry);
    return without_data(payload.head(), payload.refusal
                                            ? fail(*payload.refusal)
                                            : Result<std::string>(std::move(payload.data)));
}

Result<void> Calls::check_request(uint64_t size) const {
    if (size > payload_bytes_max_)
        return fail(Errc::record_too_large, "a request of " + std::to_string(size) +
                                                " bytes; the limit of node " + text_of(self_) +
                                                " is " + std::to_string(payload_bytes_max_) +
                                                ": raise its payload_bytes_max");
    if (incoming_window_.has_reserve_for(size)) return {};
    return fail(Errc::over_limit, "the caller has too many calls in flight");
}

// A request is refused at its first part. The rest of it may never come, and is ignored.
Calls::Arrival Calls::on_request(const CallPart& part) {
    const bool is_known = partial_requests_.contains(part.id);
    if (!part.size)
        return is_known ? gather(part, partial_requests_, {}) : Arrival{ArrivalKind::incomplete};
    if (is_known || part.name.size() > kMethodNameBytesMax) return {};
    if (auto fits = check_request(*part.size); !fits)
        return without_data(part, fail(std::move(fits.error())));
    Arrival arrival = gather(part, partial_requests_, {});
    if (const auto begun = partial_requests_.find(part.id); begun != partial_requests_.end())
        if (std::optional<Error> refusal = std::move(begun->second.refusal)) {
            partial_requests_.erase(begun);
            return without_data(part, fail(std::move(*refusal)));
        }
    incoming_window_.add(*part.size);
    return arrival;
}

// An abandoned call stays in flight until its response is whole, because the callee counts it.
Calls::Arrival Calls::on_response(const CallPart& part) {
    if (part.id >= request_bytes_.size() || !request_bytes_[part.id]) return {};
    std::optional<Error> refusal;
    if (part.size > (part.error == 0 ? payload_bytes_max_ : kPartBytesMax))
        refusal =
            fail(Errc::record_too_large,
                 "a reply of " + std::to_string(*part.size) + " bytes; the caller's limit is " +
                     std::to_string(payload_bytes_max_) + ": raise payload_bytes_max")
                .value();
    Arrival arrival = gather(part, partial_responses_, std::move(refusal));
    if (arrival.kind != ArrivalKind::whole && arrival.kind != ArrivalKind::refused) return arrival;
    // The callee has refused a request that is still being sent. Its id must not come again.
    queued_.remove_if([&](const Payload& one) { return one.is_request(part.id); });
    for (Payload& payload : sending_)
        if (payload.is_request(part.id)) payload.done = payload.data.size();
    cancel_call(part.id);
    if (arrival.data)
        arrival.data = result_of_response(arrival.head.error, std::move(*arrival.data));
    return arrival;
}

// --- Calls of this node -------------------------------------------------------------------------

uint64_t Calls::begin_call(uint64_t request_bytes) {
    CNB_CHECK(outgoing_window_.has_reserve_for(request_bytes), {"bytes", request_bytes});
    if (free_ids_.empty()) {
        free_ids_.reserve(request_bytes_.size() + 1);  // The end of a call then needs no memory.
        request_bytes_.emplace_back();
        free_ids_.push_back(request_bytes_.size() - 1);
    }
    const uint64_t id = free_ids_.back();
    free_ids_.pop_back();
    request_bytes_[id] = request_bytes;
    outgoing_window_.add(request_bytes);
    return id;
}

void Calls::cancel_call(uint64_t id) {
    const std::optional<uint64_t> bytes = std::exchange(request_bytes_.at(id), {});
    CNB_CHECK(bytes.has_value(), {"call", id});
    outgoing_window_.remove(bytes.value_or(0));
    free_ids_.push_back(id);
}

// --- Payloads of several parts ------------------------------------------------------------------

void Calls::queue(const CallPart& head, std::string data, uint64_t request_bytes) {
    CNB_CHECK(data.size() > kPartBytesMax, {"bytes", data.size()});
    Payload& payload = queued_.emplace_back(head, std::move(data));
    payload.fields.size = payload.data.size();
    payload.request_bytes = request_bytes;
    if (head.kind == CallPart::Kind::response) reply_bytes_ += payload.data.size();
}

bool Calls::has_unsent_request(uint64_t id) const {
    const auto is_it = [&](const Payload& one) {
        return one.is_request(id) && one.done < one.data.size();
    };
    return std::ranges::any_of(queued_, is_it) || std::ranges::any_of(sending_, is_it);
}

std::optional<CallPart> Calls::next_part() {
    if (!sending_.empty() && sending_.front().done == sending_.front().data.size()) {
        if (sending_.front().fields.kind == CallPart::Kind::response)
            reply_bytes_ -= sending_.front().data.size();
        sending_.clear();
    }
    queued_.splice(queued_.end(), sending_);
    if (queued_.empty()) return {};
    sending_.splice(sending_.end(), queued_, queued_.begin());
    Payload& payload = sending_.front();
    CallPart part =
        payload.done == 0 ? payload.head() : CallPart{payload.fields.kind, payload.fields.id};
    part.data = std::string_view(payload.data).substr(payload.done, kPartBytesMax);
    payload.done += part.data.size();
    if (part.kind == CallPart::Kind::response && payload.done == payload.data.size() &&
        !mutant(Mutant::window_not_freed))
        end_request(payload.request_bytes);
    return part;
}

}  // namespace cinnabar::ipc
