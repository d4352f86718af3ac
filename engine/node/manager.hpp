// The transaction manager of a node: runs the commit protocol with a log, and calls the services.
//
// Whoever brings an event steps the protocol's machine under the one lock, which also orders the
// manager's records. What follows from the step are *duties*, which the same thread does without
// the lock: it makes durable what they wait for, asks and tells the services, and brings their
// answers. So a service that blocks holds up nobody but its own transaction.
#pragma once

#include <algorithm>
#include <array>
#include <atomic>
#include <chrono>
#include <condition_variable>
#include <deque>
#include <functional>
#include <iterator>
#include <map>
#include <mutex>
#include <optional>
#include <span>
#include <string>
#include <unordered_map>
#include <unordered_set>
#include <vector>

#include "base/fork_guard.hpp"
#include "cinnabar/node.hpp"
#include "commit/machine.hpp"
#include "node/on_record.hpp"
#include "node/records.hpp"
#include "node/trail.hpp"
#include "node/transport.hpp"
#include "seam/executor.hpp"

namespace cinnabar::node {

using Time = Executor::Clock::time_point;

// Of so many transactions that have ended a node tells what has become.
inline constexpr size_t kEndsMax = 4096;

// A voter keeps room for so many records: an operator's decision, and the outcome behind it.
inline constexpr size_t kOutcomeRecords = 2;

// Whose pool is this? Nothing: no node's.
std::optional<NodeId> node_of(const Log& log);

// Why a session, a call or a message was refused.
enum class Refused : uint8_t { identity, stranger, malformed, limit, draining };
inline constexpr std::string_view kRefusedNames[] = {"identity", "stranger", "malformed", "limit",
                                                     "draining"};

// A service's part in a transaction.
struct Participation {
    ServiceId service;
    uint32_t working = 0;           // Works that stand
    Lsn from = {};                  // none of their records is below
    std::vector<Lsn> records = {};  // of Works that have ended, by origin
    uint64_t bytes = 0;             // that copies of them would take, about
    uint32_t unasked = 0;           // a question that nobody has put to it yet; 0: none
    bool told = false;              // of the end, or is being told
};

// What a copy of a record takes of the log, about.
inline uint64_t copy_bytes(uint64_t payload_bytes) {
    return payload_bytes + 128;
}

// A record of the manager that a restart needs.
struct Needed {
    Lsn origin;
    uint64_t payload_bytes = 0;
};

// What the manager knows of a transaction beside the protocol.
struct Branch {
    Tid tid;
    Time deadline = Time::max();
    Time retry = Time::max();  // the protocol asks or tells again
    uint32_t retries = 0;
    std::vector<Participation> participations = {};
    std::optional<Needed> record = {};
    Cost cost = {};
    std::vector<Reservation> room = {};  // for the outcome, of a node that is bound by its vote
    std::optional<Time> since = {};      // nothing: an earlier life
    NodeId client = {};
    uint64_t key = 0;            // Transport::draw_key
    bool is_standing = false;    // for the breadcrumbs of that client
    bool has_inherited = false;  // breadcrumbs, of which the protocol does not know
    std::string operator_reason = {};
    // The owner, of a transaction that began here.
    bool has_owner = false;
    bool is_adopted = false;  // it was handed over to this process, which may not know it yet
    std::optional<End> end = {};
    std::function<void(const End&)> on_end = {};  // it waits
    bool is_forgotten = false;                    // the protocol is through with it
};

// By which those who may be late find the manager, or that it is gone.
class Gate {
  public:
    // Calls `visit` with the manager, which stays until that returns. False: it is gone, or in the
    // parent of this process.
    template <class Visit>
    bool pass(const Visit& visit) {
        if (alive_word() != process_) return false;
        Manager* manager = nullptr;
        {
            std::lock_guard lock(mutex_);
            manager = manager_;
            if (manager == nullptr) return false;
            ++inside_;
        }
        visit(*manager);
        std::lock_guard lock(mutex_);
        --inside_;
        left_.notify_all();
        return true;
    }

    void open(Manager& manager) { manager_ = &manager; }
    // Returns when nobody is inside.
    void close() {
        std::unique_lock lock(mutex_);
        manager_ = nullptr;
        left_.wait(lock, [&] { return inside_ == 0; });
    }

