#include "cluster.hpp"

#include <algorithm>
#include <sstream>
#include <utility>

#include "commit/describe.hpp"

namespace cinnabar::commit {

namespace {

constexpr ServiceId kService{1};

NodeLife first_life(const Plan& plan, uint64_t number) {
    const bool has_log = std::ranges::find(plan.without_log, number) == plan.without_log.end();
    return {{has_log ? number : number | NodeId::kWithoutLog}, 1};
}

constexpr NodeLife kRegister{{99}, 1};

// A node without a log is another one after each restart: 101 is the next life of 1.
constexpr uint64_t kNextLife = 100;

uint64_t number_of(NodeId node) {
    return (node.value & ~NodeId::kWithoutLog) % kNextLife;
}

void collect(const Work& work, std::set<uint64_t>& nodes) {
    nodes.insert(work.node);
    for (const Work& call : work.calls) collect(call, nodes);
}

}  // namespace

// Does in the cluster what a machine asks for.
class Outputs final : public Effects {
  public:
    Outputs(Cluster& cluster, Cluster::Node& node) : cluster_(cluster), node_(node) {}

    // Answers to what the test asked.
    Tid tid;
    std::optional<CallTag> tag;
    bool was_admitted = false;
    std::optional<Refusal> refusal;
    std::vector<Event> next;  // what services answer at once

    void begun(const Tid& id) override { tid = id; }
    void tagged(const CallTag& call) override { tag = call; }
    void handed_over(const Tid&) override {
        say("owns it");
        node_.tasks.push_back({{}, &cluster_.plan_->heirs.at(cluster_.hand_overs_ - 1), 0, {}});
    }
    void admitted(const CallTag&) override { was_admitted = true; }
    void refused(const Tid&, Refusal why) override {
        refusal = why;
        cluster_.hasty_ |= why == Refusal::calls_open;
        say("refuses: " + std::string(name_of(why)));
    }
    std::optional<Lsn> append(const Record& record) override {
        if (!node_.life.node.has_log() || node_.log_full) return {};
        node_.log.emplace_back(record);
        say("writes " + describe(record));
        return Lsn{64 * node_.log.size()};
    }
    void force(Lsn lsn) override {
        node_.forced = std::max<size_t>(node_.forced, lsn.value / 64);
        ++node_.forces;
        say("forces");
    }
    void send(NodeId to, Message message, Lsn after) override {
        const uint64_t number = number_of(to);
        if (to == kRegister.node)
            return hold(after, Cluster::Packet{node_.life, number, std::move(message)});
        if (to == node_.life.node) cluster_.fail("a message to itself");
        if (cluster_.nodes_.at(number).life.node != to) return;  // nobody hears it
        hold(after, Cluster::Packet{node_.life, number, std::move(message)});
    }
    void reply(const CallTag& call, ReplyTag reply, Lsn after) override {
        hold(after, Cluster::Packet{node_.life, number_of(call.caller.node),
                                    Cluster::Answered{call, std::move(reply)}});
    }
    void ask_vote(const Tid& id, ServiceId service, uint32_t question, bool early) override {
        if (node_.question) cluster_.fail("a second question to a service");
        node_.question = Cluster::Question{id, service, question, early};
        if (!cluster_.plan_->slow_votes) next.emplace_back(cluster_.answer(node_));
    }
    void end(const Tid& id, ServiceId service, Ending how, Lsn after) override {
        hold(after, Cluster::Told{id, service, how});
    }
    void finished(const Tid&, Outcome outcome, Cause cause, Lsn after) override {
        say("finished: " + std::string(name_of(outcome)) +
            (cause ? ", " + cinnabar::text_of(cause) : ""));
        if (outcome != Outcome::undecided) hold(after, outcome);
    }
    void visible(const Tid&) override { say("is visible"); }
    void watch_deadline(const Tid& id) override { node_.deadlines.insert(id); }
    void retry_later(const Tid& id) override { node_.retries.insert(id); }
    void forgotten(const Tid& id) override {
        node_.deadlines.erase(id);
        node_.retries.erase(id);
        say("forgets");
    }
    void alarm(const Tid&, const char* what) override {
        const auto is_about_a_copy = [&](std::string_view words) {
            return cluster_.was_restored() && std::string_view(what).find(words) != words.npos;
        };
        say("alarm: " + std::string(what));
        if (is_about_a_copy("an operator has to decide") || is_about_a_copy("restored from") ||
            is_about_a_copy("nobody knows any more whether"))
            return;
        cluster_.fail(std::string("alarm: ") + what);
    }

