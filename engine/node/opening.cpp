#include "node/opening.hpp"

#include <sys/random.h>

#include <atomic>
#include <chrono>
#include <utility>

#include "base/check.hpp"
#include "base/memory_shortage.hpp"
#include "base/program_signals.hpp"
#include "wait/rounds.hpp"

namespace cinnabar::node {

namespace {

// Gives the program time to store the node that its callback may use.
constexpr std::chrono::milliseconds kLowSpaceAfterOpen{50};

// The transport of a node without peers. Its pool may still hold transactions that wait for some.
class NoTransport final : public Transport {
    bool can_have_peers() const override { return false; }
    void send(NodeId, const commit::Message&, uint64_t) override {}
    void reply(const commit::CallTag&, const commit::ReplyTag&) override {}
};
NoTransport no_transport;

// The ids of nodes without a log are not recorded anywhere. 79 random bits avoid a collision.
NodeLife draw_life() {
    uint64_t node = 0;
    uint32_t incarnation = 0;
    CNB_CHECK(::getrandom(&node, sizeof node, 0) == sizeof node);
    CNB_CHECK(::getrandom(&incarnation, sizeof incarnation, 0) == sizeof incarnation);
    return {{NodeId::kWithoutLog | (node & (NodeId::kWithoutLog - 1))}, incarnation};
}

// Fills in the defaults of the surroundings.
Manager::Setup setup_for(const Surroundings& surroundings) {
    Manager::Setup setup{.surroundings = surroundings};
    if (surroundings.transport == nullptr) setup.surroundings.transport = &no_transport;
    if (surroundings.executor == nullptr) {
        ProgramSignals::note_mask();
        if (!surroundings.rounds) setup.surroundings.rounds = std::make_shared<Rounds>();
        setup.surroundings.executor = setup.surroundings.rounds.get();
    }
    return setup;
}

OpenedManager start_manager(const NodeOptions& options, Manager::Setup setup) {
    auto manager = std::make_unique<Manager>(options, std::move(setup));
    if (auto done = manager->start(); !done) return fail(std::move(done.error()));
    return manager;
}

OpenedManager start_on_pool(Result<NodePool> pool, const NodeOptions& options,
                            Manager::Setup setup) {
    if (!pool) return fail(std::move(pool.error()));
    setup.life = pool->life();
    setup.pool.emplace(std::move(*pool));
    return start_manager(options, std::move(setup));
}

Result<NodePool> claim_pool(Log log, const NodeOptions& options, const Surroundings& surroundings) {
    return NodePool::claim(std::move(log), options.id, options.restored, surroundings.last_life);
}

// The log reports low space in the appending thread, which may hold the node's mutex or a lock of
// a participant. The program reacts with checkpoints, which take both, so it is called in a thread
// of the executor. Reports are dropped until it returns: its own checkpoint may be refused.
OpenOptions with_deferred_low_space(OpenOptions options, Executor& executor) {
    if (!options.on_low_space) return options;
    struct Reaction {
        std::function<void(const LowSpace&)> callback;
        std::atomic<bool> is_pending = false;
    };
    const auto reaction = std::make_shared<Reaction>();
    reaction->callback = std::move(options.on_low_space);
    options.on_low_space = [reaction, &executor](const LowSpace& low) {
        if (reaction->is_pending.exchange(true)) return;
        executor.run_soon([reaction, low] {
            const ProgramSignals for_its_children;
            reaction->callback(low);
            reaction->is_pending = false;
        });
    };
    return options;
}

// The participants are asked for checkpoints, whatever the program's own callback does.
OpenOptions with_reclaimer(OpenOptions options, const std::shared_ptr<SpaceReclaimer>& space,
                           Executor& executor) {
    options.on_low_space = [program = std::move(options.on_low_space), space,
                            &executor](const LowSpace& low) {
        const OnMemoryShortage waits(OnMemoryShortage::wait);  // It runs within a step of a commit.
        if (space->mark_due(low)) executor.run_soon([space] { (void)space->run_if_due(); });
        if (program) program(low);
    };
    return options;
}

}  // namespace

OpenedManager open_manager(const std::filesystem::path& path, const NodeOptions& options,
                           const Surroundings& surroundings) {
    Manager::Setup setup = setup_for(surroundings);
    setup.shares_tids = surroundings.executor == nullptr;
    Executor& executor = *setup.surroundings.executor;
    const OpenOptions log_options =
        with_reclaimer(with_deferred_low_space(options.log, executor), setup.space, executor);
    auto log = Log::open(path, log_options);
    if (!log) return fail(std::move(log.error()));
    const std::optional<LowSpace> low = log->report().low_space;
    auto pool = claim_pool(std::move(*log), options, surroundings);
    auto manager = start_on_pool(std::move(pool), options, std::move(setup));
    if (!manager) return manager;
    // The tools open a node on a Log, and leave its participants out on purpose.
    if (const Participants& participants = (*manager)->participants(); participants.is_any_absent())
        (*manager)->reporter().alarm(participants.describe_absent());
    if (low)
        executor.run_at(executor.now() + kLowSpaceAfterOpen,
                        [notify = log_options.on_low_space, low] { notify(*low); });
    return manager;
}

OpenedManager open_manager(Log log, const NodeOptions& options, const Surroundings& surroundings) {
    return start_on_pool(claim_pool(std::move(log), options, surroundings), options,
                         setup_for(surroundings));
}

OpenedManager open_manager_without_log(const NodeOptions& options,
                                       const Surroundings& surroundings) {
    return open_manager_without_log(draw_life(), options, surroundings);
}

OpenedManager open_manager_without_log(const NodeLife& life, const NodeOptions& options,
                                       const Surroundings& surroundings) {
    Manager::Setup setup = setup_for(surroundings);
    setup.life = life;
    return start_manager(options, std::move(setup));
}

OpenedManager open_manager_read_only(Log log, NodeId id) {
    return start_on_pool(NodePool::inspect(std::move(log), id), {.id = id}, setup_for({}));
}

}  // namespace cinnabar::node
