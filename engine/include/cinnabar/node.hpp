// Transactions over the services of a process: whatever they did for one is kept, or nothing is.
//
//   Accounts accounts;                       // a Service
//   auto node = Node::open("pool", {.services = {&accounts}});
//   Transaction payment = (*node)->begin();
//   accounts.move(payment.tid(), "a", "b", 5);
//   if (!payment.commit()) ...               // it has aborted: nothing was moved
//
// A node runs the commit protocol (engine/doc/internals/COMMIT.md) with one stream of one pool. The
// records of all its services stand there, and the outcome behind them: a commit forces the log
// once, however many services took part, and within a process only for a vote `recoverable`.
//
// Threads. Everything may be called from any thread, except that a Transaction and a Work are used
// by one thread at a time. A service is called in the thread that brought about what it is told: as
// a rule the owner's, in commit(). No lock of the node is held then, so it may call the node, and
// other services. One that blocks holds up that thread, and its transaction until the deadline:
// then the transaction aborts, with the service in the cause, and the others are told. Threads of
// the node watch deadlines, and call services where no thread of the program should.
//
// Ownership. Services outlive the node, and Works end before it. A Transaction that is still open
// when its node is destroyed aborts, and no thread may use it meanwhile. After that, a Transaction
// may only be moved or destroyed. In a child process after fork whatever can fail fails with
// `forked`, and destructors leave all as it is.
#pragma once

#include <chrono>
#include <cstdint>
#include <filesystem>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "cinnabar/breadcrumbs.hpp"
#include "cinnabar/log.hpp"
#include "cinnabar/result.hpp"
#include "cinnabar/status.hpp"
#include "cinnabar/tid.hpp"
#include "cinnabar/vote.hpp"
#include "cinnabar/wait.hpp"

namespace cinnabar {

class KeyValueStore;

namespace node {
class Gate;
class Manager;
class OpenCheckpoint;
class Replaying;
class StoreHooks;
struct Branch;
}  // namespace node

// What a lock manager needs to know of a transaction to prevent deadlocks between nodes.
struct Seniority {
    // When its first attempt began (Node::retry), by the clock of the node at which it began. All
    // nodes have the same value. It is empty if this node recovered the transaction, or received it
    // by a hand-over or from a node of release 0.1.0.
    std::optional<std::chrono::system_clock::time_point> began;
    // It began at another node or has called one, so it may hold locks elsewhere.
    bool is_distributed = false;
};

// What a service does for a transaction, from Service::enter to the end of this object. As long as
// it stands, the transaction does not commit, and the service hears of no end.
class [[nodiscard]] Work {
  public:
    Work(Work&& other) noexcept;
    Work& operator=(Work&&) = delete;
    ~Work();

    const Tid& tid() const { return tid_; }

    // Appends a record of the service, lazily: it is durable before a vote `recoverable` counts.
    // `kind` is the service's own, below 0xFF00. Errors: as Stream::append; invalid_argument (the
    // service keeps no records).
    Result<Lsn> append(Bytes record, uint16_t kind = 0);
    // Says that the participant has changed something for the transaction, as append() does. If a
    // handler returns an error after that, the transaction is doomed. A participant that logs its
    // changes only when it votes should call this. Otherwise Question::append and Question::attach
    // fail after any error of a handler at this node.
    void note_write();
    // Makes durable what it has appended. For services that overwrite durable state of their own:
    // only then can they undo that after a crash. Errors: as Stream::force.
    Result<void> force();
    // From here on the transaction can only abort. Its owner may go on, to report the error, and
    // hears it when he commits.
    void doom();
    Seniority seniority() const;
    // If this is true, the transaction has not been doomed or aborted, and Service::enter would
    // succeed. If it is false, only entering again tells. It takes no lock.
    bool is_surely_active() const;

  private:
    friend class node::Manager;
    friend detail::Waits& waits_of(const Work& work);
    Work(node::Manager& manager, node::Branch& branch, ServiceId service);

