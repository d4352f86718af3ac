#include "ipc/link/ucx_control.hpp"

#include <utility>

#include "ipc/core/wire.hpp"

namespace cinnabar::ipc {

UcxControl& UcxControl::for_opening(std::shared_ptr<UcxContext> context,
                                    std::shared_ptr<Connection> session) {
    auto* const control = new UcxControl(std::move(context));
    control->session_ = std::move(session);
    return *control;
}

UcxControl& UcxControl::for_accepting(std::shared_ptr<UcxContext> context, MakeSession make_session,
                                      Session::Hearer& ordinary) {
    auto* const control = new UcxControl(std::move(context));
    control->make_session_ = std::move(make_session);
    control->ordinary_ = &ordinary;
    return *control;
}

void UcxControl::hear_begin(const std::shared_ptr<Session>& control) {
    if (ordinary_ != nullptr) return;
    control_ = control;
    v1::Packet empty_offer;
    empty_offer.mutable_ucx()->set_avoids_posix(true);
    control->send(empty_offer);
}

Heard UcxControl::hear(const std::shared_ptr<Session>& control, Packets packets) {
    for (; !packets.empty() && state_ != State::ordinary; packets = packets.subspan(1)) {
        const v1::Packet packet = parse_packet(packets.front()).value_or(v1::Packet());
        const bool is_first = !carrier_;
        if (is_first && ordinary_ != nullptr && !packet.has_ucx()) {
            state_ = State::ordinary;
            ordinary_->hear_begin(control);
            break;
        }
        Result<void> done = is_first ? offer(control, packet.ucx()) : Result<void>();
        if (done && (!is_first || ordinary_ == nullptr))
            done = connect(dynamic_cast<const Connection&>(*control), packet.ucx());
        if (!done) return control->end(done.error().message), Heard();
    }
    return state_ == State::ordinary ? ordinary_->hear(control, packets) : Heard();
}

Result<void> UcxControl::offer(const std::shared_ptr<Session>& control, const v1::UcxOffer& other) {
    const auto end_control = [weak = std::weak_ptr(control)](const std::string& why) {
        if (const auto connection = weak.lock()) connection->end(why);
    };
    auto made = context_->make_carrier(other.avoids_posix(), end_control);
    if (!made) return fail(std::move(made.error()));
    carrier_ = std::move(*made);
    v1::Packet packet;
    packet.mutable_ucx()->set_address(carrier_->address());
    packet.mutable_ucx()->set_scope(context_->scope());
    packet.mutable_ucx()->set_avoids_posix(true);
    control->send(packet);
    return {};
}

Result<void> UcxControl::connect(const Connection& control, const v1::UcxOffer& other) {
    if (state_ != State::awaits_offer || other.address().empty())
        return fail(Errc::invalid_argument, "malformed offer of a UCX address");
    const std::string scope = context_->scope();
    if (scope.empty() != other.scope().empty())
        return fail(Errc::invalid_argument,
                    "only one of the two nodes has ucx_transports: configure both alike");
    if (scope != other.scope())
        return fail(Errc::invalid_argument,
                    "UCX's shared memory needs one machine, user and group, and the same process, "
                    "IPC and network namespaces: use tcp:// with the same port");
    // The other side frees its memory only after it has hung up, and connect() writes nothing.
    // The reader of the control connection is about to find that end, with its reason.
    if (control.is_hung_up()) return {};
    Result<void> connected = carrier_->connect(other.address());
    if (control.is_hung_up()) return {};
    if (!connected) return connected;
    state_ = State::connected;
    if (!session_) session_ = make_session_();
    session_->attach(carrier_);
    return {};
}

void UcxControl::hear_end(const std::shared_ptr<Session>& control, const std::string& why) {
    const std::unique_ptr<UcxControl> self(this);
    if (state_ == State::ordinary)
        ordinary_->hear_end(control, why);
    else if (state_ == State::connected)
        carrier_->hang_up(why);
    else if (session_)
        session_->end(why);
}

}  // namespace cinnabar::ipc
