#include "ipc/session/ways.hpp"

#include <algorithm>
#include <utility>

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

bool is_without_log(NodeId node) {
    return !node.has_log();
}

}  // namespace

Ways::Ways(Sessions& sessions, node::Manager& manager, const Trust& trust, Connect connect,
           bool peers_only)
    : sessions_(sessions),
      manager_(manager),
      trust_(trust),
      connect_(std::move(connect)),
      peers_only_(peers_only),
      book_(manager.life().node) {}

void Ways::open(const std::vector<std::string>& configured) {
    for (const std::string& address : configured) way_at(address).is_configured = true;
    recall_ways();
    for (auto& [address, way] : ways_) call(way);
}

bool Ways::has_dialer_in_use() const {
    return std::ranges::any_of(
        ways_, [](const auto& way) { return way.second.dialer && way.second.dialer->is_in_use(); });
}

Ways::Status Ways::status_of(const std::string& address) const {
    const auto way = ways_.find(address);
    if (way == ways_.end()) return {};
    return {way->second.is_configured, way->second.node, way->second.why};
}

// --- Finding a way ------------------------------------------------------------------------------

void Ways::introduce(NodeId node, Addresses& addresses) const {
    const auto way = std::ranges::find_if(
        ways_, [&](const auto& one) { return one.second.node == node && one.second.dialer; });
    if (way != ways_.end())
        addresses.emplace(node, Whereabouts{way->first});
    else if (const Whereabouts* const heard = book_.find(node))
        addresses.emplace(node, *heard);
}

void Ways::learn(NodeId node, const Whereabouts& where) {
    book_.add(node, where, [this](NodeId first) { return has_session(first); });
}

bool Ways::take_for_later(Letter& letter) {
    Way* const way = way_to(letter.to);
    if (way != nullptr) hold(*way, std::move(letter));
    return way != nullptr;
}

// Returns null if no report has said where the node is.
Ways::Way* Ways::way_to(NodeId node) {
    const Whereabouts* const heard = book_.find(node);
    if (heard == nullptr) return nullptr;
    const bool may_connect = !peers_only_ && trust_.check_address(heard->address);
    return may_connect ? way_if_room(heard->address) : detour_to(node);
}

Ways::Way* Ways::detour_to(NodeId node) {
    const Route route = book_.route_to(node);
    return route.empty() ? nullptr : way_if_room(address_of(route));
}

Ways::Way* Ways::way_if_room(const std::string& address) {
    if (is_closing_ || (ways_.size() >= kAddressesMax && !ways_.contains(address))) return nullptr;
    return &way_at(address);
}

