// Reads and writes of hot keys in the KeyValueStore of each simulated node, beside snapshots,
// checkpoints and promotions. The simulation has one thread, so a blocking call is made only under
// a lock that the transaction has already. Its force then runs at once.
#pragma once

#include <map>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "store_history.hpp"
#include "verify/commit/cluster.hpp"

namespace cinnabar::cluster {

// The paths of Counts that a campaign must take.
std::vector<std::string> early_release_paths();

class StoreWorkload final : public Workload {
  public:
    explicit StoreWorkload(Cluster& cluster);
    ~StoreWorkload() override;

  private:
    enum class Call : uint8_t { get, scan, get_async, scan_async, write };
    class Witness;
    struct Incarnation;
    struct Site;
    struct Step;
    struct Script;
    using Running = std::shared_ptr<Script>;

    std::vector<Service*> make_participants(Member& member) override;
    void on_start(Member& member) override;
    void work(Member& member, const Tid& tid, std::function<void()> done) override;
    void around_commit(Member& owner, const Tid& tid, const std::function<void()>& commit) override;
    void on_outcome(Member& owner, const Tid& tid, Outcome outcome) override;
    void on_wait_ended(Member& member) override;
    void check() override;

    Site& site_of(const Member& member);
    Step draw_read(LockMode mode);
    Step draw_write(const std::string& key);
    std::vector<Step> draw_steps(const Tid& tid);
    void go_on(const Running& script, bool has_succeeded);
    void write(const Running& script, const Step& step);
    void read(const Running& script, const Step& step);
    void check_exclusive_read(const Script& script);
    void note_dependency(const Running& script, const Step& step);

    bool note_early_end(Site& site, const Tid& tid);
    void disturb(Site& site, const Tid& tid);
    void promote(Site& site, const Tid& tid);
    void write_checkpoint(Site& site);
    std::set<Tid> take_snapshot(Site& site, bool renews);

    Cluster& cluster_;
    World& world_;
    const uint64_t keys_;
    const double disturbance_;  // The share of commits that a promotion or checkpoint follows.
    std::map<NodeId, std::unique_ptr<Site>> sites_;
    uint64_t values_ = 0;
    std::optional<Tid> committing_;  // Its owner's request has not returned.
};

}  // namespace cinnabar::cluster