    node::Manager* manager_;
    node::Branch* branch_;
    Tid tid_;
    ServiceId service_;
    bool has_noted_write_ = false;
    std::optional<Lsn> last_record_;
    std::vector<Lsn> earlier_records_;
    uint64_t bytes_ = 0;  // that copies of them take
};

// A record that a service wrote for a transaction.
struct Written {
    Lsn lsn;
    Tid tid;
    uint16_t kind = 0;
    Outcome outcome = Outcome::undecided;  // so far; undecided: end() will tell
    Bytes payload;                         // valid until the next call of whoever gave it
};

// What a service finds of its earlier life.
class Replay {
  public:
    // The state that it gave to its last checkpoint; nothing: there is none. If the state cannot be
    // read, this is nothing too, and Node::open fails.
    const std::optional<std::vector<std::byte>>& checkpoint() const;
    // The same state in constant memory: its length, and then its bytes in pieces, which need not
    // be those that were written. A piece is valid until the next call, and is empty after the
    // last. Errors: corrupt, gap.
    std::optional<uint64_t> checkpoint_bytes() const;
    Result<Bytes> next_checkpoint_piece();
    // The next record that is not in that state: those of a transaction in the order in which they
    // were written, and before those of others that have waited for its end. Also of transactions
    // that have aborted, and that the service may have undone long ago. Nothing: that was the last.
    // Errors: corrupt; gap (records stood here that a salvage could not save, of this service or
    // another, or an outcome: a further call goes on behind it).
    Result<std::optional<Written>> next();

  private:
    friend class node::Manager;
    explicit Replay(node::Replaying& replaying) : replaying_(replaying) {}
    node::Replaying& replaying_;
};

// A service is asked for its vote. A copy is the same question; it may outlive the node.
class Question {
  public:
    const Tid& tid() const { return tid_; }
    // Is it asked when a call from another node is through, and not yet at the end? Then
    // `Vote::none` is an answer too: it is asked again. A vote now saves two messages. A service
    // with read locks answers `none` or `only_locks`: the transaction may read on elsewhere. It
    // releases them at the end, and not when it votes: a call that its caller has given up may
    // still read somewhere.
    bool is_early() const { return early_; }

    // Appends a record before the vote, as Work::append: for services that write nothing until they
    // are asked. (Who enters the transaction while it votes is asked again.) Errors: also ended (it
    // was answered); aborted (see Work::note_write).
    Result<Lsn> append(Bytes record, uint16_t kind = 0) const;
    // Appends these records, for a participant that does not need their LSNs. They are copied. The
    // node writes the small records of a local transaction together with its outcome, and aborts it
    // if the log refuses them then. Errors: as append(); vote `abort` after any.
    Result<void> attach(std::span<const Bytes> records, uint16_t kind = 0) const;

    // For a vote that comes later, from any thread; only the first answer counts. If it is the last
    // vote the transaction ends in this call: hold no lock that end() takes. A question that is
    // never answered keeps the log from its first record on.
    void answer(Vote vote) const;
    // Gives the reason for the vote `abort` that follows. If the owner waits in Transaction::commit
    // at this node, that call fails with this code and message. The first reason counts. The codes
    // `undecided` and `working` would mislead the owner, and become `aborted`.
    void explain_abort(Error reason) const;

  private:
    friend class node::Manager;
    Question(std::shared_ptr<node::Gate> gate, const Tid& tid, ServiceId service, uint32_t number,
             bool early)
        : gate_(std::move(gate)), tid_(tid), service_(service), number_(number), early_(early) {}

    std::shared_ptr<node::Gate> gate_;
    Tid tid_;
    ServiceId service_;
    uint32_t number_;
    bool early_;
};

// A checkpoint whose point is fixed and whose state is being written, while transactions go on. The
// previous checkpoint stays in force until finish() has succeeded. An error, a crash or the
// destructor abandons the new one, and frees the space of its state. One thread at a time, and it
// ends before the node.
class CheckpointWriter {
  public:
    CheckpointWriter(CheckpointWriter&&) noexcept;
    CheckpointWriter& operator=(CheckpointWriter&&) noexcept;
    ~CheckpointWriter();