  private:
    template <class What>
    void hold(Lsn after, What what) {
        node_.held.push_back({after.value / 64, std::move(what)});
    }
    void say(const std::string& line) {
        cluster_.say(std::to_string(number_of(node_.life.node)) + "   " + line);
    }

    Cluster& cluster_;
    Cluster::Node& node_;
};

Cluster::Cluster(const Plan& plan, Faults faults)
    : plan_(std::make_shared<Plan>(plan)), faults_(faults) {
    std::set<uint64_t> numbers;
    collect(plan_->work, numbers);
    for (const Work& heir : plan_->heirs) collect(heir, numbers);
    for (const Work& join : plan_->joins) collect(join.calls.front(), numbers);
    for (const uint64_t number : numbers) {
        Node& node = nodes_[number];
        node.life = first_life(plan, number);
        start(node);
    }
    Node& owner = nodes_.at(plan_->work.node);
    Outputs out(*this, owner);
    owner.machine->step(Begin{}, out);
    tid_ = out.tid;
    if (plan_->work.vote != Vote::none) {
        visit(owner, plan_->work);
    }
    owner.tasks.push_back({{}, &plan_->work, 0, {}});
    run_tasks(owner);
}

void Cluster::start(Node& node) {
    node.machine.emplace(
        Options{.self = node.life,
                .can_coordinate = node.life.node.has_log() && node.life.node != plan_->declines,
                .decision_register = plan_->registers ? kRegister.node : NodeId{},
                .tells_max = plan_->tells_max,
                .restored = node.restored});
    if (plan_->registers) meet_register(node);
}

void Cluster::meet_register(const Node& node) {
    const std::vector<Decide> unpaid_of = register_.meet(node.life).value();
    messages_ += unpaid_of.size();
    for (const Decide& unpaid : unpaid_of)
        packets_.push_back({kRegister, number_of(node.life.node), unpaid});
}

void Cluster::step(Node& node, const Event& event) {
    std::vector<Event> events{event};
    for (size_t at = 0; at < events.size(); ++at) {
        Outputs out(*this, node);
        node.machine->step(Event(events[at]), out);
        events.insert(events.end(), out.next.begin(), out.next.end());
    }
    release(node);
}

// A service votes, and writes down what it has if it is to survive.
Event Cluster::answer(Node& node) {
    const Question asked = *std::exchange(node.question, std::nullopt);
    const Work* work = work_of(number_of(node.life.node));
    Vote vote = work->vote;
    if (asked.early && work->early == EarlyVote::off) vote = Vote::none;
    if (vote == Vote::recoverable && node.life.node.has_log())
        node.log.emplace_back(Items{asked.tid, node.items[asked.tid]});
    return VoteGiven{asked.tid, asked.service, asked.number, vote};
}

// What waits for nothing any more happens.
void Cluster::release(Node& node) {
    for (size_t at = 0; at < node.held.size();) {
        if (node.held[at].after > node.durable) {
            ++at;
            continue;
        }
        const Held held = std::move(node.held[at]);
        node.held.erase(node.held.begin() + static_cast<ptrdiff_t>(at));
        if (const auto* packet = std::get_if<Packet>(&held.what)) {
            messages_ += std::holds_alternative<Message>(packet->content);
            packets_.push_back(*packet);
        } else if (const auto* told = std::get_if<Told>(&held.what)) {
            tell_service(node, *told);
            at = 0;  // it has answered
        } else {
            result_ = std::get<Outcome>(held.what);
            judge(number_of(node.life.node), *result_, {});
        }
    }
}

void Cluster::tell_service(Node& node, const Told& told) {
    if (node.question) fail("told of the end before it has voted");
    say(std::to_string(number_of(node.life.node)) +
        "   service told: " + std::string(name_of(told.how)));
    if (told.how == Ending::committed || told.how == Ending::aborted) {
        const Outcome outcome =
            told.how == Ending::committed ? Outcome::committed : Outcome::aborted;
        judge(number_of(node.life.node), outcome, node.items[told.tid]);
    }
    lost_ |= told.how == Ending::lost && !node.items[told.tid].empty();
    if (told.how != Ending::begins) node.items.erase(told.tid);
    step(node, EndDone{told.tid, told.service});
}

// Everybody who acts on an outcome acts on the same one.
void Cluster::judge(uint64_t node, Outcome outcome, const std::set<int>& items) {
    if (!truth_) truth_ = outcome;
    if (*truth_ != outcome)
        fail("node " + std::to_string(node) + " hears " + std::string(name_of(outcome)) +
             ", another heard " + std::string(name_of(*truth_)));
    if (outcome == Outcome::committed) kept_[node].insert(items.begin(), items.end());
}

// --- the programs -------------------------------------------------------------------------------
void Cluster::run_tasks(Node& node) {
    for (size_t at = 0; at < node.tasks.size();)
        if (!run_task(node, at)) ++at;
}

// True: it is done, and gone.
bool Cluster::run_task(Node& node, size_t at) {
    while (node.tasks[at].waits_for.empty() ||
           (plan_->parallel && node.tasks[at].next < node.tasks[at].work->calls.size())) {
        Task& task = node.tasks[at];
        if (task.next == task.work->calls.size()) {
            const Task done = task;
            node.tasks.erase(node.tasks.begin() + static_cast<ptrdiff_t>(at));
            if (done.joins) return true;
            if (done.call)
                step(node, HandlerLeft{*done.call, kService, done.work->early});
            else if (hand_overs_ < plan_->heirs.size())
                hand_over(node);
            else if (plan_->aborts)
                step(node, RequestAbort{tid_, true});
            else
                step(node, RequestCommit{tid_});
            return true;
        }
        const Work& call = task.work->calls[task.next++];
        if (call.node == number_of(node.life.node)) {  // within the process
            visit(node, call);
            continue;
        }
        const Node& callee = nodes_.at(call.node);
        Outputs out(*this, node);
        node.machine->step(
            MakeCall{tid_, callee.life,
                     callee.life.node.has_log() && callee.life.node != plan_->declines},
            out);
        release(node);
        if (!out.tag) continue;  // refused: it goes on without
        node.tasks[at].waits_for.push_back(*out.tag);
        packets_.push_back({node.life, call.node, Call{*out.tag, &call}});
    }
    return false;
}

// Where nobody coordinates yet, or the heir is here, the owner keeps it.
void Cluster::hand_over(Node& node) {
    const NodeLife heir = nodes_.at(plan_->heirs.at(hand_overs_).node).life;
    Outputs out(*this, node);
    ++hand_overs_;
    if (heir != node.life) node.machine->step(HandOver{tid_, heir}, out);
    for (const Event& event : out.next) step(node, event);
    release(node);
    if (heir == node.life || out.refusal == Refusal::unnamed) step(node, RequestCommit{tid_});
}

void Cluster::deliver_call(Node& node, const Call& delivered) {
    const auto& [call, work] = delivered;
    Outputs out(*this, node);
    node.machine->step(CallArrived{call, kService, work->role}, out);
    release(node);
    if (!out.was_admitted) {
        packets_.push_back(
            {node.life, number_of(call.caller.node),
             Answered{call, ReplyTag{true, {Reason::restarted, node.life.node}, {}}}});
        return;
    }
    leave_item(node, *work);
    node.tasks.push_back({call, work, 0, {}});
    run_tasks(node);
}

// Work within a process.
void Cluster::visit(Node& node, const Work& work) {
    Outputs out(*this, node);
    node.machine->step(Enter{tid_, kService, work.role}, out);
    if (out.refusal) return;
    leave_item(node, work);
    step(node, Leave{tid_, kService});
}

void Cluster::leave_item(Node& node, const Work& work) {
    if (work.role != ServiceClass::two_phase || work.vote <= Vote::read_only ||
        work.vote == Vote::only_locks)
        return;
    node.items[tid_].insert(++items_made_);
    made_[number_of(node.life.node)].insert(items_made_);
}

const Work* Cluster::work_at(const Work& work, uint64_t node) const {
    if (work.node == node) return &work;
    for (const Work& call : work.calls)
        if (const Work* found = work_at(call, node)) return found;
    return nullptr;
}

const Work* Cluster::work_of(uint64_t node) const {
    const Work* work = work_at(plan_->work, node);
    for (const Work& heir : plan_->heirs)
        if (work == nullptr) work = work_at(heir, node);
    for (const Work& join : plan_->joins)
        if (work == nullptr) work = work_at(join.calls.front(), node);
    return work;
}

// --- the network --------------------------------------------------------------------------------
bool Cluster::is_notice(const Packet& packet) {
    return std::holds_alternative<Lost>(packet.content) ||
           std::holds_alternative<Found>(packet.content);
}

// A node hears nothing of another's new life before it knows that the old one is gone.
bool Cluster::can_deliver(size_t at) const {
    const Packet& packet = packets_[at];
    if (packet.to == kRegister.node.value) return true;
    if (!nodes_.at(packet.to).up) return false;
    for (size_t before = 0; before < at; ++before) {
        const Packet& earlier = packets_[before];
        if (is_notice(earlier) && earlier.to == packet.to && earlier.from.node == packet.from.node)
            return false;
    }
    return true;
}

void Cluster::deliver(size_t at) {
    const Packet packet = packets_[at];
    packets_.erase(packets_.begin() + static_cast<ptrdiff_t>(at));
    if (packet.to == kRegister.node.value) return ask_register(packet);
    Node& node = nodes_.at(packet.to);
    if (const auto* message = std::get_if<Message>(&packet.content)) {
        say(text_of(packet));
        step(node, Received{packet.from, *message});
        run_tasks(node);
    } else if (const auto* call = std::get_if<Call>(&packet.content)) {
        say(text_of(packet));
        deliver_call(node, *call);
    } else if (const auto* answer = std::get_if<Answered>(&packet.content)) {
        const auto* reply = std::get_if<ReplyTag>(&answer->reply);
        say(text_of(packet));
        for (Task& task : node.tasks)
            if (std::erase_if(task.waits_for, [&](const CallTag& one) {
                    return one.callee == answer->call.callee && one.number == answer->call.number;
                }) > 0) {
                step(node, CallReturned{answer->call.tid, answer->call.callee, answer->call.number,
                                        reply ? std::optional(*reply) : std::nullopt});
                break;
            }
        run_tasks(node);
    } else if (std::holds_alternative<Lost>(packet.content)) {
        lose_peer(node, packet.from);
    } else {
        step(node, PeerFound{packet.from});
    }
}

// It never fails, and hears what was said long ago. Its answers reach the life that asked.
void Cluster::ask_register(const Packet& packet) {
    say(text_of(packet));
    const auto answer = register_.receive(packet.from, std::get<Message>(packet.content));
    const uint64_t asker = number_of(packet.from.node);
    if (!answer) return;
    ++messages_;
    if (nodes_.at(asker).up && nodes_.at(asker).life == packet.from)
        packets_.push_back({kRegister, asker, *answer});
}

void Cluster::lose_peer(Node& node, const NodeLife& peer) {
    const uint64_t here = number_of(node.life.node);
    say(std::to_string(here) + " loses " + cinnabar::text_of(peer));
    // Of a dead node nothing comes any more. What a broken link held is gone already.
    if (nodes_.at(number_of(peer.node)).life != peer || !nodes_.at(number_of(peer.node)).up)
        std::erase_if(packets_, [&](const Packet& packet) {
            return packet.from == peer && packet.to == here && !is_notice(packet);
        });
    step(node, PeerLost{peer});
    for (size_t at = 0; at < node.tasks.size(); ++at) {
        std::vector<CallTag>& calls = node.tasks[at].waits_for;
        const auto lost = std::ranges::partition(calls, [&](const CallTag& call) {
            return call.callee.node != peer.node || call.callee > peer;
        });
        const std::vector<CallTag> gone(lost.begin(), lost.end());
        calls.erase(lost.begin(), lost.end());
        for (const CallTag& call : gone)
            step(node, CallReturned{call.tid, call.callee, call.number, {}});
    }
    run_tasks(node);
}

// --- faults -------------------------------------------------------------------------------------
void Cluster::crash(Node& node, size_t survives) {
    const uint64_t number = number_of(node.life.node);
    say(std::to_string(number) + " crashes, " + std::to_string(survives) + " records survive");
    node.log.resize(survives);
    node.durable = node.forced = survives;
    node.up = false;
    node.machine.reset();
    node.held.clear();
    node.question.reset();
    node.tasks.clear();
    node.items.clear();
    node.deadlines.clear();
    node.retries.clear();
    std::erase_if(packets_, [&](const Packet& packet) {
        may_owe_ |= packet.to == number && packet.from == kRegister;
        const bool is_late = plan_->late && node.life.node.has_log() && packet.from != kRegister &&
                             std::holds_alternative<Message>(packet.content);
        return packet.to == number && !is_notice(packet) && !is_late;
    });
    for (const auto& [other, peer] : nodes_)
        if (other != number) packets_.push_back({node.life, other, Lost{}});
}

// What is on its way to a node without a log never finds its next life. Of a call the caller hears
// that it came to nothing.
void Cluster::become_another(Node& node) {
    const uint64_t number = number_of(node.life.node);
    const auto is_for_it = [&](const Packet& packet) {
        return packet.to == number && !is_notice(packet);
    };
    for (Packet& packet : packets_)
        if (const auto* call = std::get_if<Call>(&packet.content); call && is_for_it(packet))
            packet = {node.life, number_of(packet.from.node), Answered{call->tag, Failed{}}};
    std::erase_if(packets_, is_for_it);
    for (auto& [other, peer] : nodes_)
        std::erase_if(peer.held, [&](const Held& held) {
            const auto* packet = std::get_if<Packet>(&held.what);
            return packet != nullptr && is_for_it(*packet);
        });
    node.life.node.value += kNextLife;
}

// Lives that came after the copy was made are not in it: the next one is far above them.
void Cluster::restore(Node& node, size_t copied) {
    crash(node, copied);
    say("its log is restored from a copy");
    node.life.incarnation += 100;
    node.restored = node.life.incarnation;
}

bool Cluster::was_restored() const {
    return std::ranges::any_of(nodes_, [](const auto& node) { return node.second.restored != 0; });
}

void Cluster::restart(Node& node) {
    const uint64_t number = number_of(node.life.node);
    if (node.life.node.has_log())
        ++node.life.incarnation;
    else
        become_another(node);
    node.up = true;
    start(node);
    say(std::to_string(number) + " restarts as " + cinnabar::text_of(node.life));
    // The service: what is decided is done, what was voted on waits, all else was never there.
    std::map<Tid, std::set<int>> written;
    std::optional<Outcome> decided;
    bool prepared = false;
    for (size_t at = 0; at < node.log.size(); ++at) {
        const auto entry = node.log[at];  // a step may write more
        if (const auto* items = std::get_if<Items>(&entry)) {
            written[items->tid] = items->items;
            continue;
        }
        const auto& record = std::get<Record>(entry);
        prepared = prepared || std::holds_alternative<Prepared>(record);
        if (const auto* outcome = std::get_if<Decided>(&record)) decided = outcome->outcome;
        step(node, Recovered{record, Lsn{64 * (at + 1)}});
    }
    if (decided == Outcome::committed)
        judge(number, Outcome::committed, written[tid_]);
    else if (!decided && prepared)
        node.items = written;
    step(node, Restarted{});
    for (const auto& [other, peer] : nodes_) {
        if (other == number) continue;
        packets_.push_back({node.life, other, Found{}});
        if (peer.up) packets_.push_back({peer.life, number, Found{}});
    }
}

void Cluster::cut(Node& one, Node& other) {
    const uint64_t a = number_of(one.life.node), b = number_of(other.life.node);
    say("the link between " + std::to_string(a) + " and " + std::to_string(b) + " breaks");
    for (const auto& [from, to] : {std::pair(&one, b), std::pair(&other, a)}) {
        std::erase_if(packets_, [&](const Packet& packet) {
            return packet.from == from->life && packet.to == to && !is_notice(packet) &&
                   !(plan_->late && std::holds_alternative<Message>(packet.content));
        });
        packets_.push_back({from->life, to, Lost{}});
        packets_.push_back({from->life, to, Found{}});
    }
}

// --- actions ------------------------------------------------------------------------------------
std::vector<std::string> Cluster::actions() const {
    std::vector<std::string> out;
    for (size_t at = 0; at < packets_.size(); ++at)
        if (can_deliver(at)) out.push_back("deliver " + std::to_string(at));
    bool quiet = out.empty();
    for (size_t at = 0; at < packets_.size(); ++at) {
        if (!can_deliver(at) || !std::holds_alternative<Message>(packets_[at].content)) continue;
        if (faults_.repeats > 0) out.push_back("repeat " + std::to_string(at));
        if (faults_.losses > 0) out.push_back("lose " + std::to_string(at));
    }
    for (const auto& [number, node] : nodes_) {
        const std::string name = std::to_string(number);
        if (!node.up) {
            out.push_back("restart " + name);
            quiet = false;
            continue;
        }
        if (node.durable < node.forced || (node.durable < node.log.size() && !node.held.empty())) {
            out.push_back("sync " + name);
            quiet = false;
        }
        if (node.question) {
            out.push_back("answer " + name);
            quiet = false;
        }
        if (node.question && faults_.joins > 0)
            for (size_t j = 0; j < plan_->joins.size(); ++j)
                if (plan_->joins[j].calls.front().node != number)
                    out.push_back("join " + name + " " + std::to_string(j));
        if (faults_.dooms > 0 && !node.tasks.empty()) out.push_back("doom " + name);
        if (faults_.meets > 0 && plan_->registers) out.push_back("meet " + name);
        if (faults_.crashes > 0) {
            out.push_back("crash " + name + " " + std::to_string(node.durable));
            if (node.log.size() > node.durable)
                out.push_back("crash " + name + " " + std::to_string(node.log.size()));
        }
        for (size_t copied = 0; faults_.restores > 0 && copied < node.durable; ++copied)
            out.push_back("restore " + name + " " + std::to_string(copied));
        if (faults_.deadlines > 0 && !node.deadlines.empty()) out.push_back("deadline " + name);
    }
    if (faults_.cuts > 0)
        for (const auto& [a, one] : nodes_)
            for (const auto& [b, other] : nodes_)
                if (a < b && one.up && other.up)
                    out.push_back("cut " + std::to_string(a) + " " + std::to_string(b));
    if (quiet)
        for (const auto& [number, node] : nodes_)
            if (node.up && !node.retries.empty()) out.push_back("retry " + std::to_string(number));
    return out;
}

void Cluster::act(const std::string& action) {
    std::istringstream words(action);
    std::string verb;
    uint64_t first = 0, second = 0;
    words >> verb >> first >> second;
    if (verb == "deliver") return deliver(first);
    if (verb == "repeat") {
        --faults_.repeats;
        packets_.push_back(packets_[first]);
        return deliver(first);
    }
    if (verb == "lose") {
        --faults_.losses;
        say("lost: " + describe(std::get<Message>(packets_[first].content)));
        may_owe_ |= packets_[first].from == kRegister || packets_[first].to == kRegister.node.value;
        packets_.erase(packets_.begin() + static_cast<ptrdiff_t>(first));
        return;
    }
    Node& node = nodes_.at(first);
    if (verb == "resolve") {  // 1: committed
        step(node, Resolve{tid_, second == 1 ? Outcome::committed : Outcome::aborted});
    } else if (verb == "fill") {  // 1: the log takes nothing
        node.log_full = second == 1;
    } else if (verb == "join") {
        --faults_.joins;
        say(std::to_string(first) + " calls while it votes");
        node.tasks.push_back({{}, &plan_->joins[second], 0, {}, true});
        run_tasks(node);
    } else if (verb == "doom") {
        --faults_.dooms;
        say(std::to_string(first) + " is doomed by a service");
        step(node, RequestAbort{tid_, false});
    } else if (verb == "meet") {
        --faults_.meets;
        say(std::to_string(first) + " meets the register again");
        meet_register(node);
    } else if (verb == "sync") {
        node.durable = node.forced > node.durable ? node.forced : node.log.size();
        release(node);
    } else if (verb == "answer") {
        step(node, answer(node));
    } else if (verb == "crash") {
        --faults_.crashes;
        crash(node, second);
    } else if (verb == "restore") {
        --faults_.restores;
        restore(node, second);
    } else if (verb == "restart") {
        restart(node);
    } else if (verb == "deadline") {
        --faults_.deadlines;
        say(std::to_string(first) + " deadline");
        node.deadlines.erase(tid_);
        step(node, DeadlinePassed{tid_});
    } else if (verb == "retry") {
        node.retries.erase(tid_);
        step(node, RetryDue{tid_});
    } else if (verb == "cut") {
        --faults_.cuts;
        cut(node, nodes_.at(second));
    }
}

void Cluster::run() {
    const auto goes_by_itself = [](const std::string& action) {
        return action.starts_with("deliver") || action.starts_with("sync") ||
               action.starts_with("answer");
    };
    for (;;) {
        const std::vector<std::string> next = actions();
        const auto found = std::ranges::find_if(next, goes_by_itself);
        if (found == next.end()) return;
        act(*found);
    }
}

std::optional<size_t> Cluster::find(const std::string& words) const {
    for (size_t at = 0; at < packets_.size(); ++at)
        if (can_deliver(at) && text_of(packets_[at]).find(words) != std::string::npos) return at;
    return {};
}

bool Cluster::settle_down() {
    faults_ = {};
    say("no more faults");
    for (int rounds = 0; rounds < 1000 && wrong_.empty(); ++rounds) {
        const std::vector<std::string> next = actions();
        if (!next.empty() && !next.front().starts_with("retry")) {
            act(next.front());
            continue;
        }
        bool left = false;
        for (auto& [number, node] : nodes_) {
            if (node.machine->transactions().empty()) continue;
            left = true;
            if (node.machine->transactions().begin()->second.needs_operator()) {
                say("an operator decides for " + std::to_string(number));
                step(node, Resolve{tid_, truth_.value_or(Outcome::aborted)});
            } else if (!node.deadlines.empty()) {
                node.deadlines.clear();
                step(node, DeadlinePassed{tid_});
            } else if (!node.retries.empty()) {
                node.retries.clear();
                step(node, RetryDue{tid_});
            }
        }
        if (left) continue;
        if (register_.is_owing() && !std::exchange(may_owe_, false))
            fail("the register keeps what nobody is owed");
        for (const auto& [number, node] : nodes_)
            if (register_.is_owing()) meet_register(node);
        if (!packets_.empty()) continue;
        // All are through with it. What was made is there, or nothing of it.
        for (const auto& [number, items] : made_)
            if (truth_ == Outcome::committed && kept_[number] != items &&
                nodes_.at(number).restored == 0 && work_of(number)->vote == Vote::recoverable)
                fail("committed, and an item of node " + std::to_string(number) + " is missing");
        return wrong_.empty();
    }
    for (const auto& [number, node] : nodes_)
        if (!node.machine->transactions().empty()) say("left: " + node.machine->dump());
    if (wrong_.empty()) fail("it does not end");
    return false;
}

std::map<uint64_t, uint64_t> Cluster::forces() const {
    std::map<uint64_t, uint64_t> out;
    for (const auto& [number, node] : nodes_) out[number] = node.forces;
    return out;
}

void Cluster::fail(const std::string& what) {
    if (wrong_.empty()) wrong_ = what;
    say("WRONG: " + what);
}

void Cluster::say(const std::string& line) {
    if (telling_) story_.push_back(line);
}

std::string Cluster::text_of(const Packet& packet) {
    const std::string way =
        cinnabar::text_of(packet.from) + " -> " + std::to_string(packet.to) + " ";
    if (const auto* message = std::get_if<Message>(&packet.content))
        return way + describe(*message);
    if (const auto* call = std::get_if<Call>(&packet.content)) return describe(call->tag);
    if (const auto* answer = std::get_if<Answered>(&packet.content)) {
        const auto* reply = std::get_if<ReplyTag>(&answer->reply);
        return "reply to " + describe(answer->call) + ": " +
               (reply != nullptr ? describe(*reply) : "failed");
    }
    return way + (std::holds_alternative<Lost>(packet.content) ? "lost" : "found");
}

std::string Cluster::state() const {
    std::ostringstream out;
    const auto numbers = [&](const std::set<int>& items) {
        for (const int item : items) out << item << ',';
        out << ';';
    };
    out << faults_.crashes << faults_.cuts << faults_.deadlines << faults_.repeats << faults_.losses
        << faults_.restores << items_made_ << static_cast<int>(truth_.value_or(Outcome::undecided))
        << static_cast<int>(result_.value_or(Outcome::undecided)) << '\n';
    if (plan_->registers) out << register_.dump();
    // The order in which packets were sent tells nothing, but of notices and what they bar.
    std::vector<std::string> packets;
    for (size_t at = 0; at < packets_.size(); ++at)
        packets.push_back(text_of(packets_[at]) + (can_deliver(at) ? "\n" : " barred\n"));
    std::ranges::sort(packets);
    for (const std::string& packet : packets) out << packet;
    for (const auto& [number, node] : nodes_) {
        out << number << ' ' << cinnabar::text_of(node.life) << node.up << node.durable << ' '
            << node.forced << ' ' << node.log.size() << '\n';
        for (const auto& entry : node.log)
            if (const auto* record = std::get_if<Record>(&entry))
                out << describe(*record) << '\n';
            else
                numbers(std::get<Items>(entry).items);
        if (node.machine) out << node.machine->dump() << '\n';
        for (const Held& held : node.held) {
            out << held.after << ' ' << held.what.index();
            if (const auto* packet = std::get_if<Packet>(&held.what)) out << text_of(*packet);
            if (const auto* told = std::get_if<Told>(&held.what))
                out << static_cast<int>(told->how);
        }
        if (node.question) out << node.question->early << "?";
        for (const Task& task : node.tasks) {
            out << task.work << '/' << task.next << (task.call ? describe(*task.call) : "");
            for (const CallTag& call : task.waits_for) out << describe(call);
            out << '\n';
        }
        for (const auto& [tid, items] : node.items) numbers(items);
        out << node.deadlines.size() << node.retries.size() << '\n';
    }
    for (const auto& [number, items] : kept_) numbers(items);
    return out.str();
}

}  // namespace cinnabar::commit
