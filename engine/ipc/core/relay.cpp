#include "ipc/core/relay.hpp"

#include <utility>

#include "ipc/core/mutant.hpp"

namespace cinnabar::ipc {

namespace {

// The first limit is for one carrier, and the second for all.
constexpr size_t kTunnelsMax = 1024, kLegsMax = 8 * kTunnelsMax;
constexpr size_t kReasonBytesMax = 200;
constexpr const char* kCongested = " is congested: too much data is waiting to be relayed";

}  // namespace

v1::Packet packet_with(uint64_t tunnel, v1::Piece piece) {
    v1::Packet packet;
    piece.set_tunnel(tunnel);
    *packet.mutable_piece() = std::move(piece);
    return packet;
}

void Relay::open(SessionId session, const Route& route) {
    const Result<Leg> leg = lay(route);
    out_.open_tunnel(session, leg.value_or(Leg{}), true);
    if (leg)
        legs_[*leg].here = session;
    else
        out_.end(session, leg.error().message);
}

// The leg leads to the first node of the route, which receives the rest.
Result<Leg> Relay::lay(const Route& route) {
    const Leg leg{host_.carrier_to(route.front()), out_.draw_secret()};
    if (leg.carrier == kNoSession)
        return fail(Errc::unavailable,
                    name() + " has no session with node " + text_of(route.front()));
    if (out_.is_congested(leg.carrier)) return fail(Errc::over_limit, name() + kCongested);
    v1::Piece piece;
    v1::Route& rest = *piece.mutable_open();
    for (size_t i = 1; i < route.size(); ++i) rest.add_nodes(route[i].value);
    out_.send(leg.carrier, packet_with(leg.tunnel, std::move(piece)));
    return leg;
}

SessionId Relay::on_piece(SessionId carrier, const v1::Piece& piece, bool may_end_here) {
    const Leg leg{carrier, piece.tunnel()};
    const auto known = legs_.find(leg);
    if (known == legs_.end()) {
        if (!piece.has_open()) return kNoSession;  // It has crossed the tunnel's end.
        const Result<Next> next = lead_on(leg, piece.open(), may_end_here);
        next ? void(legs_[leg] = *next) : send_end(leg, next.error().message);
    } else if (piece.has_end()) {
        cut(leg, piece.end().substr(0, kReasonBytesMax));
    } else if (!piece.has_data() || piece.data().size() > kPieceBytesMax) {
        const std::string why = name() + " received a malformed packet of a relayed session";
        out_.refuse(node::Refused::malformed, Errc::invalid_argument, why);
        send_end(leg, why);
        cut(leg, why);
    } else if (known->second.here != kNoSession) {
        return known->second.here;
    } else if (const Leg onward = known->second.onward; out_.is_congested(onward.carrier)) {
        send_end(leg, name() + kCongested);  // Otherwise that carrier would end.
        cut(leg, name() + kCongested);
    } else {
        v1::Piece data;
        data.set_data(piece.data());
        out_.send(onward.carrier, packet_with(onward.tunnel, std::move(data)));
    }
    return kNoSession;
}

Result<Relay::Next> Relay::lead_on(const Leg& from, const v1::Route& rest, bool may_end_here) {
    if (legs_in(from.carrier).size() >= kTunnelsMax || legs_.size() >= kLegsMax)
        return out_.refuse(node::Refused::limit, Errc::over_limit,
                           name() + " has reached its limit of relayed sessions");
    if (rest.nodes().empty() && !may_end_here)
        return out_.refuse(node::Refused::stranger, Errc::permission,
                           name() + " does not accept sessions over this route");
    if (rest.nodes().empty()) return Next{host_.accept_tunnel(from)};
    Route route{self_};
    for (const uint64_t node : rest.nodes()) route.push_back({node});
    if (!is_passable(route))
        return out_.refuse(node::Refused::malformed, Errc::invalid_argument,
                           name() + " received an invalid route");
    const Result<Leg> onward = lay({route.begin() + 1, route.end()});
    if (!onward) return fail(onward.error());
    legs_[*onward].onward = from;
    return Next{.onward = *onward};
}

void Relay::send_end(const Leg& leg, const std::string& why) {
    v1::Piece piece;
    piece.set_end(why);
    out_.send(leg.carrier, packet_with(leg.tunnel, std::move(piece)));
}

// Nothing more comes by this leg.
void Relay::cut(const Leg& leg, const std::string& why) {
    const auto gone = legs_.extract(leg);
    if (!gone) return;
    const Next& next = gone.mapped();
    if (next.here != kNoSession) return out_.end(next.here, why);
    send_end(next.onward, why);
    legs_.erase(next.onward);
}

void Relay::on_end(SessionId session) {
    if (!mutant(Mutant::tunnel_outlives_carrier))
        for (const Leg& leg : legs_in(session))
            cut(leg, name() + " lost its connection to a node on the route");
    std::erase_if(legs_, [&](const auto& one) { return one.second.here == session; });
}

std::vector<Leg> Relay::legs_in(SessionId carrier) const {
    std::vector<Leg> legs;
    for (auto at = legs_.lower_bound({carrier, 0});
         at != legs_.end() && at->first.carrier == carrier; ++at)
        legs.push_back(at->first);
    return legs;
}

}  // namespace cinnabar::ipc