    // Adds bytes to the state, in constant memory unless the pool's table of services is full
    // (reference/LIMITS.md). Errors: as Stream::append, Log::add_stream and Log::add_service;
    // ended (the checkpoint was finished or abandoned).
    Result<void> write(Bytes state);
    // The checkpoint is durable at return, and the log before its point is released.
    // Errors: as write() and Log::release.
    Result<void> finish();
    void abandon();

  private:
    friend class Service;
    explicit CheckpointWriter(std::unique_ptr<node::OpenCheckpoint> open);
    std::unique_ptr<node::OpenCheckpoint> open_;
};

enum class Keeps : uint8_t {
    nothing,  // of a service that restarts, nothing is there
    records,  // in the node's log: it may vote `recoverable`
};

// Whoever takes part in transactions: a store, a window system, a table of connections. About one
// transaction it is asked and told one thing at a time; about several, by several threads at once.
// An object serves one node, once: after that it is made anew, and finds in recover() what it had.
class Service {
  public:
    // The name is the service's for ever: by it the log knows its records. They stay, and with them
    // the space of the log, also while a node runs without the service, until Node::remove_service.
    // `records` is for the class two_phase.
    Service(std::string name, ServiceClass role, Keeps keeps = Keeps::nothing);
    virtual ~Service() = default;
    Service(const Service&) = delete;
    Service& operator=(const Service&) = delete;

    const std::string& name() const { return name_; }

  protected:
    // Called by Node::open before any transaction runs, of services that keep records: it makes of
    // them what the service had. What it returns as an error, Node::open returns; what it throws is
    // one, too: failed. By default it fails if there is anything to read.
    virtual Result<void> recover(Replay& replay);
    // Class two_phase: may the transaction commit? Returns the vote; or nothing, and answers the
    // question later. A service that has written records for it votes `recoverable`, or `abort`;
    // what it throws counts as `abort`. By default: `recoverable` if it keeps records, else
    // `volatile_state`. A service that keeps records undoes nothing here: it hears the end also
    // when it votes `abort`.
    virtual std::optional<Vote> vote(const Question& question);
    // It has ended: undo, or make visible, before this returns. Not told: the class stateless, and
    // who voted read_only; nor who voted abort, and keeps no records. What it throws is an alarm.
    virtual void end(const Tid& tid, Ending how) = 0;
    // The log is low on space, and the service may write a checkpoint. A thread of the node calls
    // this, or a thread in await_space(). Calls do not overlap. An exception, or an error other
    // than `full`, raises an alarm. By default it does nothing. It is called only for services that
    // keep records, and is put off while await_space() would fail with `pinned`.
    virtual Result<void> checkpoint_for_space();
    // The node's destructor calls this while the log can still be written, also after a failed
    // open. An error raises an alarm.
    virtual Result<void> flush_before_node_closes() noexcept { return {}; }
    // Whether vote() or end() may wait, as for a disk or another process. An event loop that leads
    // (RpcNode::run_round) leaves the steps of commits to the node's threads if any service may.
    virtual bool may_block_event_loop() const noexcept { return true; }
    // Whether the committed state can be read without a transaction's locks, as from a snapshot or
    // by another program. A commit that has written here then returns at its owner's node only
    // after end() has returned. That costs one message if the owner is at another node.
    virtual bool has_lock_free_readers() const noexcept { return false; }

