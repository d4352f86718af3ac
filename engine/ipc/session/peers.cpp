#include "ipc/session/peers.hpp"

#include <algorithm>
#include <utility>

#include "ipc/session/call_channel.hpp"
#include "ipc/session/wire.hpp"

namespace cinnabar::ipc {

namespace {

using std::chrono::milliseconds;

// Of the protocol between nodes: what this build speaks.
constexpr uint32_t kVersionMin = 1;
constexpr uint32_t kVersionMax = 1;

// So long a node that closes waits for others to take its last words.
constexpr milliseconds kFarewell{1000};

tl::unexpected<Error> not_configured(const std::string& address) {
    return fail(Errc::invalid_argument,
                "'" + address + "' is not a configured peer of this node: add it to `peers`");
}

// The first field tells.
bool is_traffic(std::string_view packet) {
    const int field = static_cast<unsigned char>(packet.front()) >> 3;
    return field == v1::Packet::kMessagesFieldNumber ||
           field == v1::Packet::kAddressesFieldNumber || field == v1::Packet::kRequestFieldNumber ||
           field == v1::Packet::kResponseFieldNumber || field == v1::Packet::kTurnsFieldNumber;
}

}  // namespace

Peers::Peers(const GrpcOptions& options, Connect connect, const Trust& trust, Listener& listener)
    : connect_(std::move(connect)),
      trust_(trust),
      listener_(listener),
      peers_only_(options.peers_only),
      takes_over_(options.on_handed_over != nullptr) {}

void Peers::open(node::Manager& manager, uint64_t register_id,
                 const std::vector<std::string>& addresses) {
    std::lock_guard lock(mutex_);
    manager_ = &manager;
    register_id_ = register_id;
    relay_.emplace(Tunnel::Around{*this, manager, make_seals(trust_)}, [this](NodeId node) {
        const Line* line = line_to(node);
        return line != nullptr && line->is_ready ? line->session : nullptr;
    });
    outbox_.emplace(manager.life().node, std::bind_front(&Peers::introduce, this));
    ways_.emplace(static_cast<Ways::Sessions&>(*this), manager, trust_, connect_, peers_only_);
    ways_->open(addresses);
}

void Peers::close() {
    {
        // An outcome may be waiting for the last packet of a handshake.
        Lock lock(mutex_);
        changed_.wait_for(lock, kFarewell, [&] {
            return std::ranges::all_of(lines_, [](const auto& line) {
                return !line.second.session || line.second.held.empty();
            });
        });
    }
    if (outbox_) outbox_->close();
    Lock lock(mutex_);
    is_closing_ = true;
    if (ways_) ways_->close();
    for (const auto& [node, line] : lines_)
        if (line.session) line.session->close();
    changed_.wait_for(lock, kFarewell, [&] { return channels_.empty(); });
    for (const auto& session : sessions_) session->end("this node is shutting down");
    changed_.wait(lock, [&] {
        return sessions_.empty() && std::ranges::none_of(lines_, [](const auto& line) {
                   return line.second.is_tended || line.second.visitors > 0;
               });
    });
    while (ways_ && ways_->has_dialer_in_use()) changed_.wait_for(lock, milliseconds(1));
}

void Peers::in_a_while(milliseconds time, std::function<void()> what) {
    Executor& executor = manager_->executor();
    executor.run_at(executor.now() + time, [what = std::move(what), weak = weak_from_this()] {
        const auto peers = weak.lock();
        if (!peers) return;
        const std::lock_guard lock(peers->mutex_);
        what();
    });
}

// --- opening ------------------------------------------------------------------------------------

std::shared_ptr<Session> Peers::open_session(Dialer* dialer, const Route& route) {
    auto session = dialer != nullptr ? dialer->open(*this) : relay_->open(route);
    sessions_.insert(session);
    session->send(hello(draw_secret()));
    return session;
}

v1::Packet Peers::hello(uint64_t session) const {
    v1::Packet packet;
    v1::Hello& hello = *packet.mutable_hello();
    hello.set_version_min(kVersionMin);
    hello.set_version_max(kVersionMax);
    *hello.mutable_life() = encode(manager_->life());
    hello.set_can_coordinate(manager_->can_coordinate());
    hello.set_session(session);
    hello.set_salt(trust_.salt());
    hello.set_register_id(register_id_);
    hello.set_knows_hand_over(true);
    hello.set_takes_over(takes_over_);
    hello.set_takes_calls(true);
    hello.set_restored(manager_->restore_check().restored());
    return packet;
}

// Takes part in the opening of a session, or says why not.
std::string Peers::called(const std::shared_ptr<Session>& session, const v1::Packet& packet) {
    const auto caller = callers_.find(session.get());
    if (packet.has_ready() && caller != callers_.end()) {
        const Peer peer = caller->second.peer;
        const bool follows_session = caller->second.follows_session;
        callers_.erase(caller);
        if (is_taken(peer.life))
            return "another process has taken this node id during the handshake";
        if (const auto unique = check_unique(peer); !unique) return unique.error().message;
        const Line& line = lines_[peer.life.node];
        const bool is_alike = line.session && line.session->is_relayed() == session->is_relayed();
        if (line.session && !is_alike && session->is_relayed()) return "a session already exists";
        // The other node's Ready in this node's own session may have overtaken this packet.
        const bool at_once =
            is_alike && (!line.is_ready || (!line.address.empty() && !follows_session));
        if (at_once && line.peer.life == peer.life && manager_->life().node < peer.life.node)
            return "both nodes opened a session; the other session is kept";
        take(session, peer, {});
        return {};
    }
    if (packet.has_order() && session->threads() != nullptr && !ways_->is_opening(session)) {
        listener_.on_order(session, packet.order());
        return {};
    }
    const auto peer = check_hello(*session, packet);
    if (!peer) return peer.error().message;
    if (ways_->is_opening(session)) return answered(session, *peer);
    const Greeting greeting{*peer, state_of(peer->life.node) == State::ready};
    if (!callers_.emplace(session.get(), greeting).second)
        return "duplicate hello message in one session";
    session->send(hello(peer->session));
    return {};
}

// The node that answers may have opened a session itself.
std::string Peers::answered(const std::shared_ptr<Session>& session, const Peer& peer) {
    const Line* line = line_to(peer.life.node);
    const bool is_second = line != nullptr && (line->session->is_relayed() == session->is_relayed()
                                                   ? line->peer.life == peer.life
                                                   : session->is_relayed());
    const auto accept = [&](const std::string& address) {
        if (!is_second) take(session, peer, address);
    };
    if (!ways_->on_answer(session, peer.life.node, accept)) return "a different node answered";
    changed_.notify_all();
    return is_second ? "a session already exists" : "";
}

// A salt can be found that gives the 47 bits of another's name, but none for all 79 of its life.
bool Peers::is_taken(const NodeLife& life) const {
    const auto line = lines_.find(life.node);
    return !life.node.has_log() && line != lines_.end() && line->second.peer.life != life;
}

Result<Peer> Peers::check_hello(const Session& session, const v1::Packet& packet) {
    const auto malformed = [&](const std::string& why) {
        return manager_->admission().refuse(node::Refused::malformed, Errc::invalid_argument, why);
    };
    const v1::Hello& hello = packet.hello();
    if (packet.has_ucx()) return malformed("this port does not serve UCX: use tcp://, not ucx://");
    if (!packet.has_hello()) return malformed("a session must begin with a hello message");
    if (hello.version_min() > kVersionMax || hello.version_max() < kVersionMin)
        return malformed("incompatible protocol versions: one side supports " +
                         std::to_string(hello.version_min()) + " to " +
                         std::to_string(hello.version_max()) + ", the other " +
                         std::to_string(kVersionMin) + " to " + std::to_string(kVersionMax));
    const auto life = decode(hello.life());
    if (!life) return malformed("invalid node id");
    if (!trust_.is(session.other(), *life, hello.salt()) || is_taken(*life))
        return manager_->admission().refuse(
            node::Refused::identity, Errc::permission,
            "the certificate does not belong to node " + text_of(life->node));
    // Another node's "localhost" may lead back here.
    if (*life == manager_->life() && hello.salt() == trust_.salt())
        return fail(Errc::invalid_argument, "this is node " + text_of(life->node) + " itself");
    // A participant would ask a register that its coordinator does not write to.
    if (register_id_ != 0 && hello.register_id() != 0 && hello.register_id() != register_id_)
        return manager_->admission().refuse(
            node::Refused::identity, Errc::invalid_argument,
            "nodes " + text_of(manager_->life().node) + " and " + text_of(life->node) +
                " use different decision registers: give both the same etcd cluster and prefix");
    const Peer peer{
        .life = *life,
        .can_coordinate = hello.can_coordinate() && life->node.has_log(),
        .session = hello.session(),
        .salt = hello.salt(),
        .register_id = hello.register_id(),
        .knows_hand_over = hello.knows_hand_over(),
        .takes_over = hello.takes_over(),
        .takes_calls = hello.takes_calls(),
        .restored = hello.has_restored() ? std::optional(hello.restored()) : std::nullopt};
    return check_unique(peer).map([&] { return peer; });
}

// A restarted node may replace its session, but it always has a higher incarnation. If that one is
// in fact a second node, the first is refused when it reconnects.
Result<void> Peers::check_unique(const Peer& peer) {
    const auto line = lines_.find(peer.life.node);
    const bool is_second =
        line != lines_.end() && line->second.peer.salt != peer.salt &&
        (line->second.session ? line->second.peer.life.incarnation >= peer.life.incarnation
                              : line->second.peer.life == peer.life);
    if (!is_second && peer.life.node != manager_->life().node) return {};
    return manager_->admission().refuse(
        node::Refused::identity, Errc::invalid_argument,
        "two nodes have the same id " + text_of(peer.life.node) +
            ": each needs its own id (NodeOptions::id, which defaults to 1) and its own pool; a "
            "recreated pool must be opened as restored");
}

void Peers::take(const std::shared_ptr<Session>& session, const Peer& peer,
                 const std::string& address) {
    Line& line = lines_[peer.life.node];
    if (line.session) line.session->end("replaced by a new session");
    line.session = nullptr;
    post_all(std::exchange(line.held, {}));  // they are lost with it
    line.channel = channels_[session.get()] = listener_.on_session(session, peer);
    line.session = session;
    line.peer = peer;
    line.address = address;
    line.is_ready = address.empty();
    line.drains = false;
    if (session->is_relayed())
        ways_->call_again(peer.life.node);  // it may have had an address just now
    start_to_tend(peer.life.node, line);
}

// --- what the manager hears ---------------------------------------------------------------------

void Peers::start_to_tend(NodeId node, Line& line) {
    if (std::exchange(line.is_tended, true)) return;
    manager_->executor().run_soon([this, node] { tend(node); });
}

// Tells the manager what has changed, one thing after another, until it knows what there is.
void Peers::tend(NodeId node) {
    Lock lock(mutex_);
    Line& line = lines_[node];
    for (;;) {
        if (line.known && (!line.session || *line.known != line.peer)) {
            const NodeLife lost = line.known->life;
            line.known.reset();
            changed_.wait(lock, [&] { return line.visitors == 0; });
            lock.unlock();
            manager_->remote().peer_lost(lost);
            lock.lock();
        } else if (line.session && !line.known) {
            meet(line, lock);
        } else {
            break;
        }
    }
    line.is_tended = false;
    changed_.notify_all();
    if (line.session) return;
    post_all(std::exchange(line.held, {}));
    ways_->call_again(node);
    if (!node.has_log()) lines_.erase(node);  // it never comes back
}

void Peers::meet(Line& line, Lock& lock) {
    const auto session = line.session;
    const Peer peer = line.peer;
    auto met = ways_->note(std::string(line.address), peer.life.node, lock);
    std::optional<node::RestoreCheck::Evidence> evidence;
    if (met) {
        lock.unlock();
        met = manager_->remote().peer_found(peer.life);
        if (met) check_register(peer);
        if (met) evidence = manager_->restore_check().on_session(peer.life, peer.restored);
        lock.lock();
    }
    if (!met) {
        manager_->reporter().notice("no session with node " + text_of(peer.life) + ": " +
                                    met.error().message);
        if (line.session == session) line.session = nullptr;
        session->end(met.error().message);
        return;
    }
    line.known = peer;
    if (line.session != session) return;
    if (session->is_relayed() && !line.address.empty())
        manager_->reporter().notice("node " + text_of(peer.life) + " is reached " + line.address);
    v1::Packet ready;
    ready.mutable_ready();
    ready.set_drains(is_draining_);
    session->send(ready);
    if (evidence) {
        v1::Packet packet;
        encode(*evidence, *packet.mutable_evidence());
        session->send(packet);
    }
    post_all(std::exchange(line.held, {}));
    changed_.notify_all();
}

// Such nodes can work together, so that a deployment can move to etcd one node at a time.
void Peers::check_register(const Peer& peer) const {
    if (register_id_ == 0 || peer.register_id != 0 || !peer.life.node.has_log()) return;
    manager_->reporter().alarm("node " + text_of(peer.life.node) +
                               " does not use etcd, so transactions with it block while their "
                               "coordinator is down: configure etcd there");
}

// --- sessions -----------------------------------------------------------------------------------

void Peers::hear_begin(const std::shared_ptr<Session>& session) {
    std::lock_guard lock(mutex_);
    sessions_.insert(session);
    if (is_closing_) session->end("this node is shutting down");
}

Heard Peers::hear(const std::shared_ptr<Session>& session, Packets packets) {
    Heard heard;
    for (bool goes_on = true; goes_on && !packets.empty();) {
        Lock lock(mutex_);
        Line* const line = line_of(*session);
        size_t count = 0;
        while (line != nullptr && count < packets.size() && is_traffic(packets[count])) ++count;
        if (count == 0) lock.unlock();
        goes_on = count == 0 ? hear_control(session, packets.front(), heard)
                             : hear_traffic(*line, packets.first(count), heard, lock);
        packets = packets.subspan(std::max<size_t>(count, 1));
    }
    return heard;
}

// Null: the session has not been taken, or another has taken its place.
Peers::Line* Peers::line_of(const Session& session) {
    const auto taken = channels_.find(&session);
    Line* const line =
        taken == channels_.end() ? nullptr : line_to(taken->second->peer().life.node);
    return line != nullptr && line->session.get() == &session ? line : nullptr;
}

// These two return false if the session has ended. The listener calls no participant, because that
// may wait for something that only the end of the session releases.
bool Peers::hear_traffic(Line& line, Packets packets, Heard& heard, Lock& lock) {
    const std::shared_ptr<CallChannel> channel = line.channel;
    const bool is_known = line.known == line.peer;
    line.visitors += is_known ? 1 : 0;
    lock.unlock();
    const Result<void> done = listener_.on_traffic({channel, packets, is_known}, heard);
    if (!done) channel->session().end(done.error().message);
    lock.lock();
    if (is_known && --line.visitors == 0) changed_.notify_all();
    return done.has_value();
}

bool Peers::hear_control(const std::shared_ptr<Session>& session, std::string_view bytes,
                         Heard& heard) {
    const std::optional<v1::Packet> packet = parse_packet(bytes);
    if (!packet) {
        const std::string why = "a packet is malformed";
        manager_->admission().refuse(node::Refused::malformed, Errc::invalid_argument, why);
        session->end(why);
        return false;
    }
    Lock lock(mutex_);
    if (!channels_.contains(session.get())) {
        const std::string why = called(session, *packet);
        if (why.empty()) return true;
        session->end(why);
        ways_->on_failure(session, why);
        return false;
    }
    Line* const line = line_of(*session);
    if (line == nullptr) return false;
    if (packet->has_piece()) return hear_piece(*line, packet->piece(), lock), true;
    if (packet->has_evidence() || packet->has_finding())
        return check_restore(session, line->peer.life.node, *packet), true;
    line->drains |= packet->drains();
    if (packet->has_ready()) {
        line->is_ready = true;
        post_all(std::exchange(line->held, {}));
        changed_.notify_all();
    }
    return hear_traffic(*line, {&bytes, 1}, heard, lock);  // It may have messages as well.
}

// A task does the work, because it reads the log and calls the program's handler for alarms.
void Peers::check_restore(const std::shared_ptr<Session>& session, NodeId peer,
                          const v1::Packet& packet) {
    const auto evidence = packet.has_evidence() ? decode(packet.evidence()) : std::nullopt;
    const auto finding = packet.has_finding() ? decode(packet.finding()) : std::nullopt;
    if (!peer.has_log() || (!evidence && !finding))
        return session->end("malformed message about a restore");
    manager_->executor().run_soon([=, self = shared_from_this(), weak = std::weak_ptr(session)] {
        node::RestoreCheck& check = self->manager_->restore_check();
        if (finding) return check.on_finding(peer, *finding);
        v1::Packet answer;
        encode(check.on_evidence(peer, *evidence), *answer.mutable_finding());
        const std::lock_guard lock(self->mutex_);
        const Line* const line = self->line_to(peer);
        if (line != nullptr && line->session == weak.lock()) line->session->send(answer);
    });
}

void Peers::hear_piece(const Line& carrier, const v1::Piece& piece, Lock& lock) {
    if (is_closing_ && piece.has_open()) return;
    const auto tunnel =
        relay_->hear(carrier.session, piece, is_serving_ && carrier.peer.life.node.has_log());
    if (!tunnel) return;
    if (piece.has_open()) sessions_.insert(tunnel);
    lock.unlock();
    if (piece.has_data()) tunnel->take(piece.data());
}

void Peers::hear_end(const std::shared_ptr<Session>& session, const std::string& why) {
    Lock lock(mutex_);
    if (const auto taken = channels_.find(session.get()); taken != channels_.end()) {
        const std::shared_ptr<CallChannel> channel = taken->second;
        lock.unlock();
        channel->on_session_end(why);
        lock.lock();
    }
    sessions_.erase(session);
    callers_.erase(session.get());
    relay_->hear_end(session);
    changed_.notify_all();
    ways_->on_failure(session, why);
    const auto taken = channels_.extract(session.get());
    if (!taken) return;
    const auto line = lines_.find(taken.mapped()->peer().life.node);
    if (line == lines_.end()) return;
    if (line->second.channel == taken.mapped()) line->second.channel = nullptr;
    if (line->second.session != session) return;
    line->second.session = nullptr;
    ways_->on_session_end(line->second.address, why);
    start_to_tend(line->first, line->second);
}

// --- messages -----------------------------------------------------------------------------------

void Peers::send(NodeId to, const commit::Message& message, uint64_t key) {
    Lock lock(mutex_);
    if (manager_ == nullptr) return;  // it says all again to whom it meets
    if (Line* line = line_to(to)) {
        if (line->channel != nullptr && line->channel->has_unsent_requests() &&
            line->channel->defers(std::visit([](const auto& one) { return one.tid; }, message),
                                  [this, to, message, key] { send(to, message, key); }))
            return;
        const std::shared_ptr<Session> session = line->session;
        if (session->threads() == nullptr || !line->is_ready || line->known != line->peer)
            return post(*line, {to, message, key});
        lock.unlock();
        return outbox_->write(*session, message, key);
    }
    if (Letter letter{to, message, key}; ways_->take_for_later(letter)) return;
    lock.unlock();
    manager_->remote().undelivered(to, message);
}

void Peers::send_packet(NodeId to, std::string_view packet) {
    const std::lock_guard lock(mutex_);
    const Line* const line = line_to(to);
    if (line != nullptr && line->is_ready && line->known == line->peer)
        line->session->send_bytes(packet, {}, Urgency::immediate);
}

void Peers::post(Line& line, Letter letter) {
    // An older release would end the session. It takes part as before, without the notice.
    if (!line.peer.knows_hand_over && std::holds_alternative<commit::HandedOver>(letter.message))
        return;
    // No message overtakes this node's Ready. The other node could not answer it before that.
    if (!line.is_ready || line.known != line.peer) return line.held.push_back(std::move(letter));
    outbox_->post(line.session, std::move(letter));
}

// Those that have waited for a session: now there is one, or none.
void Peers::post_all(std::vector<Letter> letters) {
    std::vector<Letter> lost;
    for (Letter& letter : letters) {
        if (Line* line = line_to(letter.to))
            post(*line, std::move(letter));
        else
            lost.push_back(std::move(letter));
    }
    if (lost.empty()) return;
    manager_->executor().run_soon([manager = manager_, lost = std::move(lost)] {
        for (const Letter& letter : lost) manager->remote().undelivered(letter.to, letter.message);
    });
}

void Peers::drains() {
    std::lock_guard lock(mutex_);
    if (std::exchange(is_draining_, true)) return;
    v1::Packet packet;
    packet.set_drains(true);
    for (const auto& [node, line] : lines_)  // the others hear it with Ready
        if (line.session && line.known == line.peer) line.session->send(packet);
}

// --- addresses ----------------------------------------------------------------------------------

void Peers::introduce(const commit::ReportList& reports, Addresses& addresses) const {
    const auto add = [&](NodeId node) {
        if (node == manager_->life().node || addresses.contains(node)) return;
        const std::lock_guard lock(mutex_);
        ways_->introduce(node, addresses);
    };
    for (const commit::Report& report : reports) {
        add(report.node.node);
        for (const commit::Edge& edge : report.made) add(edge.node.node);
    }
}

void Peers::hear_of(Addresses addresses, NodeId from) {
    for (auto& [node, where] : addresses) {
        where.via.insert(where.via.begin(), from);
        const std::lock_guard lock(mutex_);
        ways_->learn(node, where);
    }
}

void Peers::give_up(NodeId node) {
    const std::lock_guard lock(mutex_);
    if (ways_) ways_->give_up(node);
}

// --- who is there -------------------------------------------------------------------------------

// Null: there is no session.
Peers::Line* Peers::line_to(NodeId node) {
    const auto line = lines_.find(node);
    return line != lines_.end() && line->second.session ? &line->second : nullptr;
}

Ways::Sessions::State Peers::state_of(NodeId node) {
    const Line* const line = line_to(node);
    return line == nullptr ? State::none : line->is_ready ? State::ready : State::beginning;
}

bool Peers::is_linked(NodeId node) const {
    std::lock_guard lock(mutex_);
    const auto line = lines_.find(node);
    return line != lines_.end() && line->second.session && line->second.known;
}

bool Peers::is_draining(NodeId node) const {
    std::lock_guard lock(mutex_);
    const auto line = lines_.find(node);
    return line != lines_.end() && line->second.drains;
}

std::optional<Peer> Peers::at(const std::string& address) const {
    const auto line = lines_.find(ways_->status_of(address).node);
    const bool is_there = line != lines_.end() && line->second.session && line->second.is_ready;
    return is_there ? line->second.known : std::nullopt;
}

std::optional<Peer> Peers::find(const std::string& address) const {
    std::lock_guard lock(mutex_);
    return at(address);
}

std::optional<Peer> Peers::find(NodeId node) const {
    std::lock_guard lock(mutex_);
    const auto line = lines_.find(node);
    return line != lines_.end() && line->second.session ? line->second.known : std::nullopt;
}

std::string Peers::last_failure(const std::string& address) const {
    std::lock_guard lock(mutex_);
    const std::string why(ways_->status_of(address).why);
    return why.empty() ? "" : ": " + why;
}

std::vector<std::shared_ptr<CallChannel>> Peers::channels() const {
    const std::lock_guard lock(mutex_);
    std::vector<std::shared_ptr<CallChannel>> all;
    for (const auto& [session, channel] : channels_) all.push_back(channel);
    return all;
}

Result<std::shared_ptr<CallChannel>> Peers::channel_at(const std::string& address) const {
    std::lock_guard lock(mutex_);
    const Ways::Status status = ways_->status_of(address);
    if (!status.is_configured) return not_configured(address);
    if (const auto found = lines_.find(status.node); found != lines_.end())
        if (const Line& line = found->second;
            line.session && line.is_ready && line.known && !line.session->is_relayed())
            return line.channel;
    const std::string why(status.why);
    return fail(Errc::unavailable,
                "no node answers at " + address + (why.empty() ? "" : ": ") + why);
}

Result<void> Peers::wait_for(const std::string& address, milliseconds time) const {
    Lock lock(mutex_);
    if (!ways_->status_of(address).is_configured) return not_configured(address);
    if (changed_.wait_for(lock, time, [&] { return at(address).has_value(); })) return {};
    const std::string why(ways_->status_of(address).why);
    return fail(Errc::timed_out,
                "no node answers at '" + address + (why.empty() ? "'" : "': " + why));
}

bool Peers::during(const NodeLife& peer, uint64_t session, const std::function<void()>& what) {
    Lock lock(mutex_);
    const auto found = lines_.find(peer.node);
    if (found == lines_.end()) return false;
    Line& line = found->second;
    if (!line.session || !line.known || line.known->life != peer || line.known->session != session)
        return false;
    ++line.visitors;
    lock.unlock();
    what();
    lock.lock();
    if (--line.visitors == 0) changed_.notify_all();
    return true;
}

}  // namespace cinnabar::ipc