  private:
    std::mutex mutex_;
    std::condition_variable left_;
    Manager* manager_ = nullptr;
    uint32_t inside_ = 0;
    const uint32_t process_ = begin_life();
};

// What is to be done without the lock.
struct Duties {
    struct Ask {
        Tid tid;
        ServiceId service;
        uint32_t question = 0;
        bool early = false;
    };
    struct Tell {
        Tid tid;
        ServiceId service;
        Ending how = Ending::aborted;
    };
    struct Finish {
        Tid tid;
        End end;
    };

    struct Send {
        NodeId to;
        commit::Message message;
        uint64_t key = 0;
    };
    struct Reply {
        commit::CallTag call;
        commit::ReplyTag tag;
    };

    Lsn after;  // durable before anything else is done; 0: nothing
    std::vector<Send> sends;
    std::vector<Reply> replies;
    std::vector<Ask> asks;
    std::vector<Tell> tells;
    std::vector<Finish> finishes;
    std::vector<std::string> alarms;
    std::vector<LowSpace> low_space;
    bool release = false;  // the log that the manager alone holds

    bool has_messages_alone() const {
        return asks.empty() && tells.empty() && finishes.empty() && low_space.empty() && !release;
    }
    void add(Duties other) {
        after = std::max(after, other.after);
        std::ranges::move(other.sends, std::back_inserter(sends));
        std::ranges::move(other.replies, std::back_inserter(replies));
        std::ranges::move(other.alarms, std::back_inserter(alarms));
    }

    bool empty() const {
        return sends.empty() && replies.empty() && asks.empty() && tells.empty() &&
               finishes.empty() && alarms.empty() && low_space.empty() && !release;
    }
};

// What a node runs on beside its log; it outlives the node.
struct Surroundings {
    Executor* executor = nullptr;    // nothing: threads of its own
    Transport* transport = nullptr;  // nothing: there are no other nodes
    // Whom the transport takes for the decision register (commit/decision_register.hpp); none:
    // outcomes stand in this node's log. A node that goes back from one to its log is opened as
    // restored, once: what it has committed before is not there. The transport says whether it can
    // be reached, as of a node.
    NodeId decision_register = {};
    // A transaction was handed over to this node, whose process owns it until it calls finish(), or
    // the node closes.
    // Nothing: it ends at its deadline.
    std::function<void(Branch&)> on_handed_over = {};
    // Of a restored pool; nothing: the time.
    std::optional<uint32_t> last_life = {};
    // False: though it has a log, others decide for its transactions, as for a node without one.
    bool can_coordinate = true;
};

// A call to another node, which a transport takes there.
struct Call {
    commit::CallTag tag;
    std::chrono::milliseconds time_left{0};  // of the transaction
    uint64_t key = 0;
};

class Manager {
  public:
    static Result<std::unique_ptr<Manager>> open(const std::filesystem::path& path,
                                                 const NodeOptions& options,
                                                 const Surroundings& surroundings = {});
    // On a log that is open; `options.log` is not looked at.
    static Result<std::unique_ptr<Manager>> open(Log log, const NodeOptions& options,
                                                 const Surroundings& surroundings = {});
    // There is no log, and no service that keeps records.
    static Result<std::unique_ptr<Manager>> open_without_log(const NodeOptions& options,
                                                             const Surroundings& surroundings = {});
    // For a life that nobody had before.
    static Result<std::unique_ptr<Manager>> open_without_log(const NodeLife& life,
                                                             const NodeOptions& options,
                                                             const Surroundings& surroundings);
    // Of a log that is open to be read: for transactions(), counters() and outcome() alone.
    static Result<std::unique_ptr<Manager>> open_to_look(Log log, NodeId id);
    // Its public side.
    static std::unique_ptr<Node> face(std::unique_ptr<Manager> manager);
    ~Manager();

    // For the owner. The branch is his until he has heard the end.
    Branch& begin(std::optional<std::chrono::milliseconds> deadline);
    // Calls `then` once, with what has become of the transaction, in the thread that brings it.
    // Errors: working.
    Result<void> finish(Branch& branch, bool commit, std::function<void(const End&)> then);
    // The same for a thread that waits.
    Result<End> finish(Branch& branch, bool commit);