    // If the node has found the log low on space, returns when checkpoint_for_space() has run for
    // all services. Otherwise it only reads a flag. A writer that calls this before it appends
    // cannot outrun the checkpoints. Hold no Work, and no lock that a checkpoint takes. Do not
    // call it within a checkpoint. Errors: those of the checkpoints; failed (it is in no node);
    // pinned (a transaction that is stuck or very large, or a participant that is not registered,
    // keeps checkpoints from freeing the log: do not append, or there may be no room for the next
    // checkpoint; call this again).
    Result<void> await_space();
    // The same for a writer that is about to append so many bytes, but it need not wait for the end
    // of the checkpoints. Writers share a 32nd of the pool meanwhile, and are slowed down so that
    // they never use it up. It waits as above for a larger append, or if low_space_segments is set.
    Result<void> await_space(uint64_t bytes);
    // True if await_space() might wait or fail now. It only reads two flags.
    bool would_await_space() const;
    // True if fewer than four segments were free at the last report of low space or the last
    // checkpoint for it. Otherwise a small record is unlikely to be refused. It only reads a flag.
    bool is_log_nearly_full() const;
    // True if another participant of the node keeps records, and so may need room for a checkpoint.
    bool shares_log() const;
    // True while a thread is held up in await_space(). A checkpoint that paces itself should hurry.
    bool is_space_awaited() const;
    // True if the last search for space ended with `pinned`. It never waits, so a writer that calls
    // await_space() only now and then can ask this before every append.
    bool is_log_pinned() const;

    // One-phase commit, for a change that concerns only this participant: logs the record as a
    // committed transaction of its own, without vote() and end(). It is durable after force() of
    // the result. Call it and apply the record under the lock that checkpoint() describes, and show
    // the change to other transactions only after the force. Errors: as Work::append.
    Result<Lsn> append_committed(Bytes record, uint16_t kind = 0);
    // Errors: as Stream::force; invalid_argument (the service keeps no records).
    Result<void> force(Lsn lsn);
    // Appends a record that belongs to no transaction, lazily. Replay gives it with an empty Tid
    // and the outcome `aborted`, until a checkpoint replaces it. Errors: as Work::append.
    Result<Lsn> append_hint(Bytes record, uint16_t kind = 0);

    // The service takes part in the transaction from here on, and works for it until the Work ends.
    // Errors: ended (it is about to end; the message names a deadline or another cause), not_found
    // (it has ended, or never was here), failed (the service is in no node).
    [[nodiscard]] Result<Work> enter(const Tid& tid);

    // Calls `look` with each record that the service wrote for a transaction under way, newest
    // first: to undo them. Within end(). Errors: as Reader::next.
    Result<void> read_back(const Tid& tid, const std::function<void(const Written&)>& look) const;
    // Returns the LSN of the newest of those records, if there is one. It includes those that were
    // attached to a vote. Call it within end().
    std::optional<Lsn> last_record(const Tid& tid) const;

    // Writes the service's state down, durably, and releases the log before it. `state` is what the
    // transactions have left that have committed, and nothing of those under way; `open` are those
    // that it has worked for and not ended, each from before its first Work ends. Neither may
    // change from their making until this returns: hold the one lock under which Works add to
    // `open` and end() applies. What transactions under way have written is copied to the end of
    // the log, if there is room. A state of more than a quarter segment needs free space beside the
    // previous one, and cannot use the restart reserve.
    // Errors: as CheckpointWriter::finish; invalid_argument (the service keeps no
    // records; a transaction in `open` has ended); working (another checkpoint of the service is in
    // progress); failed (the service is in no node).
    Result<void> checkpoint(Bytes state, std::span<const Tid> open);
    // The same without stopping the service. Hold its lock only for this call, and take a snapshot
    // of the state under it. Then write the snapshot to the result. Errors: as checkpoint().
    Result<CheckpointWriter> begin_checkpoint(std::span<const Tid> open);

  private:
    friend class node::Manager;
    friend class KeyValueStore;
    Result<void> check_node() const;

