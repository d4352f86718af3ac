// Runs workloads on a rig of actors.
#pragma once

#include <optional>
#include <string>
#include <vector>

#include "harness/child.hpp"
#include "harness/run.hpp"
#include "nodes/actor.hpp"

namespace cinnabar::bench {

struct Workload {
    Method method = &Stub::Empty;  // The calls of Empty belong to no transaction.
    uint32_t servers = 1;
    bool writes_at_coordinator = false;
    // All transactions make their calls before the timed interval, which has only the commits.
    bool times_only_commits = false;
};

class Workloads {
  public:
    Workloads(const std::string& folder, const RigSetup& setup);

    const std::string& folder() const { return rig_.owner().folder; }
    const std::string& first_address() const { return rig_.owner().peers.front(); }
    Actor& owner() { return owner_; }
    const MediumInfo& medium() { return owner_.node().log()->medium(); }

    // Each client is a thread that runs so many operations: transactions, or their calls alone.
    // Returns their rate, commit_p50_us, and the cpu_us, messages and forces of each at all nodes.
    Sample run(const Workload& workload, uint32_t clients, uint32_t operations);
    // Waits until the owner, so many servers and `other` have no transaction, and adds their
    // counts.
    stage::Counted settle(uint32_t servers, Actor* other = nullptr);
    // Starts a node in a role of actor_main() that calls the first two servers. `crash_at` is a
    // place of base/crash_place.hpp.
    Child start_client(const char* role, uint32_t id, const std::string& crash_at = {}) const;

  private:
    // Returns the transaction, which is ready to commit, or nothing if the workload has none.
    std::optional<Transaction> call_servers(const Workload& workload);

    const Rig rig_;
    Actor owner_;
};

// It throws after a signal, or after 30 s.
void wait_until(const std::function<bool()>& is_so);

}  // namespace cinnabar::bench