    // Another process owns it from here on, and commits or aborts. What this one did for it is
    // voted on, so it may end. Nobody says whether that arrived: if not, the transaction ends at
    // its deadline. Errors: working (a Work or a call is open), ended, not_found, invalid_argument
    // (it is this node's already; nobody coordinates it yet: this node has no log, and has called
    // nobody that has one).
    Result<void> hand_over(Branch& branch, const NodeLife& to);

    // Node::outcome and Node::on_end.
    Result<Outcome> outcome(const Tid& tid);
    Result<void> on_end(const Tid& tid, ServiceClass when, std::string what,
                        std::function<void(Ending)> handler);

    // For the transport. Each may call services, and takes as long as they do; or has them called
    // elsewhere, for a thread that must not block.
    enum class Services : uint8_t { in_this_thread, elsewhere };
    // Counts a call before it leaves. Errors: ended, not_found, aborted (a node has restarted).
    Result<Call> make_call(const Tid& tid, const NodeLife& callee, bool can_coordinate);
    bool has_called(const Tid& tid, NodeId node);
    // Nothing: it failed, and nobody knows how far it came.
    void call_returned(const commit::CallTag& call, const std::optional<commit::ReplyTag>& reply,
                       Services called = Services::in_this_thread);
    // A call has come: its handler is counted in, or must not run. Errors: as make_call;
    // over_limit, unavailable (it drains), permission (it has another key).
    Result<void> admit(const Call& call);
    // The handler is through. The transport hears when the reply may leave.
    void leave(const commit::CallTag& call, EarlyVote early,
               Services called = Services::in_this_thread);
    // `proof`: Transport::proof_of, as the message states it.
    void receive(const NodeLife& from, const commit::Message& message,
                 Services called = Services::in_this_thread, uint64_t proof = 0);
    // Errors: invalid_argument (a later life of it was here: its pool is a copy). Then the
    // transport ends the session.
    Result<void> peer_found(const NodeLife& peer);
    void peer_lost(const NodeLife& peer);
    // There is no session in which it could leave. Services are called elsewhere.
    void undelivered(NodeId to, const commit::Message& message);
    // Works for the transaction that stands as long as the session with this node does, which it
    // must during this call.
    Result<Work> enter_standing(NodeId client);
    // Counts it, tells the program, and is as fail(). Without the lock, as notice().
    tl::unexpected<Error> refuse(Refused why, Errc code, const std::string& what);
    void notice(const std::string& what) const;
    // Those that wait for the log leave now.
    void force_acknowledgements();
    // Its threads, as long as it is there.
    Executor& executor() const { return executor_; }

    // For services.
    Result<Work> enter(const Service& service, const Tid& tid);
    Result<Lsn> append(const Tid& tid, ServiceId service, Bytes record, uint16_t kind);
    Result<void> force(Lsn lsn) { return stream_->force(lsn); }
    void leave(const Tid& tid, ServiceId service, std::span<const Lsn> records, uint64_t bytes);
    void doom(const Tid& tid);
    Result<Lsn> append_to_vote(const Tid& tid, ServiceId service, uint32_t question, Bytes record,
                               uint16_t kind);
    void answer(const commit::VoteGiven& given);
    Result<void> read_back(const Service& service, const Tid& tid,
                           const std::function<void(const Written&)>& look);
    Result<void> checkpoint(const Service& service, Bytes state, std::span<const Tid> open);

    // For Trail.
    Trail& trail() { return trail_; }
    NodeId client_of(const Tid& tid);

    // Notes, of a node with a log. notes.cpp. One is durable when it is kept; one that was dropped
    // may be there again after a crash. Errors: as Stream::append.
    Result<Lsn> keep(uint16_t kind, Bytes bytes);
    void drop(Lsn note);
    std::map<Lsn, std::vector<std::byte>> notes(uint16_t kind);