    const std::string name_;
    const ServiceClass role_;
    const Keeps keeps_;
    node::Manager* manager_ = nullptr;
    ServiceId id_;
    node::StoreHooks* store_hooks_ = nullptr;
};

// What a transaction took, at the node of its owner: engine/doc/internals/COMMIT.md says how much
// it should.
struct Cost {
    struct Phase {
        uint32_t forces = 0;
        uint32_t messages = 0;  // sent and received, without calls and their replies
        friend bool operator==(const Phase&, const Phase&) = default;
    };
    Phase votes;    // asked for, given, and written down
    Phase outcome;  // written down, told, asked for, and acknowledged

    uint32_t forces() const { return votes.forces + outcome.forces; }
    uint32_t messages() const { return votes.messages + outcome.messages; }
    friend bool operator==(const Cost&, const Cost&) = default;
};

struct End {
    Outcome outcome = Outcome::undecided;
    Cause cause;     // why not committed
    Cost cost = {};  // until the owner heard it: acknowledgements come later
};

// How many calls of Transaction::commit_async a node has pending at most.
inline constexpr size_t kCommitsInFlightMax = 16384;

// A transaction, as its owner has it. Destroyed before its end, it aborts.
class Transaction {
  public:
    Transaction(Transaction&& other) noexcept;
    Transaction& operator=(Transaction&& other) noexcept;
    ~Transaction();

    const Tid& tid() const { return tid_; }

    // Commits, or says why that cannot be. On success the services of this node have been told, and
    // what they voted `recoverable` for is durable. Each connected node has applied the commit to
    // its participants with Service::has_lock_free_readers, unless NodeOptions::early_return is
    // set. If one has not done so by the deadline, the coordinator raises an alarm and stops
    // waiting. Called again, it says the same.
    // Errors: aborted; working (some service's Work stands: end it, and try again); undecided (the
    // log has failed, or the coordinator did not answer before the deadline: Node::outcome reports
    // the outcome later; or the coordinator cannot know it: see reference/LIMITS.md). It is also
    // undecided if etcd did not answer before the deadline, and after a move or a hand-over.
    // A participant may replace `aborted` by its cause (Question::explain_abort).
    Result<void> commit();
    // The same without waiting for the disk or another node. The participants of this node usually
    // vote within the call. `done` is called exactly once, with what commit() would have returned:
    // in a thread of the node, or within the call if there is nothing to wait for, as for a local
    // transaction on persistent memory. It may begin and commit other transactions. It must not
    // destroy the node, and an exception from it raises an alarm. While it blocks outside of this
    // library, other completions wait. The commits in flight share their syncs with each other and
    // with blocking ones. After success this object is as after a move: ask Node::outcome for the
    // outcome later. Destroying the node completes the local commits, and reports the others as
    // undecided. Errors (then `done` is never called, and the transaction goes on): working;
    // over_limit (kCommitsInFlightMax); invalid_argument (an empty function); failed (the node is
    // closing). `done` may also run within RpcNode::run_round. The completions of transactions
    // that have called other nodes may run concurrently.
    Result<void> commit_async(std::function<void(Result<void>)> done);
    // Undoes everything, unless it has ended. The transaction may have read commits of a
    // KeyValueStore that were not durable yet. They are durable at return, unless confirm_reads()
    // fails. The same holds for a commit that fails, and for the destructor.
    void abort();
    // The same without waiting for a sync. The participants are notified within the call. `done`
    // is called exactly once, in place of a call of confirm_reads(): within the call if there is
    // nothing to wait for, and otherwise as cinnabar/wait.hpp says. It must not be empty.
    void abort_async(const std::function<void(Result<void>)>& done);
    // After abort(), says whether all that the transaction has read is durable. Errors: io (the
    // log has failed, so tell no one what it has read).
    Result<void> confirm_reads() const;
    // What has become of it.
    const End& end() const { return end_; }

  private:
    friend class Node;
    friend class node::Manager;
    Transaction(node::Manager& manager, node::Branch* branch);