Ways::Way& Ways::way_at(const std::string& address) {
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

void Ways::recall_ways() {
    for (const auto& [lsn, bytes] : manager_.node_log().metadata(node::kAddress)) {
        const auto noted = node::decode_address(bytes);
        // Also with peers_only: somebody may be in doubt there.
        if (!noted || (route_at(noted->address).empty() && !trust_.check_address(noted->address)))
            continue;
        if (!way_at(noted->address).notes.emplace(noted->node, lsn).second)
            manager_.node_log().drop_metadata(lsn);
    }
}

// Behind a detour the node's address is tried again and again: it may have failed but once.
Result<void> Ways::note(const std::string& address, NodeId node, Lock& lock) {
    if (auto noted = note_way(address, node, lock); !noted) return noted;
    const Way* const direct = route_at(address).empty() ? nullptr : way_to(node);
    if (direct == nullptr || !direct->dialer) return {};
    const std::string better = direct->address;
    (void)note_way(better, node, lock);  // nobody depends on this one
    call_later(way_at(better));
    return {};
}

// Gives the lock up while the log is forced.
Result<void> Ways::note_way(const std::string& address, NodeId node, Lock& lock) {
    auto way = ways_.find(address);
    if (way == ways_.end() || way->second.is_configured || way->second.notes.contains(node) ||
        manager_.node_log().log() == nullptr)
        return {};
    lock.unlock();
    const auto note =
        manager_.node_log().add_metadata(node::kAddress, encode(node::Address{node, address}));
    lock.lock();
    if (!note) return fail(note.error());
    Way& again = way_at(address);
    // One with a log may come back here, in doubt.
    drop_notes(again, [&](NodeId one) { return is_without_log(one) || one == node; });
    again.notes[node] = *note;
    return {};
}

// The next failure of its ways is their last.
void Ways::give_up(NodeId node) {
    for (auto& [address, way] : ways_) drop_notes(way, [&](NodeId one) { return one == node; });
}

void Ways::drop_notes(Way& way, const std::function<bool(NodeId)>& of) {
    for (const auto& [node, lsn] : way.notes)
        if (of(node)) manager_.node_log().drop_metadata(lsn);
    std::erase_if(way.notes, [&](const auto& note) { return of(note.first); });
}

// --- calling ------------------------------------------------------------------------------------

void Ways::hold(Way& way, Letter letter) {
    way.held.push_back(std::move(letter));
    if (!way.dialer && !has_session(way.route.front()))
        if (Way* first = way_to(way.route.front())) call(*first);
    call(way);
}

// The attempt is over. What is for a node that has not answered at this address takes a detour.
void Ways::release(Way& way) {
    std::vector<Letter> rest;
    for (Letter& letter : std::exchange(way.held, {})) {
        if (Way* detour = way.dialer && !has_session(letter.to) ? detour_to(letter.to) : nullptr)
            hold(*detour, std::move(letter));
        else
            rest.push_back(std::move(letter));
    }
    sessions_.post_all(std::move(rest));
}

// A session with its first node is just beginning.
bool Ways::waits_for_first(const Route& route) {
    if (const auto state = sessions_.state_of(route.front()); state != Sessions::State::none)
        return state == Sessions::State::beginning;
    const Whereabouts* const heard = book_.find(route.front());
    const auto way = heard == nullptr ? ways_.end() : ways_.find(heard->address);
    return way != ways_.end() && way->second.opening && way->second.failures == 0;
}

void Ways::call(Way& way) {
    if (is_closing_ || way.opening) return;
    if (!way.dialer && waits_for_first(way.route)) return call_later(way);
    way.opening = sessions_.open_session(way.dialer.get(), way.route);
    sessions_.in_a_while(kAnswerMax, [this, opening = std::weak_ptr(way.opening)] {
        const std::string why = "it did not answer within two seconds";
        const auto session = opening.lock();
        if (!session || !is_opening(session)) return;
        session->end(why);
        on_failure(session, why);
    });
}

Ways::Way* Ways::way_of(const std::shared_ptr<Session>& opening) {
    for (auto& [address, way] : ways_)
        if (way.opening == opening) return &way;
    return nullptr;
}

void Ways::call_later(Way& way) {
    if (is_closing_ || std::exchange(way.will_call, true)) return;
    const milliseconds pause = way.failures < kShortPauses ? kPauseShort : kPauseLong;
    sessions_.in_a_while(pause, [this, address = way.address] {
        const auto again = ways_.find(address);
        if (again == ways_.end()) return;
        again->second.will_call = false;
        if (!has_session(again->second.node))
            call(again->second);
        else if (!again->second.opening)
            release(again->second);
    });
}

// It may come back elsewhere, and another one here.
void Ways::call_again(NodeId lost) {
    for (auto& [address, way] : ways_) {
        if (way.node != lost) continue;
        if (way.dialer) way.node = {};
        if (!way.opening) call_later(way);
    }
}

bool Ways::on_answer(const std::shared_ptr<Session>& session, NodeId node,
                     const std::function<void(const std::string&)>& accept) {
    Way* const way = way_of(session);
    CNB_CHECK(way != nullptr);
    if (!way->dialer && way->node != node) return false;
    way->opening = nullptr;
    way->node = node;
    way->failures = 0;
    accept(way->address);
    release(*way);
    return true;
}

void Ways::on_session_end(const std::string& address, const std::string& why) {
    if (const auto way = ways_.find(address); way != ways_.end()) way->second.why = why;
}

void Ways::on_failure(const std::shared_ptr<Session>& session, const std::string& why) {
    Way* const found = way_of(session);
    if (found == nullptr) return;
    Way& way = *found;
    way.opening = nullptr;
    way.why = why;
    if (way.failures++ == 0 && !is_closing_)
        manager_.reporter().notice("no session with " + way.address + ": " + why);
    release(way);
    if (way.failures > kAttemptsWithoutLog) drop_notes(way, is_without_log);
    if (way.is_configured || !way.notes.empty() || is_closing_) return call_later(way);
    // The first node of a detour may have the same address, and is being called there now.
    if (!way.opening) ways_.erase(ways_.find(way.address));
}

}  // namespace cinnabar::ipc
