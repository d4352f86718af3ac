#include "ipc/session/peers.hpp"

#include <algorithm>
#include <utility>

#include "base/memory_shortage.hpp"
#include "ipc/link/tunnel.hpp"

namespace cinnabar::ipc {

namespace {

using std::chrono::milliseconds;

tl::unexpected<Error> not_configured(const std::string& address) {
    return fail(Errc::invalid_argument, "'" + address +
                                            "' is not a peer of this node, or is being removed: "
                                            "add it to `peers`, or call add_peer");
}

std::string cause_of(const Routes::Status& status) {
    return status.why.empty() ? "" : ": " + std::string(status.why);
}

Error no_answer_at(const Peers& peers, const std::string& address) {
    return fail(Errc::timed_out,
                "no node answers at '" + address + "'" + peers.last_failure(address))
        .value();
}

// The first field tells. The first byte of the fields from 16 on also has its highest bit set, so
// the fields 32, 48 and so on pass for traffic too, and the inbox ignores them.
bool is_traffic(std::string_view packet) {
    const int field = static_cast<unsigned char>(packet.front()) >> 3;
    return field == v1::Packet::kMessagesFieldNumber ||
           field == v1::Packet::kAddressesFieldNumber || field == v1::Packet::kRequestFieldNumber ||
           field == v1::Packet::kResponseFieldNumber || field == v1::Packet::kTurnsFieldNumber ||
           field == v1::Packet::kAbandonedFieldNumber || field == v1::Packet::kLockProbeFieldNumber;
}

}  // namespace

void Peers::open(node::Manager& manager, Executor& executor, Setup setup) {
    setup.self.life = manager.life();
    setup.self.can_coordinate = manager.can_coordinate();
    setup.self.restored = manager.restore_check().restored();
    if (manager.node_log().has_pool()) setup.self.pool = manager.node_log().pool().short_id();
    setup.self.runs = manager.run_history().earlier_runs();
    std::vector<AddressRecord> logged;
    for (const auto& [lsn, bytes] : manager.node_log().metadata(node::kAddress))
        if (auto record = node::decode_address(bytes))
            logged.push_back({lsn, record->node, std::move(record->address)});
    const Lock lock(mutex_);
    manager_ = &manager;
    executor_ = &executor;
    setup_ = std::move(setup);
    outbox_.emplace(manager.life().node, manager.run_history(),
                    std::bind_front(&Host::post, &host_), std::bind_front(&Peers::introduce, this));
    core_.emplace(setup_.self, setup_.peers_only, static_cast<SessionEffects&>(*this));
    core_->routes().open(setup_.addresses, logged);
}

void Peers::close(milliseconds farewell) {
    const auto has_channel = [](const auto& slot) { return slot.second->channel != nullptr; };
    const auto is_in_use = [](const auto& dialer) { return dialer.second->is_in_use(); };
    Lock lock(mutex_);
    if (!core_) return;
    changed_.wait_for(lock, farewell, [&] { return !core_->holds_messages(); });
    lock.unlock();
    outbox_->close();
    lock.lock();
    is_closing_ = true;
    core_->close();
    for (const auto& slot : slots_)
        if (has_channel(slot)) slot.second->session->close();
    changed_.wait_for(lock, farewell, [&] { return std::ranges::none_of(slots_, has_channel); });
    for (const auto& [id, slot] : slots_) slot->session->end("this node is shutting down");
    changed_.wait(lock, [&] { return slots_.empty() && !core_->is_telling_manager(); });
    while (std::ranges::any_of(dialers_, is_in_use)) changed_.wait_for(lock, milliseconds(1));
}

// --- Events of the links ------------------------------------------------------------------------

// Nothing can fail once the session exists, so each one that this node opens has a slot.
void Peers::add_slot(SessionId id, const std::function<std::shared_ptr<Session>()>& make) {
    decltype(slots_) prepared{{id, std::make_shared<SessionSlot>()}};
    SessionSlot& slot = *prepared.begin()->second;
    slot.id = id;
    slot.session = make();
    slot.session->slot = &slot;
    slots_.merge(prepared);
}

void Peers::hear_begin(const std::shared_ptr<Session>& session) {
    const OnMemoryShortage waits(OnMemoryShortage::wait);
    const Lock lock(mutex_);
    add_slot(core_->on_accepted(session->threads() != nullptr), [&] { return session; });
    if (is_closing_) session->end("this node is shutting down");
}

// A session that was just dialled may get its slot only while its reader waits for the mutex.
Heard Peers::hear(const std::shared_ptr<Session>& session, Packets packets) {
    const OnMemoryShortage waits(OnMemoryShortage::wait);
    Heard heard;
    for (bool goes_on = true; goes_on && !packets.empty();) {
        SessionSlot* const slot = session->slot;
        size_t count = 0;
        if (slot != nullptr && slot->channel)
            while (count < packets.size() && is_traffic(packets[count])) ++count;
        goes_on = count == 0 ? hear_control(*session, packets.front(), heard)
                             : hear_traffic(*slot, packets.first(count), heard);
        packets = packets.subspan(std::max<size_t>(count, 1));
    }
    return heard;
}

// These two return false if the session has ended. The host calls no participant, because that may
// wait for something that only the end of the session releases.
bool Peers::hear_traffic(SessionSlot& slot, Packets packets, Heard& heard) {
    const std::shared_lock visit(slot.visit);
    const Result<void> done = host_.on_traffic({*slot.channel, packets, slot.is_known}, heard);
    if (!done) slot.session->end(done.error().message);
    return done.has_value();
}

bool Peers::hear_control(Session& session, std::string_view bytes, Heard& heard) {
    using Kind = Sessions::Arrival::Kind;
    const std::optional<v1::Packet> packet = parse_packet(bytes);
    Lock lock(mutex_);
    if (session.slot == nullptr) return session.end("out of memory"), false;
    SessionSlot& slot = *session.slot;
    if (!packet) {
        const std::string why = "a packet is malformed";
        refuse(node::Refused::malformed, Errc::invalid_argument, why);
        slot.session->end(why);
        return false;
    }
    const Sessions::Arrival arrival = core_->on_packet(slot.id, *packet, is_serving_);
    arrivals_.end_if([this](const auto& address) { return ready_at(address).is_ready; });
    changed_.notify_all();
    if (arrival.kind == Kind::order) host_.on_order(slot.session, packet->order());
    const std::shared_ptr<Session> tunnel =
        arrival.tunnel == kNoSession ? nullptr : slots_.at(arrival.tunnel)->session;
    lock.unlock();
    if (tunnel) dynamic_cast<Tunnel&>(*tunnel).take(packet->piece().data());
    if (arrival.kind != Kind::traffic) return arrival.kind != Kind::ended;
    if (!packet->has_evidence() && !packet->has_finding())
        return hear_traffic(slot, {&bytes, 1}, heard);
    check_restore(slot, *packet);
    return true;
}

// A task does the work, because it reads the log and calls the program's handler for alarms.
void Peers::check_restore(const SessionSlot& slot, const v1::Packet& packet) {
    const NodeId peer = slot.channel->peer().life.node;
    const auto evidence = packet.has_evidence() ? decode(packet.evidence()) : std::nullopt;
    const auto finding = packet.has_finding() ? decode(packet.finding()) : std::nullopt;
    if (!peer.has_log() || (!evidence && !finding))
        return slot.session->end("malformed message about a restore");
    executor_->run_soon([this, peer, evidence, finding, id = slot.id] {
        node::RestoreCheck& check = manager_->restore_check();
        if (finding) return check.on_finding(peer, *finding);
        v1::Packet answer;
        encode(check.on_evidence(peer, *evidence), *answer.mutable_finding());
        const Lock lock(mutex_);
        if (slots_.contains(id)) send(id, answer);
    });
}

void Peers::hear_end(const std::shared_ptr<Session>& session, const std::string& why) {
    const OnMemoryShortage waits(OnMemoryShortage::wait);
    Lock lock(mutex_);
    if (session->slot == nullptr) return;  // hear_begin() has run out of memory.
    const SessionSlot& slot = *session->slot;
    if (slot.channel) {
        lock.unlock();
        slot.channel->on_session_end(why);
        lock.lock();
    }
    const SessionId id = slot.id;
    core_->on_end(id, why);
    slots_.erase(id);
    changed_.notify_all();
}

// --- Effects ------------------------------------------------------------------------------------

void Peers::dial(SessionId id, const std::string& address) {
    auto dialer = dialers_.find(address);
    if (dialer == dialers_.end()) dialer = dialers_.emplace(address, host_.dialer(address)).first;
    add_slot(id, [&] { return dialer->second->open(*this); });
}

void Peers::open_tunnel(SessionId id, const Leg& leg, bool is_opener) {
    add_slot(id, [&] {
        return Tunnel::make({*this, *executor_, manager_->admission(), setup_.seals},
                            leg.carrier == kNoSession ? nullptr : slots_.at(leg.carrier)->session,
                            leg.tunnel, is_opener ? Side::opens : Side::answers);
    });
}

void Peers::post(SessionId id, Letter letter) {
    outbox_->post(slots_.at(id)->session, std::move(letter));
}

void Peers::start_timer(milliseconds time, SessionTimer timer) {
    executor_->run_at(executor_->now() + time, [timer = std::move(timer), weak = weak_from_this()] {
        const auto peers = weak.lock();
        if (!peers) return;
        const Lock lock(peers->mutex_);
        peers->core_->on_timer(timer);
    });
}

void Peers::on_taken(SessionId id, const Peer& peer) {
    SessionSlot& slot = *slots_.at(id);
    slot.channel = host_.on_session(slot.session, peer);
    perhaps_in_doubt_.erase(peer.life.node);  // It will inquire.
    if (peer.life.node.has_log()) manager_->known_pools().accept(peer.life.node, pool_of(peer));
}

void Peers::alarm(const std::string& text) {
    executor_->run_soon([manager = manager_, text] { manager->reporter().alarm(text); });
}

void Peers::meet(Meeting meeting) {
    executor_->run_soon([this, meeting = std::move(meeting)] { run_meeting(meeting); });
}

void Peers::run_meeting(const Meeting& meeting) {
    const Peer& peer = meeting.peer;
    // No node depends on the better address. It comes first, because a crash that left only the
    // route would keep the session relayed for good.
    (void)log_address(peer.life.node, meeting.better_address);
    const Result<void> met = log_address(peer.life.node, meeting.address).map([&] {
        manager_->run_history().log_run(run_of(setup_.self));
        manager_->known_pools().save(peer.life.node);
        manager_->remote().peer_found(peer.life);
    });
    // Such nodes can work together, so that a deployment can move to etcd one node at a time.
    if (met && setup_.self.register_id != 0 && peer.register_id == 0 && peer.life.node.has_log())
        manager_->reporter().alarm("node " + text_of(peer.life.node) +
                                   " does not use etcd, so transactions with it block while their "
                                   "coordinator is down: configure etcd there");
    const auto evidence =
        met ? manager_->restore_check().on_session(peer.life, peer.restored) : std::nullopt;
    const Lock lock(mutex_);
    if (const auto slot = slots_.find(meeting.session); met && slot != slots_.end())
        slot->second->is_known = true;
    if (core_->on_met(meeting, met) && evidence) {
        v1::Packet packet;
        encode(*evidence, *packet.mutable_evidence());
        send(meeting.session, packet);
    }
    arrivals_.end_if([this](const auto& address) { return ready_at(address).is_ready; });
    changed_.notify_all();
}

Result<void> Peers::log_address(NodeId node, const std::string& address) {
    if (address.empty()) return {};
    return manager_->node_log()
        .add_metadata(node::kAddress, encode(node::Address{node, address}))
        .map([&](Lsn lsn) {
            const Lock lock(mutex_);
            core_->routes().on_logged({lsn, node, address});
        });
}

// A session that has ended before it was met has no slot, and has had no visitor.
void Peers::lose(SessionId id, const NodeLife& peer) {
    const auto found = slots_.find(id);
    const std::shared_ptr<SessionSlot> slot = found == slots_.end() ? nullptr : found->second;
    if (slot) slot->is_known = false;
    executor_->run_soon([this, slot, peer] {
        if (slot) const std::lock_guard last_visitor_has_left(slot->visit);
        const bool was_busy =
            peer.node.has_log() && manager_->remote().transactions_with(peer.node) != 0;
        manager_->remote().peer_lost(peer);
        manager_->known_pools().save(peer.node);
        const Lock lock(mutex_);
        if (was_busy) perhaps_in_doubt_.insert(peer.node);
        core_->on_lost(peer.node);
        changed_.notify_all();
    });
}

void Peers::undelivered(std::vector<Letter> letters) {
    executor_->run_soon([manager = manager_, letters = std::move(letters)] {
        for (const Letter& letter : letters)
            manager->remote().undelivered(letter.to, letter.message);
    });
}

// --- Messages and addresses ---------------------------------------------------------------------

void Peers::send(NodeId to, const commit::Message& message, uint64_t key) {
    Lock lock(mutex_);
    if (!core_) return;  // The manager repeats its messages to each node that it meets.
    const auto* const ended = std::get_if<commit::Ended>(&message);
    if (ended != nullptr && ended->outcome == Outcome::aborted && to.has_log())
        perhaps_in_doubt_.insert(to);
    const Sessions::Met met = core_->met(to);
    // The message may wait until the node has been dialled, but the commit's owner must not.
    const bool releases_owner = ended != nullptr && ended->wants_applied && met.peer == nullptr;
    if (met.is_ready) {
        const std::shared_ptr<Channel> channel = slots_.at(met.session)->channel;
        if (channel->has_unsent_requests() &&
            channel->defers(subject_of(message),
                            [this, to, message, key] { send(to, message, key); }))
            return;
        if (channel->session().threads() != nullptr) {
            lock.unlock();
            return outbox_->write(channel->session(), message, key);
        }
    }
    if (core_->send({to, message, key}) && !releases_owner) return;
    lock.unlock();
    manager_->remote().undelivered(to, message);
}

void Peers::send_packet(NodeId to, std::string_view packet) {
    const Lock lock(mutex_);
    if (const Sessions::Met met = core_->met(to); met.is_ready)
        session_of(met.session).send_bytes(packet, {}, Urgency::immediate);
}

bool Peers::send_probe(NodeId to, const LockProbe& probe) {
    ProtoWriter packet;
    encode(probe, packet);
    const Lock lock(mutex_);
    const Sessions::Met met = core_ ? core_->met(to) : Sessions::Met{};
    if (met.peer == nullptr || !met.peer->knows_lock_probes) return false;
    // A probe that is dropped here is repeated later.
    if (met.is_ready && !is_congested(met.session))
        session_of(met.session).send_bytes(packet.view(), {}, Urgency::notice);
    return true;
}

void Peers::drains() {
    const Lock lock(mutex_);
    core_->drain();
}

void Peers::introduce(const commit::ReportList& reports, Addresses& addresses) const {
    const auto add = [&](NodeId node) {
        if (node == manager_->life().node || addresses.contains(node)) return;
        const Lock lock(mutex_);
        core_->routes().introduce(node, addresses);
    };
    for (const commit::Report& report : reports) {
        add(report.node.node);
        for (const commit::Edge& edge : report.made) add(edge.node.node);
    }
}

void Peers::hear_of(const Addresses& addresses, NodeId from) {
    for (const auto& [node, heard] : addresses) {
        Whereabouts where = heard;
        where.via.insert(where.via.begin(), from);
        const Lock lock(mutex_);
        core_->routes().learn(node, where);
    }
}

Result<void> Peers::add(const std::string& address, const std::function<Result<void>()>& prepare) {
    const OnMemoryShortage waits(OnMemoryShortage::wait);
    const Lock lock(mutex_);
    if (core_->routes().status_of(address).is_configured)
        return fail(Errc::already_exists, "'" + address + "' is a peer of this node already");
    return prepare().map([&] { core_->routes().add(address); });
}

// A node that has prepared may know no address of this one, and so depends on being dialled.
Result<void> Peers::remove(const std::string& address) {
    Lock lock(mutex_);
    const std::optional<NodeId> node = core_->routes().retire(address);
    if (!node) return fail(Errc::not_found, "'" + address + "' is not a peer of this node");
    const Error removed = not_configured(address).value();
    arrivals_.end_if([&](const auto& one) { return one == address; }, &removed);
    lock.unlock();
    // If no node has answered since the restart, any that is absent may be there.
    const bool is_unknown =
        *node == NodeId{} && manager_->node_log().has_pool() && manager_->life().incarnation > 1;
    node::Remote& remote = manager_->remote();
    const NodeId there = is_unknown ? remote.absent_awaited_node().value_or(NodeId{}) : *node;
    if (const size_t open = there == NodeId{} ? 0 : remote.transactions_with(there); open != 0)
        return fail(Errc::working, std::to_string(open) + " transactions with node " +
                                       text_of(there) + " have not ended: remove '" + address +
                                       "' again later, or forget the node if it is gone for good");
    lock.lock();
    core_->routes().remove(address, is_unknown || perhaps_in_doubt_.contains(*node));
    return {};
}

void Peers::give_up(NodeId node) {
    const Lock lock(mutex_);
    perhaps_in_doubt_.erase(node);
    if (core_) core_->routes().give_up(node);
}

// --- Queries ------------------------------------------------------------------------------------

bool Peers::is_draining(NodeId node) const {
    const Lock lock(mutex_);
    return core_->is_draining(node);
}

Sessions::Met Peers::ready_at(const std::string& address) const {
    const Sessions::Met met = core_->met(core_->routes().status_of(address).node);
    return met.is_ready ? met : Sessions::Met{};
}

std::optional<Peer> Peers::find(const std::string& address) const {
    const Lock lock(mutex_);
    const Peer* const peer = ready_at(address).peer;
    return peer == nullptr ? std::nullopt : std::optional(*peer);
}

std::optional<Peer> Peers::find(NodeId node) const {
    const Lock lock(mutex_);
    const Peer* const peer = core_ ? core_->met(node).peer : nullptr;
    return peer == nullptr ? std::nullopt : std::optional(*peer);
}

std::string Peers::last_failure(const std::string& address) const {
    const Lock lock(mutex_);
    return cause_of(core_->routes().status_of(address));
}

std::vector<std::shared_ptr<Channel>> Peers::channels() const {
    const Lock lock(mutex_);
    std::vector<std::shared_ptr<Channel>> all;
    for (const auto& [id, slot] : slots_)
        if (slot->channel) all.push_back(slot->channel);
    return all;
}

Result<std::shared_ptr<Channel>> Peers::channel_at(const std::string& address) const {
    const Lock lock(mutex_);
    const Routes::Status status = core_->routes().status_of(address);
    if (!status.is_configured) return not_configured(address);
    if (const Sessions::Met met = core_->met(status.node); met.is_ready)
        if (const SessionSlot& slot = *slots_.at(met.session); !slot.session->is_relayed())
            return slot.channel;
    return fail(Errc::unavailable, "no node answers at " + address + cause_of(status));
}

Result<std::shared_ptr<detail::SteppedWait>> Peers::expect(const std::string& address) const {
    auto wait = std::make_shared<detail::SteppedWait>(
        [this, address] { return no_answer_at(*this, address); });
    const Lock lock(mutex_);
    if (!core_->routes().status_of(address).is_configured) return not_configured(address);
    if (ready_at(address).is_ready) {
        wait->end({});
        return wait;
    }
    arrivals_.add(address, wait);
    return wait;
}

Result<void> Peers::wait_for(const std::string& address, milliseconds time) const {
    return expect(address).and_then(
        [&](const auto& wait) { return wait->sleep(manager_->waits().deadline_after(time)); });
}

Result<PendingWait> Peers::wait_for(const std::string& address, milliseconds time,
                                    detail::SteppedWait::Done done) const {
    detail::Waits& waits = manager_->waits();
    return expect(address).and_then([&](const auto& wait) {
        return waits.enter().map(
            [&] { return wait->subscribe(waits, std::move(done), waits.deadline_after(time)); });
    });
}

bool Peers::during(const NodeLife& peer, uint64_t session, const std::function<void()>& what) {
    Lock lock(mutex_);
    const Sessions::Met met = core_->met(peer.node);
    if (met.peer == nullptr || met.peer->life != peer || met.peer->session != session) return false;
    const std::shared_ptr<SessionSlot> slot = slots_.at(met.session);
    lock.unlock();
    const std::shared_lock visit(slot->visit);
    if (!slot->is_known) return false;
    what();
    return true;
}

}  // namespace cinnabar::ipc
