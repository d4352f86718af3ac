// The breadcrumbs of a node: who holds what, and the one path by which it is given back. A service
// of each one-phase class hears of the ends. What lasts has a note in the log.
//
// The registry has a mutex of its own. The caller must not hold the node's mutex, which the
// registry takes to look up the client of a transaction and to write metadata records.
#pragma once

#include <array>
#include <functional>
#include <map>
#include <mutex>
#include <optional>
#include <span>
#include <string>
#include <vector>

#include "base/fork_guard.hpp"
#include "cinnabar/node.hpp"
#include "node/log/node_log.hpp"
#include "node/participants/loop_relief.hpp"
#include "node/remote/admission.hpp"
#include "node/transaction_table.hpp"
#include "seam/executor.hpp"

namespace cinnabar::node {

// Of the library's lasting kinds: gives back the one of this name, if it is still there. Throws if
// it stays. breadcrumbs.cpp
void reclaim_by_name(BreadcrumbKind kind, const std::string& name);

class Trail {
  public:
    using Handler = std::function<void(Ending)>;

    class Keeper final : public Service {
      public:
        Keeper(Trail& trail, ServiceClass told)
            : Service("on_end " + std::string(name_of(told)), told), when(told), trail_(trail) {}
        using Service::enter;
        const ServiceClass when;

      private:
        void end(const Tid& tid, Ending how) override { trail_.end(tid, when, how); }
        Trail& trail_;
    };

    Trail(const NodeOptions& options, NodeMutex& node_mutex, const Executor& executor,
          const TransactionTable& table, NodeLog& log, Admission& admission)
        : options_(options),
          node_mutex_(node_mutex),
          executor_(executor),
          table_(table),
          log_(log),
          admission_(admission) {}
    std::span<Keeper> keepers() { return keepers_; }
    // As long as a Work of it stands, nothing of Breadcrumbs is reclaimed.
    Keeper& delayed() { return keepers_[2]; }

    // Implements Node::on_end.
    Result<void> on_end(const Tid& tid, ServiceClass when, std::string what, Handler handler);
    Result<Breadcrumb> leave(const Tid& tid, ServiceClass when, BreadcrumbKind kind,
                             std::string what, Handler handler);
    // Writes it down, then has it made. `reclaimer`: of the kind `user`.
    Result<Breadcrumb> leave_lasting(const Tid& tid, BreadcrumbKind kind,
                                     const std::string& reclaimer, const std::string& name,
                                     const std::function<Result<void>()>& make = {});
    Result<void> reclaim(const Tid& tid, uint64_t number);

    // Takes over what earlier lives have left, and says for which transactions. Errors: corrupt.
    Result<std::vector<Tid>> inherit();

    std::map<Tid, std::vector<Breadcrumb>> list() const;
    void count(NodeCounters& counters) const;

  private:
    struct Crumb {
        Breadcrumb face;
        ServiceClass when = ServiceClass::delayed;
        Handler handler = {};  // nothing: this program does not know its kind, and it stays
        std::optional<Lsn> note = {};
        NodeId client = {};
    };
    using Crumbs = std::map<std::pair<Tid, uint64_t>, Crumb>;

    Crumb lasting(BreadcrumbKind kind, const std::string& reclaimer, const std::string& name) const;
    Result<Breadcrumb> take(const Tid& tid, Crumb crumb,
                            const std::function<Result<void>(Crumb&)>& make);
    NodeId client_of(const Tid& tid) const;
    bool charge(NodeId client);
    void discharge(NodeId client);
    Breadcrumb add(const Tid& tid, Crumb crumb);
    void end(const Tid& tid, ServiceClass when, Ending how);
    std::string give_back(Crumb crumb, Ending how);

    const NodeOptions& options_;
    NodeMutex& node_mutex_;
    const Executor& executor_;
    const TransactionTable& table_;
    NodeLog& log_;
    Admission& admission_;
    const uint32_t process_ = begin_life();
    Keeper keepers_[3]{{*this, ServiceClass::immediate},
                       {*this, ServiceClass::standard},
                       {*this, ServiceClass::delayed}};

    // A handler may block, so from the first breadcrumb on no event loop applies an outcome.
    std::once_flag first_breadcrumb_;
    std::optional<LoopRelief> relief_;

    mutable std::mutex mutex_;  // no other is taken under it
    Crumbs crumbs_;
    std::map<NodeId, uint64_t> of_client_;
    uint64_t last_number_ = 0;
    std::array<uint64_t, kBreadcrumbKinds> held_ = {}, reclaimed_ = {};
};

}  // namespace cinnabar::node