    node::Manager* manager_;
    node::Branch* branch_;  // nothing: it has ended, as `end_` says
    Tid tid_;
    uint64_t began_us_;
    End end_;
    std::unique_ptr<Error> abort_reason_;
};

// As long as it stands, the thread works for the transaction, and whatever it calls finds the Tid
// in current_tid(). Within another one it stands for the inner transaction.
class [[nodiscard]] Attachment {
  public:
    explicit Attachment(const Tid& tid);
    Attachment(const Attachment&) = delete;
    Attachment& operator=(const Attachment&) = delete;
    ~Attachment();

  private:
    const Tid before_;
};
// Of the calling thread; none: it is attached to no transaction.
Tid current_tid();

// What one client may have at a node at once; 0: no limit. A transaction's client is the node that
// first calls for it. More is refused with `over_limit`.
struct Limits {
    uint64_t transactions = 0;
    uint64_t breadcrumbs = 0;
};

struct NodeOptions {
    NodeId id = {1};  // the pool's for ever: 1 to 2^47 - 1
    // The pool was restored from a copy, salvaged, or made anew in place of one that is lost: say
    // so until it has been opened once, and then no more. Other nodes may have agreed with this one
    // on what is not in the copy. So no Tid of that time is used again, and nobody hears that a
    // transaction has aborted because the copy does not know it: an alarm asks for an operator.
    // The clock must be right: its seconds number the next life.
    bool restored = false;
    // on_low_space is called in a thread of the node: it may have services write checkpoints. Who
    // appends faster than they do finds the log full, and tries again. Calls do not overlap. If
    // space is low already, it is called 50 ms after the node has opened.
    OpenOptions log = {};
    std::chrono::milliseconds deadline{60'000};  // of a transaction that states none
    std::vector<Service*> services = {};
    // Receives what needs an operator, in words, in any thread. Without a handler, each alarm is a
    // line on standard error.
    std::function<void(const std::string&)> on_alarm = {};
    // The same for what may well be: nodes that come and go, refusals (ten of a kind a second at
    // most), acts of operators. It must not block, nor call the node.
    std::function<void(const std::string&)> on_notice = {};
    Limits limits = {};
    // For Breadcrumbs::lasting, by kind. After a crash one may be called for what it has reclaimed
    // before, or what was never made. What it throws is an alarm, and the next life tries again.
    std::map<std::string, std::function<void(const std::string& name)>> reclaimers = {};
    // A request that has waited this long for a lock at this node fails with `aborted`, as the
    // victim of a deadlock does. Without it, only the transaction's deadline limits the wait.
    std::optional<std::chrono::milliseconds> lock_timeout = {};
    // This node's commits return as soon as they are durable, which saves a round trip. A read
    // without locks at another node may then lack a commit that has returned.
    bool early_return = false;
};

// Do the records of this stream belong to a node? Then it alone appends there, and its services
// release the log by their checkpoints: one that others release for loses what it has committed.
bool is_of_node(const Log& log, std::string_view stream);

class Node {
  public:
    // Opens a pool that Log::create made, and lets each service recover. What was under way when
    // the last life ended has aborted; but transactions that other nodes coordinate may still be
    // undecided.
    // Errors: as Log::open and Log::add_stream; invalid_argument (no such id can be; the pool is
    // another node's; it was restored, and the clock is behind its last life; a null service, or
    // one of a name that another has, or that was in a node before, or that keeps records and is
    // not two_phase); no_resource (a node needs two threads); what a service returns.
    static Result<std::unique_ptr<Node>> open(const std::filesystem::path& path,
                                              const NodeOptions& options);
    // A node of a process that has no pool, for services that keep no records: what they agree on
    // ends with the process. `options.id` and `options.log` are not looked at.
    // Errors: invalid_argument (as above; a service that keeps records).
    static Result<std::unique_ptr<Node>> open_without_log(const NodeOptions& options);
    ~Node();

    Transaction begin(std::optional<std::chrono::milliseconds> deadline = {});
    // Begins another attempt at the work of `failed`, which should have ended. The new transaction
    // keeps the age of the first attempt, so repeated deadlocks cannot starve it.
    Transaction retry(const Transaction& failed,
                      std::optional<std::chrono::milliseconds> deadline = {});

