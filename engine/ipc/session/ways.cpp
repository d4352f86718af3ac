// The addresses at which this node opens sessions: those of its options, and those that it hears
// of.
//
// A coordinator speaks with every node of a transaction, also with those that others have called.
// So whoever passes on a report says where he has reached the nodes in it, and the first message
// for one of them opens a session. That node may then wait for an outcome without knowing any
// address: so the one that has answered is written down first, and later lives call there again.
//
// Where that node does not answer there, the session takes the way that the report has come:
// a detour, which is written down and called like an address.
#include <algorithm>
#include <utility>

#include "ipc/session/peers.hpp"

namespace cinnabar::ipc {

namespace {

using std::chrono::milliseconds;

// Between two attempts: short while a restart may take, then long.
constexpr milliseconds kPauseShort{25}, kPauseLong{250};
constexpr uint32_t kShortPauses = 400;
// Who has no log and is away so long, some minutes, is not looked for any more.
constexpr uint32_t kAttemptsWithoutLog = kShortPauses + 800;
// Who has not answered a hello by then is not there.
constexpr milliseconds kAnswerMax{2000};
// Of what others say.
constexpr size_t kAddressesMax = 4096;

bool is_without_log(NodeId node) {
    return !node.has_log();
}

}  // namespace

// --- hearsay ------------------------------------------------------------------------------------

void Peers::introduce(const std::vector<commit::Report>& reports, Addresses& addresses) const {
    const auto add = [&](NodeId node) {
        if (node == manager_->life().node || addresses.contains(node)) return;
        std::lock_guard lock(mutex_);
        const auto way = std::ranges::find_if(
            ways_, [&](const auto& one) { return one.second.node == node && one.second.dialer; });
        if (way != ways_.end())
            addresses.emplace(node, Whereabouts{way->first});
        else if (const auto heard = heard_.find(node); heard != heard_.end())
            addresses.insert(*heard);
    };
    for (const commit::Report& report : reports) {
        add(report.node.node);
        for (const commit::Edge& edge : report.made) add(edge.node.node);
    }
}

void Peers::hear_of(Addresses addresses, NodeId from) {
    for (auto& [node, where] : addresses) {
        where.via.insert(where.via.begin(), from);
        std::lock_guard lock(mutex_);
        const auto [known, is_new] = heard_.try_emplace(node, where);
        if (known->second == where && !is_new) continue;
        known->second.address = where.address;
        const Route route = route_to(node, where);
        if (route_to(node, known->second).empty() || (!route.empty() && line_to(route.front())))
            known->second.via = where.via;
        if (is_new) heard_in_order_.push_back(node);
        if (heard_in_order_.size() <= kAddressesMax) continue;
        heard_.erase(heard_in_order_.front());
        heard_in_order_.pop_front();
    }
}

// Behind the last one that cannot relay for this node. Empty: that is none.
Route Peers::route_to(NodeId node, const Whereabouts& where) const {
    const auto cannot = [&](NodeId one) { return !one.has_log() || one == manager_->life().node; };
    Route route(std::find_if(where.via.rbegin(), where.via.rend(), cannot).base(), where.via.end());
    route.push_back(node);
    return is_passable(route) ? route : Route{};
}

// To an address that is none of its options.
bool Peers::may_connect(const std::string& address) const {
    return !peers_only_ && trust_.check_address(address);
}

// Null: nobody has said where it is.
Peers::Way* Peers::way_to(NodeId node) {
    const auto heard = heard_.find(node);
    if (heard == heard_.end()) return nullptr;
    const std::string& address = heard->second.address;
    return may_connect(address) ? way_if_room(address) : detour_to(node);
}

Peers::Way* Peers::detour_to(NodeId node) {
    const auto heard = heard_.find(node);
    const Route route = heard == heard_.end() ? Route{} : route_to(node, heard->second);
    return route.empty() ? nullptr : way_if_room(address_of(route));
}

Peers::Way* Peers::way_if_room(const std::string& address) {
    if (is_closing_ || (ways_.size() >= kAddressesMax && !ways_.contains(address))) return nullptr;
    return &way_at(address);
}

Peers::Way& Peers::way_at(const std::string& address) {
    const auto [found, is_new] = ways_.try_emplace(address);
    Way& way = found->second;
    if (!is_new) return way;
    way.address = address;
    way.route = route_at(address);
    if (way.route.empty())
        way.dialer = connect_(address);
    else
        way.node = way.route.back();
    return way;
}

// --- in the log ---------------------------------------------------------------------------------

void Peers::recall_ways() {
    for (const auto& [lsn, bytes] : manager_->node_log().metadata(node::kAddress)) {
        const auto noted = node::decode_address(bytes);
        // Also with peers_only: somebody may be in doubt there.
        if (!noted || (route_at(noted->address).empty() && !trust_.check_address(noted->address)))
            continue;
        if (!way_at(noted->address).notes.emplace(noted->node, lsn).second)
            manager_->node_log().drop_metadata(lsn);
    }
}

// Behind a detour the node's address is tried again and again: it may have failed but once.
Result<void> Peers::note_ways(const std::string& address, NodeId node, Lock& lock) {
    if (auto noted = note_way(address, node, lock); !noted) return noted;
    const Way* const direct = route_at(address).empty() ? nullptr : way_to(node);
    if (direct == nullptr || !direct->dialer) return {};
    const std::string better = direct->address;
    (void)note_way(better, node, lock);  // nobody depends on this one
    call_later(way_at(better));
    return {};
}

// Gives the lock up while the log is forced.
Result<void> Peers::note_way(const std::string& address, NodeId node, Lock& lock) {
    auto way = ways_.find(address);
    if (way == ways_.end() || way->second.is_configured || way->second.notes.contains(node) ||
        manager_->node_log().log() == nullptr)
        return {};
    lock.unlock();
    const auto note =
        manager_->node_log().add_metadata(node::kAddress, encode(node::Address{node, address}));
    lock.lock();
    if (!note) return fail(note.error());
    Way& again = way_at(address);
    // One with a log may come back here, in doubt.
    drop_notes(again, [&](NodeId one) { return is_without_log(one) || one == node; });
    again.notes[node] = *note;
    return {};
}

// The next failure of its ways is their last.
void Peers::give_up(NodeId node) {
    std::lock_guard lock(mutex_);
    for (auto& [address, way] : ways_) drop_notes(way, [&](NodeId one) { return one == node; });
}

void Peers::drop_notes(Way& way, const std::function<bool(NodeId)>& of) {
    for (const auto& [node, lsn] : way.notes)
        if (of(node)) manager_->node_log().drop_metadata(lsn);
    std::erase_if(way.notes, [&](const auto& note) { return of(note.first); });
}

// --- calling ------------------------------------------------------------------------------------

void Peers::hold(Way& way, Letter letter) {
    way.held.push_back(std::move(letter));
    if (!way.dialer && !line_to(way.route.front()))
        if (Way* first = way_to(way.route.front())) call(*first);
    call(way);
}

// The attempt is over. What is for a node that has not answered at this address takes a detour.
void Peers::release(Way& way) {
    std::vector<Letter> rest;
    for (Letter& letter : std::exchange(way.held, {})) {
        if (Way* detour = way.dialer && !line_to(letter.to) ? detour_to(letter.to) : nullptr)
            hold(*detour, std::move(letter));
        else
            rest.push_back(std::move(letter));
    }
    post_all(std::move(rest));
}

// A session with its first node is just beginning.
bool Peers::waits_for_first(const Route& route) {
    if (const Line* line = line_to(route.front())) return !line->is_ready;
    const auto heard = heard_.find(route.front());
    const auto way = heard == heard_.end() ? ways_.end() : ways_.find(heard->second.address);
    return way != ways_.end() && way->second.opening && way->second.failures == 0;
}

void Peers::call(Way& way) {
    if (is_closing_ || way.opening) return;
    if (!way.dialer && waits_for_first(way.route)) return call_later(way);
    way.opening = way.dialer ? way.dialer->open(*this) : relay_->open(way.route);
    sessions_.insert(way.opening);
    way.opening->send(hello(draw_secret()));
    in_a_while(kAnswerMax, [opening = std::weak_ptr(way.opening)](Peers& peers) {
        const auto session = opening.lock();
        std::lock_guard lock(peers.mutex_);
        if (session && peers.way_of(session))
            peers.turn_away(session, "it did not answer within two seconds");
    });
}

Peers::Way* Peers::way_of(const std::shared_ptr<Session>& opening) {
    for (auto& [address, way] : ways_)
        if (way.opening == opening) return &way;
    return nullptr;
}

void Peers::call_later(Way& way) {
    if (is_closing_ || std::exchange(way.will_call, true)) return;
    const milliseconds pause = way.failures < kShortPauses ? kPauseShort : kPauseLong;
    in_a_while(pause, [address = way.address](Peers& peers) {
        std::lock_guard lock(peers.mutex_);
        const auto again = peers.ways_.find(address);
        if (again == peers.ways_.end()) return;
        again->second.will_call = false;
        if (!peers.line_to(again->second.node))
            peers.call(again->second);
        else if (!again->second.opening)
            peers.release(again->second);
    });
}

// It may come back elsewhere, and another one here.
void Peers::call_again(NodeId lost) {
    for (auto& [address, way] : ways_) {
        if (way.node != lost) continue;
        if (way.dialer) way.node = {};
        if (!way.opening) call_later(way);
    }
}

// Whoever answers there may have opened a session itself.
std::string Peers::answered(Way& way, const std::shared_ptr<Session>& session, const Peer& peer) {
    if (!way.dialer && way.node != peer.life.node) return "a different node answered";
    way.opening = nullptr;
    way.node = peer.life.node;
    way.failures = 0;
    const Line* line = line_to(peer.life.node);
    const bool is_second = line != nullptr && (line->session->is_relayed() == session->is_relayed()
                                                   ? line->peer.life == peer.life
                                                   : session->is_relayed());
    if (!is_second) take(session, peer, way.address);
    release(way);
    changed_.notify_all();
    return is_second ? "a session already exists" : "";
}

void Peers::unanswered(Way& way, const std::string& why) {
    way.opening = nullptr;
    way.why = why;
    if (way.failures++ == 0 && !is_closing_)
        manager_->reporter().notice("no session with " + way.address + ": " + why);
    release(way);
    if (way.failures > kAttemptsWithoutLog) drop_notes(way, is_without_log);
    if (way.is_configured || !way.notes.empty() || is_closing_) return call_later(way);
    // The first node of a detour may have the same address, and is being called there now.
    if (!way.opening) ways_.erase(ways_.find(way.address));
}

}  // namespace cinnabar::ipc