    // For operators, as Node has them. status.cpp, clients.cpp, operators.cpp. What a decision
    // register holds is not durable at return: that is told.
    std::vector<TransactionStatus> transactions();
    NodeCounters counters();
    Result<void> drain(std::chrono::milliseconds time);
    Result<void> resolve(const Tid& tid, Outcome outcome, const std::string& reason = {});
    Result<void> forget(const Tid& tid);
    Result<void> write_off(NodeId node);
    Result<void> remove_service(const std::string& name);

    // Why it has not committed, in words.
    Error error_of(const Tid& tid, const End& end) const;
    const NodeLife& life() const { return life_; }
    bool can_coordinate() const { return can_coordinate_ && life_.node.has_log(); }
    // Of a node nothing is of use in a child of its process: the threads are the parent's, and any
    // lock may be held by one of them.
    bool is_forked() const { return alive_word().load(std::memory_order_relaxed) != process_; }
    // The protocol's state, while nobody else uses the node.
    const commit::Machine& machine() const { return *machine_; }
    const Log* log() const { return log_ ? &*log_ : nullptr; }

  private:
    class Turn;

    Manager(const NodeOptions& options, const Surroundings& surroundings);
    // opening.cpp
    Result<void> start(Log log);
    void live_as(const NodeLife& life, uint32_t restored = 0);
    Result<void> find_self();
    Result<void> skip_lives();
    Result<void> take_in_services();
    Result<void> take_in(Service& service);
    // recovery.cpp
    Result<void> recover();
    Result<void> look_back();
    struct History;
    Result<History> read_history(Duties& duties);
    Result<void> reserve_for_outcomes();
    Result<void> reclaim_inherited();
    void note_outcome(const commit::Record& record, Lsn lsn);
    bool recover_note(const Record& record);
    Result<void> replay(Service& service, const History& history);
    Result<void> have_recover(Service& service, Replaying& replaying);
    ServiceInfo info_of(ServiceId service) const;

    // What the machine answers at once.
    struct Answer {
        std::optional<commit::Refusal> refusal;
        Tid begun;
        commit::CallTag tag;
    };
    Answer step(const commit::Event& event, Duties& duties);
    void carry_out(Duties duties);
    Duties carry_out_once(const Duties& duties, std::vector<Duties::Finish>& committed);
    void leave_to_others(Duties duties);
    bool take_question(const Duties::Ask& asked, Duties& duties);
    std::optional<commit::VoteGiven> ask(const Duties::Ask& asked);
    void take_vote(commit::VoteGiven given, Duties& duties);
    void tell(const Duties::Tell& news);
    void end(const Duties::Finish& finish);
    void count(const commit::Message& message);
    void release_owner(Branch& branch);
    void adopt(Branch& branch);
    std::chrono::milliseconds time_left(const Tid& tid) const;
    void take_deadline(const Tid& tid, std::chrono::milliseconds time_left);
    void remember(const Tid& tid, Outcome outcome);
    void bring(const commit::Event& event, Services called = Services::in_this_thread);
    void carry_out(Duties duties, Services called);
    Result<void> decide(const Tid& tid, const commit::Event& decision, const std::string& reason);
    Result<Lsn> append_own(uint16_t kind, Bytes bytes, Duties& duties, Reservation* room = nullptr);
    void close_resolved(const Tid& tid);
    void close_branch(const Tid& tid, Duties& duties);
    Result<void> check_newcomer(NodeId client) const;
    uint64_t key_of(const Tid& tid);
    std::vector<NodeId> awaited_by(const commit::Transaction& transaction) const;
    TransactionState state_of(const commit::Transaction& transaction) const;
    TransactionStatus status_of(const commit::Transaction& transaction) const;
    Result<void> make_durable();
    Error refusal_of(const Tid& tid, commit::Refusal refusal) const;
    const commit::Transaction* find(const Tid& tid) const;
    bool can_reach(NodeId node) const;
    bool is_undecided(const Tid& tid) const;
    Result<Lsn> append_in_step(std::span<const Bytes> pieces, const AppendOptions& options,
                               Duties& duties);
    Participation& part_of(const Tid& tid, ServiceId service);
    Result<Reader> read_at(Lsn origin) const;
    void start_work(Participation& part) const;
    Result<void> make_room(Branch& branch, size_t records, bool also_if_full);
    static void end_work(Participation& part, std::span<const Lsn> records, uint64_t bytes);
    void tell_low_space(const LowSpace& low);
    void alarm(const std::string& what) const;
    Service* service_at(ServiceId id) const {
        return id.value < services_.size() ? services_[id.value] : nullptr;
    }

