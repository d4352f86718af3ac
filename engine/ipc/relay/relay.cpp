#include "ipc/relay/relay.hpp"

#include <utility>

namespace cinnabar::ipc {

namespace {

// In one carrier, and in all.
constexpr size_t kTunnelsMax = 1024, kLegsMax = 8 * kTunnelsMax;
constexpr size_t kReasonBytesMax = 200;
constexpr const char* kCongested = " is congested: too much data is waiting to be relayed";

}  // namespace

std::shared_ptr<Session> Relay::open(const Route& route) {
    const Result<Leg> leg = lay(route);
    const auto tunnel = Tunnel::make(around_, leg.value_or(Leg{}), Side::opens);
    if (leg)
        legs_[*leg].here = tunnel;
    else
        tunnel->end(leg.error().message);
    return tunnel;
}

// To the first node of the route, which hears the rest.
Result<Leg> Relay::lay(const Route& route) {
    const Leg leg{session_with_(route.front()), draw_secret()};
    if (!leg.carrier)
        return fail(Errc::unavailable,
                    name() + " has no session with node " + text_of(route.front()));
    if (leg.carrier->is_congested()) return fail(Errc::over_limit, name() + kCongested);
    v1::Piece piece;
    v1::Route& rest = *piece.mutable_open();
    for (size_t i = 1; i < route.size(); ++i) rest.add_nodes(route[i].value);
    leg.send(std::move(piece));
    return leg;
}

std::shared_ptr<Tunnel> Relay::hear(const std::shared_ptr<Session>& carrier, const v1::Piece& piece,
                                    bool may_end_here) {
    const Leg leg{carrier, piece.tunnel()};
    const auto known = legs_.find(leg);
    if (known == legs_.end()) {
        if (!piece.has_open()) return nullptr;  // it has crossed the word of the end
        const Result<Next> next = lead_on(leg, piece.open(), may_end_here);
        if (next) return (legs_[leg] = *next).here;
        leg.end(next.error().message);
    } else if (piece.has_end()) {
        cut(leg, piece.end().substr(0, kReasonBytesMax));
    } else if (!piece.has_data() || piece.data().size() > kPieceBytesMax) {
        const std::string why = name() + " received a malformed packet of a relayed session";
        around_.manager.admission().refuse(node::Refused::malformed, Errc::invalid_argument, why);
        leg.end(why);
        cut(leg, why);
    } else if (known->second.here) {
        return known->second.here;
    } else if (known->second.onward.carrier->is_congested()) {  // or that would end
        leg.end(name() + kCongested);
        cut(leg, name() + kCongested);
    } else {
        v1::Piece data;
        data.set_data(piece.data());
        known->second.onward.send(std::move(data));
    }
    return nullptr;
}

Result<Relay::Next> Relay::lead_on(const Leg& from, const v1::Route& rest, bool may_end_here) {
    node::Manager& manager = around_.manager;
    if (legs_in(from.carrier).size() >= kTunnelsMax || legs_.size() >= kLegsMax)
        return manager.admission().refuse(node::Refused::limit, Errc::over_limit,
                                          name() + " has reached its limit of relayed sessions");
    if (rest.nodes().empty() && !may_end_here)
        return manager.admission().refuse(node::Refused::stranger, Errc::permission,
                                          name() + " does not accept sessions over this route");
    if (rest.nodes().empty()) return Next{Tunnel::make(around_, from, Side::answers)};
    Route route{manager.life().node};
    for (const uint64_t node : rest.nodes()) route.push_back({node});
    if (!is_passable(route))
        return manager.admission().refuse(node::Refused::malformed, Errc::invalid_argument,
                                          name() + " received an invalid route");
    const Result<Leg> onward = lay({route.begin() + 1, route.end()});
    if (!onward) return fail(onward.error());
    legs_[*onward].onward = from;
    return Next{.onward = *onward};
}

// Nothing more comes by this leg.
void Relay::cut(const Leg& leg, const std::string& why) {
    const auto gone = legs_.extract(leg);
    if (!gone) return;
    const Next& next = gone.mapped();
    if (next.here) return next.here->end(why);
    next.onward.end(why);
    legs_.erase(next.onward);
}

void Relay::hear_end(const std::shared_ptr<Session>& session) {
    for (const Leg& leg : legs_in(session))
        cut(leg, name() + " lost its connection to a node on the route");
    std::erase_if(legs_, [&](const auto& one) { return one.second.here == session; });
}

std::vector<Leg> Relay::legs_in(const std::shared_ptr<Session>& carrier) const {
    std::vector<Leg> legs;
    for (auto at = legs_.lower_bound({carrier, 0});
         at != legs_.end() && at->first.carrier == carrier; ++at)
        legs.push_back(at->first);
    return legs;
}

}  // namespace cinnabar::ipc
