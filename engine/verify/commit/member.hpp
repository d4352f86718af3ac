// One simulated node: the real transaction manager, log and pool, over a disk that power failures
// leave as they may. It can fail at every fence and at every message; what its code still does in
// that event is of a dead process, which nobody hears and the disk does not keep.
#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <tuple>

#include "node/manager.hpp"
#include "verify/commit/disk.hpp"
#include "verify/commit/ledger.hpp"
#include "verify/commit/world.hpp"

namespace cinnabar::cluster {

class Cluster;

class Member final : private Executor, private node::Transport {
  public:
    // Without a disk, one without a log.
    Member(Cluster& cluster, NodeId id, Disk* disk) : cluster_(cluster), id_(id), disk_(disk) {}
    ~Member() override { bury(); }

    // Begins the next life.
    void start();
    // Power fails now.
    void die();
    // The sync that has begun fails, and with it the log of this incarnation.
    void fail_sync();
    bool has_failed_sync() const { return has_failed_sync_; }
    // The pool is copied; and lost, with the copy in its place.
    void copy_pool();
    bool restore_pool();  // false: there is none
    // After the event in which it died: what is left of that life goes.
    void bury();

    bool is_up() const { return manager_ != nullptr && !is_dying_; }
    bool is_open() const { return manager_ != nullptr; }
    bool is_dying() const { return is_dying_; }
    bool has_log() const { return disk_ != nullptr; }
    // Its place, which it has for ever. Without a log it calls itself otherwise in each life.
    NodeId id() const { return id_; }
    NodeLife life() const { return manager_->life(); }
    // It stands still: what happens to it happens then.
    void pause_until(Time time) { awake_from_ = time; }
    void when_awake(const std::function<void()>& what);
    // Does `what` if the node still lives the life that it lives now.
    std::function<void()> in_this_life(std::function<void()> what);

    node::Manager& manager() { return *manager_; }
    const Ledger& ledger() const { return *ledger_; }
    void work(const Tid& tid);
    void read(const Tid& tid, List list);
    // False: the log is full.
    bool write_checkpoint();
    // Decides for all transactions that wait for a coordinator out of reach.
    void operate(Outcome outcome);
    // Decides as others have heard, where no coordinator can know any more.
    void operate_where_nobody_knows();

    // The nodes with which it has a session, as far as it knows.
    NodeLife peer(NodeId id) const;
    void meet(NodeId id, const NodeLife& peer);
    // Nothing, if it has noticed that before.
    void notice_loss(NodeId id);

    // The owner's process.
    Tid begin(std::chrono::milliseconds deadline);
    void end(const Tid& tid, bool commit);
    void commit_async(const Tid& tid);
    // False: it keeps it.
    bool hand_over(const Tid& tid, NodeId to);

    // Its open calls. `then` is called once.
    using Returned = std::function<void(const std::optional<commit::ReplyTag>&)>;
    void expect(const commit::CallTag& call, Returned then);
    void call_returned(const commit::CallTag& call, const std::optional<commit::ReplyTag>& reply);

  private:
    using CallName = std::tuple<Tid, NodeId, uint32_t>;
    struct Task {
        bool has_own_thread = false;  // Otherwise it is a job of a round.
        std::function<void()> run;
    };

    Time now() const override;
    void run_at(Time when, std::function<void()> task) override;
    void post(Lane lane, std::function<void()> job) override;
    RoundRole role() const override;
    bool is_in_loop() override { return role() == RoundRole::loop; }
    void send(NodeId to, const commit::Message& message, uint64_t key) override;
    uint64_t draw_key() override;
    uint64_t proof_of(uint64_t key, NodeId sender) const override;
    void give_up(NodeId node) override;
    void reply(const commit::CallTag& call, const commit::ReplyTag& tag) override;
    Result<std::unique_ptr<node::Manager>> open();
    Ledger::Surroundings surroundings_of_ledger();
    void schedule(Time when, Task task);
    void run_due();
    void run_shared_force();
    void lose_calls(const NodeLife& callee);

    Cluster& cluster_;
    const NodeId id_;
    Disk* const disk_;
    uint64_t lives_ = 0;
    bool is_dying_ = false;
    bool has_failed_sync_ = false;
    Disk::Copy copy_;           // empty: there is none
    bool is_restored_ = false;  // since the last life
    Time awake_from_;
    std::multimap<Time, Task> tasks_;
    bool is_in_own_thread_ = false;
    std::function<void()> shared_force_;  // It is posted, and has not begun.
    std::unique_ptr<Ledger> ledger_;
    std::unique_ptr<node::Manager> manager_;
    std::map<NodeId, NodeLife> peers_;
    std::map<Tid, node::Branch*> owned_;
    std::map<CallName, std::pair<commit::CallTag, Returned>> calls_;
};

}  // namespace cinnabar::cluster