    // Time. time.cpp
    void retry(Branch& branch);
    void look_at(Time when);
    void look(Time planned);
    void drop_questions(const Tid& tid, Duties& duties);
    void acknowledge(NodeId to, commit::Message message, Lsn after);
    void send_acknowledgements();

    // Space. space.cpp
    Result<Lsn> lowest(std::span<const Lsn> origins, std::vector<Lsn>& standing) const;
    Lsn middle() const;
    bool has_room_for(uint64_t bytes) const;
    Result<Lsn> carry(std::span<const Lsn> origins, uint64_t bytes, Lsn release_to);
    Result<Lsn> carry_own(std::span<const Needed> needed, Lsn release_to);
    bool frees_oldest(const Service& service, Lsn needed_from) const;
    struct LeftOut;
    Result<LeftOut> leave_out(const Service& service, std::span<const Tid> open);
    Result<void> write_checkpoint(const Service& service, Bytes state, std::span<const Tid> open);
    enum class Due : uint8_t { now, when_it_is };
    Result<void> release_own(Due due);
    void release_soon();

    const NodeOptions options_;
    std::optional<Log> log_;  // nothing, as the stream: a node without a log
    std::optional<Stream> stream_;
    const NodeId decision_register_;
    const std::function<void(Branch&)> on_handed_over_;
    const std::optional<uint32_t> last_life_;
    const bool can_coordinate_;
    ServiceId self_;  // the manager's own records
    NodeLife life_;
    std::vector<Service*> services_;  // by number
    Trail trail_{*this, options_};
    std::mutex releasing_;  // the log's space: marks only grow

    std::mutex mutex_;
    std::optional<commit::Machine> machine_;
    std::unordered_map<Tid, Branch> branches_;
    // Of this life's transactions, lately: each at its sequence, modulo their number.
    std::vector<std::pair<Tid, Outcome>> ends_ = std::vector<std::pair<Tid, Outcome>>(kEndsMax);
    std::deque<Tid> committed_before_;  // in earlier lives, the last few thousand
    OnRecord on_record_;
    commit::LastTids aborted_for_others_{kEndsMax};  // as their coordinator
    commit::LastTids operated_{kEndsMax};            // what became of them here may be a guess
    std::condition_variable ended_;
    Time next_look_ = Time::max();
    struct Acknowledgement {
        Lsn after;
        Duties::Send send;
    };
    struct Peer {
        uint32_t last_life = 0;
        bool is_here = false;  // there is a session
        Tid standing = {};
    };
    std::unordered_map<uint64_t, Peer> peers_;       // by node
    std::vector<Acknowledgement> acknowledgements_;  // wait for somebody to force the log
    bool will_acknowledge_ = false;                  // at the latest in a while
    Lsn written_;                                    // the manager's last record
    Lsn released_;                                   // its mark
    Lsn release_next_;                               // what is written behind this raises it
    bool will_release_ = false;
    struct Note {
        uint16_t kind = 0;
        std::vector<std::byte> bytes;
    };
    std::map<Lsn, Note> notes_;
    std::map<NodeId, uint64_t> open_by_client_;
    bool is_draining_ = false;

    struct {
        uint64_t committed = 0, aborted = 0, forces = 0;
        std::array<uint64_t, std::size(commit::kMessageNames)> sent = {};
    } totals_;
    struct Refusals {
        uint64_t count = 0;
        uint32_t told = 0;  // in the second that ends at `until`
        Time until;
    };
    std::array<Refusals, std::size(kRefusedNames)> refusals_;
    mutable std::atomic<uint64_t> alarms_ = 0;

    const uint32_t process_ = begin_life();
    const std::shared_ptr<Gate> gate_ = std::make_shared<Gate>();
    std::unique_ptr<Executor> threads_;
    Executor& executor_;
    Transport& transport_;
    const Time opened_ = executor_.now();
};

}  // namespace cinnabar::node
