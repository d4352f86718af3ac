#include "ipc/core/sessions.hpp"

#include <algorithm>
#include <utility>

#include "base/check.hpp"
#include "ipc/core/mutant.hpp"

namespace cinnabar::ipc {

namespace {

tl::unexpected<Error> decline(const std::string& why) {
    return fail(Errc::invalid_argument, why);
}

v1::Packet ready_packet(bool drains) {
    v1::Packet packet;
    packet.mutable_ready();
    packet.set_drains(drains);
    return packet;
}

// A process that has the file of an earlier one proves that the earlier one has ended. An older
// release does not name its file, and etcd admits only one process for each id.
bool is_successor(const Peer& peer, const Peer& earlier) {
    return peer.life.incarnation > earlier.life.incarnation &&
           (peer.file == earlier.file || peer.file == 0 || earlier.file == 0 ||
            (peer.register_id != 0 && peer.register_id == earlier.register_id) ||
            mutant(Mutant::other_file_is_restart));
}

}  // namespace

// --- New sessions -------------------------------------------------------------------------------

// The state is added last. If memory runs out before that, the session is left without one, and
// ends at its first packet.
SessionId Sessions::open_session(const std::string& address, const Route& route) {
    const SessionId id = ++last_id_;
    route.empty() ? out_.dial(id, address) : relay_.open(id, route);
    out_.send(id, hello_of(self_, out_.draw_secret()));
    states_.emplace(id, State{State::Stage::dialled, address, !route.empty()});
    return id;
}

SessionId Sessions::on_accepted(bool takes_orders) {
    const State::Stage stage = is_closing_ ? State::Stage::ending : State::Stage::accepted;
    states_.emplace(++last_id_, State{.stage = stage, .takes_orders = takes_orders});
    return last_id_;
}

SessionId Sessions::accept_tunnel(const Leg& leg) {
    const SessionId id = ++last_id_;
    out_.open_tunnel(id, leg, false);
    states_.emplace(id, State{.is_relayed = true});
    return id;
}

Sessions::Arrival Sessions::on_packet(SessionId id, const v1::Packet& packet, bool is_serving) {
    using Kind = Arrival::Kind;
    if (!states_.contains(id)) return out_.end(id, "out of memory"), Arrival{};
    State& state = states_.at(id);
    if (state.stage == State::Stage::ending) return {};
    if (state.stage != State::Stage::taken) {
        if (packet.has_order() && state.takes_orders) return {Kind::order};
        const Result<void> done = packet.has_ready() && state.stage == State::Stage::greeted
                                      ? on_ready(id, state)
                                      : on_hello(id, state, packet);
        if (!done) end(id, done.error().message);
        return {done ? Kind::handled : Kind::ended};
    }
    const NodeId node = state.peer.life.node;
    if (packet.has_piece()) {
        if (is_closing_ && packet.piece().has_open()) return {Kind::handled};
        return {Kind::handled, relay_.on_piece(id, packet.piece(), is_serving && node.has_log())};
    }
    Line& line = lines_.at(node);
    CNB_CHECK(line.session == id, {"session", id});
    line.drains |= packet.drains();
    if (packet.has_ready()) {
        line.is_ready = true;
        post_all(std::exchange(line.held, {}));
    }
    return {Kind::traffic};
}

// --- The handshake ------------------------------------------------------------------------------

Result<void> Sessions::on_hello(SessionId id, State& state, const v1::Packet& packet) {
    if (packet.has_refusal() && state.stage != State::Stage::accepted)
        return on_refusal(packet.refusal());
    const Result<Peer> peer = read_hello(packet);
    if (!peer)
        return out_.refuse(node::Refused::malformed, peer.error().code, peer.error().message);
    if (auto accepted = check_identity(id, *peer); !accepted) return accepted;
    if (state.stage == State::Stage::greeted)
        return decline("duplicate hello message in one session");
    state.peer = *peer;
    if (state.stage == State::Stage::dialled) return on_answer(id, state);
    state.stage = State::Stage::greeted;
    state.follows_session = contact_with(peer->life.node) == Contact::ready;
    out_.send(id, hello_of(self_, peer->session));
    return {};
}

// The node that answers may have opened a session itself.
Result<void> Sessions::on_answer(SessionId id, State& state) {
    const Line* const line = line_to(state.peer.life.node);
    bool is_second = false;
    if (line != nullptr && states_.at(line->session).is_relayed == state.is_relayed)
        is_second = line->peer.life == state.peer.life && !mutant(Mutant::second_session_taken);
    else if (line != nullptr)
        is_second = state.is_relayed && !mutant(Mutant::relayed_replaces_direct);
    const auto accept = [&] {
        is_second ? void(state.stage = State::Stage::ending) : take(id, state);
    };
    if (!routes_.on_answer(state.address, state.peer.life.node, accept))
        return decline("a different node answered");
    if (is_second) return decline("a session already exists");
    return {};
}

Result<void> Sessions::on_ready(SessionId id, State& state) {
    const Peer& peer = state.peer;
    if (is_taken(peer.life))
        return decline("another process has taken this node id during the handshake");
    if (auto accepted = check_process(id, peer); !accepted) return accepted;
    if (const Line* const line = line_to(peer.life.node)) {
        const State& current = states_.at(line->session);
        const bool is_alike = current.is_relayed == state.is_relayed;
        if (!is_alike && state.is_relayed && !mutant(Mutant::relayed_replaces_direct))
            return decline("a session already exists");
        // The other node's Ready in this node's own session may have overtaken this packet.
        const bool at_once =
            is_alike && (!line->is_ready || (!current.address.empty() && !state.follows_session));
        if (at_once && line->peer.life == peer.life && self_.life.node < peer.life.node &&
            !mutant(Mutant::both_sessions_replace))
            return decline("both nodes opened a session; the other session is kept");
    }
    take(id, state);
    return {};
}

Result<void> Sessions::check_identity(SessionId id, const Peer& peer) {
    const std::string node = text_of(peer.life.node);
    if (!out_.is_genuine(id, peer) || is_taken(peer.life))
        return out_.refuse(node::Refused::identity, Errc::permission,
                           "the certificate does not belong to node " + node);
    // Another node's "localhost" may lead back here.
    if (peer.life == self_.life && peer.salt == self_.salt)
        return fail(Errc::invalid_argument, "this is node " + node + " itself");
    // A participant would ask a register that its coordinator does not write to.
    if (self_.register_id != 0 && peer.register_id != 0 && peer.register_id != self_.register_id &&
        !mutant(Mutant::register_not_checked))
        return out_.refuse(
            node::Refused::identity, Errc::invalid_argument,
            "nodes " + text_of(self_.life.node) + " and " + node +
                " use different decision registers: give both the same etcd cluster and prefix");
    return check_process(id, peer);
}

// A salt can be found that gives the 47 bits of another node's id, but none for all 79 bits of its
// incarnation.
bool Sessions::is_taken(const NodeLife& life) const {
    const auto line = lines_.find(life.node);
    return !life.node.has_log() && line != lines_.end() && line->second.peer.life != life;
}

Result<void> Sessions::check_process(SessionId id, const Peer& peer) {
    const NodeId node = peer.life.node;
    const auto duplicate = [&] {
        return "two nodes have the same id " + text_of(node) +
               ": each needs its own id (NodeOptions::id, which defaults to 1) and its own pool";
    };
    if (node == self_.life.node) {
        alarm_once(peer, duplicate());
        return out_.refuse(node::Refused::identity, Errc::invalid_argument, duplicate());
    }
    if (const std::optional<node::KnownPool> known = out_.known_pool(node))
        if (const std::optional<Discontinuity> what = find_discontinuity(*known, peer))
            return refuse_pool(id, peer, *what);
    const Line* const line = line_to(node);
    if (line == nullptr || line->peer.salt == peer.salt || is_successor(peer, line->peer) ||
        mutant(Mutant::duplicate_id_accepted))
        return {};
    // The session with a machine that has lost power lasts until it times out. That is no fault.
    const std::string why = "node " + text_of(self_.life.node) +
                            " waits until its session with another process of node " +
                            text_of(node) + " has ended. If that process is still running, " +
                            duplicate();
    if (deferred_processes_.add(peer.salt)) out_.notice(why);
    return decline(why);
}

// A link does not bring the reason for an end to the side that has accepted the session.
tl::unexpected<Error> Sessions::refuse_pool(SessionId id, const Peer& peer, Discontinuity what) {
    if (peer.knows_refusals) {
        v1::Packet packet;
        packet.mutable_refusal()->set_node(self_.life.node.value);
        packet.mutable_refusal()->set_is_other_pool(what == Discontinuity::other_pool);
        out_.send(id, packet);
        states_.at(id).has_sent_refusal = true;
    }
    // The Hello may be a late packet of a process that has been succeeded since. A process that is
    // running receives the refusal, and says so in its next attempt.
    const std::string why = explain(what, self_.life.node, peer.life.node);
    if (peer.was_refused || !peer.knows_refusals) alarm_once(peer, why);
    return out_.refuse(node::Refused::identity, Errc::invalid_argument, why);
}

void Sessions::alarm_once(const Peer& peer, const std::string& why) {
    if (refused_processes_.add(peer.salt)) out_.alarm(why);
}

Result<void> Sessions::on_refusal(const v1::Refusal& refusal) {
    const Discontinuity what =
        refusal.is_other_pool() ? Discontinuity::other_pool : Discontinuity::rolled_back;
    const std::string why = explain(what, {refusal.node()}, self_.life.node);
    self_.was_refused = true;
    if (refusing_nodes_.add(refusal.node())) out_.alarm(why);
    return decline(why);
}

// The messages that have waited for an earlier session are lost with it.
void Sessions::take(SessionId id, State& state) {
    const NodeId node = state.peer.life.node;
    Line& line = lines_[node];
    if (const SessionId earlier = std::exchange(line.session, kNoSession); earlier != kNoSession) {
        states_.at(earlier).stage = State::Stage::ending;
        out_.end(earlier, "replaced by a new session");
        if (mutant(Mutant::replacement_not_reported)) line.known = kNoSession;
    }
    post_all(std::exchange(line.held, {}));
    state.stage = State::Stage::taken;
    line.session = id;
    // The addresses at which an earlier process has answered need not lead to this one.
    if (line.peer.life && line.peer.life != state.peer.life && !mutant(Mutant::address_follows_id))
        routes_.dial_again(node);
    line.peer = state.peer;
    line.is_ready = state.address.empty();
    line.drains = false;
    out_.on_taken(id, state.peer);
    if (mutant(Mutant::ready_before_meeting)) out_.send(id, ready_packet(is_draining_));
    if (state.is_relayed) routes_.dial_again(node);  // It may have had an address just now.
    tell_manager(node);
}

// --- What the manager is told -------------------------------------------------------------------

// Takes the next step, until the manager knows the node's present session or that there is none.
void Sessions::tell_manager(NodeId node) {
    Line& line = lines_.at(node);
    if (line.is_telling || (line.session != kNoSession && line.known == line.session)) return;
    line.is_telling = line.known != kNoSession || line.session != kNoSession;
    if (line.known != kNoSession)
        return out_.lose(std::exchange(line.known, kNoSession), line.known_life);
    if (line.session != kNoSession) {
        Meeting meeting{line.session, line.peer};
        routes_.choose_records(states_.at(line.session).address, meeting);
        return out_.meet(std::move(meeting));
    }
    post_all(std::exchange(line.held, {}));
    routes_.dial_again(node);
    if (!node.has_log()) lines_.erase(node);  // Its next run has another id.
}

bool Sessions::on_met(const Meeting& meeting, const Result<void>& met) {
    const NodeLife& life = meeting.peer.life;
    Line& line = lines_.at(life.node);
    CNB_CHECK(line.is_telling && line.known == kNoSession, {"node", life.node.value});
    const bool is_current = line.session == meeting.session;
    if (met) {
        line.known = meeting.session;
        line.known_life = life;
    } else {
        out_.notice("no session with node " + text_of(life) + ": " + met.error().message);
        if (is_current) end(meeting.session, met.error().message);
    }
    if (met && is_current) {
        if (const State& state = states_.at(line.session);
            state.is_relayed && !state.address.empty())
            out_.notice("node " + text_of(life) + " is reached " + state.address);
        out_.send(line.session, ready_packet(is_draining_));
        post_all(std::exchange(line.held, {}));
    }
    line.is_telling = false;
    tell_manager(life.node);
    return met && is_current;
}

void Sessions::on_lost(NodeId node) {
    const bool was_telling = std::exchange(lines_.at(node).is_telling, false);
    CNB_CHECK(was_telling, {"node", node.value});
    tell_manager(node);
}

// --- The end of a session -----------------------------------------------------------------------

void Sessions::end(SessionId id, const std::string& why) {
    State& state = states_.at(id);
    state.has_sent_refusal ? out_.end_after_sending(id) : out_.end(id, why);
    leave(state, why);
}

// The session is no longer an attempt, or the one of its node.
void Sessions::leave(State& state, const std::string& why) {
    const State::Stage stage = std::exchange(state.stage, State::Stage::ending);
    if (stage == State::Stage::dialled) routes_.on_failure(state.address, why);
    if (stage != State::Stage::taken) return;
    lines_.at(state.peer.life.node).session = kNoSession;
    routes_.on_session_end(state.address, why);
    tell_manager(state.peer.life.node);
}

void Sessions::on_end(SessionId id, const std::string& why) {
    if (states_.contains(id)) leave(states_.at(id), why);
    relay_.on_end(id);
    states_.erase(id);
}

void Sessions::on_timer(const SessionTimer& timer) {
    if (timer.attempt == kNoSession) return routes_.on_pause_end(timer.address);
    const auto attempt = states_.find(timer.attempt);
    if (attempt != states_.end() && attempt->second.stage == State::Stage::dialled)
        end(timer.attempt, "it did not answer within two seconds");
}

void Sessions::close() {
    is_closing_ = true;
    routes_.close();
}

// --- Messages -----------------------------------------------------------------------------------

bool Sessions::send(Letter letter) {
    if (line_to(letter.to) == nullptr) return routes_.take_for_later(letter);
    Line& line = lines_.at(letter.to);
    post(line, std::move(letter));
    return true;
}

void Sessions::post(Line& line, Letter letter) {
    // An older release would end the session. It takes part as before, without the notice.
    if (!line.peer.knows_hand_over && std::holds_alternative<commit::HandedOver>(letter.message))
        return;
    // No message overtakes this node's Ready. The other node could not answer it before that.
    if ((!line.is_ready || line.known != line.session) && !mutant(Mutant::message_before_ready))
        return line.held.push_back(std::move(letter));
    out_.post(line.session, std::move(letter));
}

void Sessions::post_all(std::vector<Letter> letters) {
    std::vector<Letter> lost;
    for (Letter& letter : letters) {
        if (line_to(letter.to) == nullptr)
            lost.push_back(std::move(letter));
        else
            send(std::move(letter));
    }
    if (!lost.empty() && !mutant(Mutant::loss_not_reported)) out_.undelivered(std::move(lost));
}

// The nodes that have not been met yet are told with Ready.
void Sessions::drain() {
    if (std::exchange(is_draining_, true)) return;
    v1::Packet packet;
    packet.set_drains(true);
    for (const auto& [node, line] : lines_)
        if (met(node).session != kNoSession) out_.send(line.session, packet);
}

// --- Queries ------------------------------------------------------------------------------------

const Sessions::Line* Sessions::line_to(NodeId node) const {
    const auto line = lines_.find(node);
    return line != lines_.end() && line->second.session != kNoSession ? &line->second : nullptr;
}

Routes::Host::Contact Sessions::contact_with(NodeId node) const {
    const Line* const line = line_to(node);
    if (line == nullptr) return Contact::none;
    return line->is_ready ? Contact::ready : Contact::beginning;
}

SessionId Sessions::carrier_to(NodeId node) const {
    const Line* const line = line_to(node);
    return line != nullptr && line->is_ready ? line->session : kNoSession;
}

Sessions::Met Sessions::met(NodeId node) const {
    const Line* const line = line_to(node);
    if (line == nullptr || line->known != line->session) return {};
    return {line->session, &line->peer, line->is_ready};
}

bool Sessions::is_draining(NodeId node) const {
    const auto line = lines_.find(node);
    return line != lines_.end() && line->second.drains;
}

bool Sessions::holds_messages() const {
    return std::ranges::any_of(lines_, [](const auto& line) {
        return line.second.session != kNoSession && !line.second.held.empty();
    });
}

bool Sessions::is_telling_manager() const {
    return std::ranges::any_of(lines_, [](const auto& line) { return line.second.is_telling; });
}

}  // namespace cinnabar::ipc