    // Has something given back when the transaction ends at this node: memory, a handle, a lock,
    // whatever was taken for it. `when` is one of the classes immediate, standard and delayed, and
    // says at which moment. `handler` is called once, as Service::end is, the newest first; an
    // alarm calls it `what` if it throws. Errors: as Service::enter; over_limit; invalid_argument
    // (another class). Then it is not called. Only `delayed` waits for a call's handler that still
    // runs: what that uses is better kept by Breadcrumbs.
    Result<void> on_end(const Tid& tid, ServiceClass when, std::string what,
                        std::function<void(Ending)> handler);

    // As Work::doom, for a transaction that is in progress here. It does nothing for any other, or
    // after this node has voted on it.
    void doom(const Tid& tid);

    // What has become of a transaction of this node: for who heard `undecided`, or was killed in
    // commit(). `undecided`: it is still not known. The last few thousand ends are remembered;
    // after a restart, logged commits alone, as far as the log reaches back. Errors: not_found (it
    // was killed before it committed, or ended too long ago; an operator decided for this node).
    Result<Outcome> outcome(const Tid& tid);

    // For operators (operating/IN_DOUBT.md). Both look at every transaction, under the node's
    // lock, and change none. Empty in a forked child.
    std::vector<TransactionStatus> transactions();
    NodeCounters counters();

    // From here on calls of transactions that are new here are refused; begin() is the program's
    // own affair. Returns when none is left, so that closing the node leaves nobody waiting.
    // It does not wait for a `mismatch`. Errors: timed_out (it goes on draining).
    Result<void> drain(std::chrono::milliseconds time);
    // The same without a thread (cinnabar/wait.hpp). After a cancellation the node goes on
    // draining.
    Result<PendingWait> drain_async(std::chrono::milliseconds time,
                                    std::function<void(Result<void>)> done);

    // Decides, for this node alone, a transaction that is in doubt; its services are told. If the
    // coordinator says otherwise later, both nodes raise an alarm, and this one lists a `mismatch`
    // until forget(). A transaction that has not voted here, or that this node coordinates, can be
    // aborted. Durable at return, with the reason if the log has room. Errors: undecided (etcd is
    // reachable, or the coordinator is and the deadline has not passed), ended (the transaction is
    // in none of these states), not_found, invalid_argument (no outcome; a reason of more than 1024
    // bytes), full, as Stream::force.
    Result<void> resolve(const Tid& tid, Outcome outcome, const std::string& reason);
    // Of a transaction that has ended: nobody waits any more for those who have not acknowledged
    // it, nor for the coordinator to say whether an operator was right. A `mismatch` is no longer
    // listed. Durable at return.
    // Errors: undecided (it has not ended; or who is waited for can be reached), ended (nobody is),
    // not_found, full, as Stream::force.
    Result<void> forget(const Tid& tid);
    // A node was wiped, or is gone: the same for all that waits for it. If it comes back with votes
    // it hears what has committed, or that an operator has to decide. From now on any pool is
    // accepted under its id, unless a transaction that it coordinates is still in doubt here.
    // Errors: invalid_argument (it can be reached, or is this one), full, as Stream::force.
    Result<void> write_off(NodeId node);

    // Drops what a service has in the pool that is in this node no more, and never will be again:
    // its records, and the space that they keep. Durable at return. Errors: not_found,
    // invalid_argument (it is in this node), undecided (a transaction is in doubt in which it has a
    // part), full, as Stream::force.
    Result<void> remove_service(const std::string& name);

    // This life of the node. No Tid of an earlier one is used again. Without a log it is drawn at
    // random.
    NodeLife life() const;
    // The log, to look at; null: it has none.
    const Log* log() const;

  private:
    friend class node::Manager;
    friend class Breadcrumbs;
    explicit Node(std::unique_ptr<node::Manager> manager);
    std::unique_ptr<node::Manager> manager_;
};

}  // namespace cinnabar
