#include "ipc/core/routes.hpp"

#include <algorithm>
#include <utility>

#include "base/check.hpp"
#include "ipc/core/mutant.hpp"

namespace cinnabar::ipc {

namespace {

using std::chrono::milliseconds;

// The pause between two attempts is short for as long as a restart may take.
constexpr milliseconds kPauseShort{25}, kPauseLong{250};
constexpr uint32_t kShortPauses = 400;
// A node without a log is given up after so many attempts, which take some minutes.
constexpr uint32_t kAttemptsWithoutLog = kShortPauses + 800;
constexpr milliseconds kAnswerMax{2000};

}  // namespace

// A logged address is dialled also with `peers_only`, because a node may be in doubt there.
void Routes::open(const std::vector<std::string>& configured,
                  const std::vector<AddressRecord>& logged) {
    for (const std::string& address : configured) target_at(address).is_configured = true;
    for (const AddressRecord& record : logged) {
        if (route_at(record.address).empty() && !out_.may_dial(record.address)) continue;
        if (!target_at(record.address).records.emplace(record.node, record.lsn).second)
            out_.drop_address_record(record.lsn);
    }
    for (auto& [address, target] : targets_) dial(target);
}

// A node that has answered there before is asked again, because another identity may be expected.
void Routes::add(const std::string& address) {
    Target& target = target_at(address);
    target.is_configured = true;
    target.is_retired = false;
    target.node = {};
    target.failures = 0;
    dial(target);
}

std::optional<NodeId> Routes::retire(const std::string& address) {
    const auto target = targets_.find(address);
    if (target == targets_.end() || !target->second.is_configured) return {};
    target->second.is_retired = true;
    return target->second.last_node;
}

void Routes::remove(const std::string& address, bool may_be_in_doubt) {
    const auto found = targets_.find(address);
    if (found == targets_.end() || !found->second.is_retired) return;
    Target& target = found->second;
    target.is_configured = false;
    target.awaits_return = may_be_in_doubt;
}

Routes::Status Routes::status_of(const std::string& address) const {
    const auto target = targets_.find(address);
    if (target == targets_.end()) return {};
    return {target->second.is_configured && !target->second.is_retired, target->second.node,
            target->second.why};
}

// --- Finding a node -----------------------------------------------------------------------------

void Routes::introduce(NodeId node, Addresses& addresses) const {
    const auto target = std::ranges::find_if(targets_, [&](const auto& one) {
        return one.second.node == node && !one.second.is_detour();
    });
    if (target != targets_.end())
        addresses.emplace(node, Whereabouts{target->first});
    else if (const Whereabouts* const heard = book_.find(node))
        addresses.emplace(node, *heard);
}

void Routes::learn(NodeId node, const Whereabouts& where) {
    book_.add(node, where, [this](NodeId first) { return has_session(first); });
}

bool Routes::take_for_later(Letter& letter) {
    Target* const target = target_for(letter.to);
    if (target != nullptr) hold(*target, std::move(letter));
    return target != nullptr;
}

// Returns null if no report has said where the node is.
Routes::Target* Routes::target_for(NodeId node) {
    const Whereabouts* const heard = book_.find(node);
    if (heard == nullptr) return nullptr;
    const bool may_dial = !peers_only_ && out_.may_dial(heard->address);
    return may_dial ? target_if_room(heard->address) : detour_to(node);
}

Routes::Target* Routes::detour_to(NodeId node) {
    const Route route = book_.route_to(node);
    return route.empty() || mutant(Mutant::no_detour) ? nullptr : target_if_room(address_of(route));
}

Routes::Target* Routes::target_if_room(const std::string& address) {
    const bool is_full = targets_.size() >= kAddressesMax && !targets_.contains(address);
    return is_closing_ || is_full ? nullptr : &target_at(address);
}

Routes::Target& Routes::target_at(const std::string& address) {
    const auto [found, is_new] = targets_.try_emplace(address);
    Target& target = found->second;
    if (!is_new) return target;
    target.address = address;
    target.route = route_at(address);
    if (target.is_detour()) target.node = target.route.back();
    return target;
}

// --- The log ------------------------------------------------------------------------------------

// After a detour, the node's address is tried again and again, because it may have failed once.
void Routes::choose_records(const std::string& address, Meeting& meeting) {
    const NodeId node = meeting.peer.life.node;
    const auto needs_record = [&](const Target& target) {
        return self_.has_log() && !target.is_configured && !target.records.contains(node) &&
               !mutant(Mutant::address_not_logged);
    };
    if (const auto used = targets_.find(address); used != targets_.end())
        if (needs_record(used->second)) meeting.address = address;
    Target* const direct = route_at(address).empty() ? nullptr : target_for(node);
    if (direct == nullptr || direct->is_detour() || mutant(Mutant::detour_is_final)) return;
    if (needs_record(*direct)) meeting.better_address = direct->address;
    dial_later(*direct);
}

// The record of another node with a log stays, because that node may come back here in doubt.
void Routes::on_logged(const AddressRecord& record) {
    Target& target = target_at(record.address);
    drop_records(target, [&](NodeId one) { return !one.has_log() || one == record.node; });
    target.records[record.node] = record.lsn;
    dial_later(target);  // Its last attempt may have failed before the record existed.
}

void Routes::give_up(NodeId node) {
    for (auto& [address, target] : targets_) {
        drop_records(target, [&](NodeId one) { return one == node; });
        target.awaits_return &= target.last_node != node;
    }
}

void Routes::drop_records(Target& target, const std::function<bool(NodeId)>& of) {
    for (const auto& [node, lsn] : target.records)
        if (of(node)) out_.drop_address_record(lsn);
    std::erase_if(target.records, [&](const auto& record) { return of(record.first); });
}

// --- Attempts -----------------------------------------------------------------------------------

void Routes::hold(Target& target, Letter letter) {
    target.held.push_back(std::move(letter));
    if (target.is_detour() && !has_session(target.route.front()))
        if (Target* const first = target_for(target.route.front())) dial(*first);
    dial(target);
}

// The attempt is over. A message for a node that has not answered at this address takes a detour.
void Routes::release(Target& target) {
    std::vector<Letter> rest;
    for (Letter& letter : std::exchange(target.held, {})) {
        const bool needs_detour = !target.is_detour() && !has_session(letter.to);
        if (Target* const detour = needs_detour ? detour_to(letter.to) : nullptr)
            hold(*detour, std::move(letter));
        else
            rest.push_back(std::move(letter));
    }
    host_.post_all(std::move(rest));
}

// Returns true if a session with the first node of the route is just beginning.
bool Routes::waits_for_first(const Route& route) const {
    if (const auto contact = host_.contact_with(route.front()); contact != Host::Contact::none)
        return contact == Host::Contact::beginning;
    const Whereabouts* const heard = book_.find(route.front());
    const auto first = heard == nullptr ? targets_.end() : targets_.find(heard->address);
    return first != targets_.end() && first->second.is_dialling && first->second.failures == 0;
}

void Routes::dial(Target& target) {
    if (is_closing_ || target.is_dialling) return;
    if (target.is_detour() && waits_for_first(target.route)) return dial_later(target);
    const SessionId attempt = host_.open_session(target.address, target.route);
    target.is_dialling = true;
    if (!mutant(Mutant::no_answer_timeout)) out_.start_timer(kAnswerMax, {target.address, attempt});
}

void Routes::dial_later(Target& target) {
    if (is_closing_ || std::exchange(target.is_pausing, true)) return;
    out_.start_timer(target.failures < kShortPauses ? kPauseShort : kPauseLong, {target.address});
}

void Routes::on_pause_end(const std::string& address) {
    const auto found = targets_.find(address);
    if (found == targets_.end()) return;
    Target& target = found->second;
    target.is_pausing = false;
    if (target.is_retired && !target.is_wanted() && target.held.empty() && !target.is_dialling &&
        !has_session(target.node)) {
        out_.forget_address(address);
        targets_.erase(found);
    } else if (!has_session(target.node)) {
        dial(target);
    } else if (!target.is_dialling) {
        release(target);
    }
}

// The node may come back elsewhere, and another one may answer here.
void Routes::dial_again(NodeId lost) {
    for (auto& [address, target] : targets_) {
        if (target.node != lost) continue;
        if (!target.is_detour()) target.node = {};
        if (!target.is_dialling && !mutant(Mutant::not_dialled_again)) dial_later(target);
    }
}

bool Routes::on_answer(const std::string& address, NodeId node,
                       const std::function<void()>& accept) {
    Target& target = targets_.at(address);
    CNB_CHECK(target.is_dialling);
    if (target.is_detour() && target.node != node) return false;
    target.is_dialling = false;
    target.awaits_return = false;
    target.failures = 0;
    accept();
    target.node = target.last_node = node;
    release(target);
    return true;
}

void Routes::on_session_end(const std::string& address, const std::string& why) {
    if (const auto target = targets_.find(address); target != targets_.end())
        target->second.why = why;
}

void Routes::on_failure(const std::string& address, const std::string& why) {
    Target& target = targets_.at(address);
    CNB_CHECK(target.is_dialling);
    target.is_dialling = false;
    target.why = why;
    if (target.failures++ == 0 && !is_closing_)
        out_.notice("no session with " + address + ": " + why);
    release(target);
    if (target.failures > kAttemptsWithoutLog)
        drop_records(target, [](NodeId node) { return !node.has_log(); });
    if (target.is_wanted() || is_closing_) return dial_later(target);
    // The first node of a detour may have the same address, and is being dialled there now.
    if (target.is_dialling) return;
    out_.forget_address(address);
    targets_.erase(address);
}

}  // namespace cinnabar::ipc
