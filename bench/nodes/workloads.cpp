#include "nodes/workloads.hpp"

#include <thread>

#include "harness/throughput.hpp"
#include "nodes/nodes_bench.hpp"

namespace cinnabar::bench {

void wait_until(const std::function<bool()>& is_so) {
    for (const double began = now_us(); throw_if_stopped(), !is_so();) {
        if (now_us() - began > 30e6) throw_error(Errc::failed, "the nodes did not become idle");
        std::this_thread::sleep_for(std::chrono::microseconds(200));
    }
}

Workloads::Workloads(const std::string& folder, const RigSetup& setup)
    : rig_(folder, setup,
           [](const Member& server) {
               return std::make_unique<Child>(words_for_actor("serve", server));
           }),
      owner_(rig_.owner()) {
    owner_.wait_for_peers();
}

Child Workloads::start_client(const char* role, uint32_t id, const std::string& crash_at) const {
    Member client = rig_.owner();
    client.id = {id};
    client.peers.resize(2);
    return Child(words_for_actor(role, client), {"CINNABAR_CRASH_AT=" + crash_at});
}

Sample Workloads::run(const Workload& workload, uint32_t clients, uint32_t operations) {
    std::vector<double> commits_us(size_t{clients} * operations);
    const stage::Counted before = settle(workload.servers);
    std::vector<std::optional<Transaction>> called;
    while (workload.times_only_commits && called.size() < commits_us.size())
        called.push_back(call_servers(workload));
    std::vector<size_t> done(clients);
    const auto operate = [&](size_t client) {
        const size_t index = client * operations + done[client]++;
        auto transaction = called.empty() ? call_servers(workload) : std::move(called[index]);
        if (transaction) commits_us[index] = time_us([&] { value_of(transaction->commit()); });
    };
    const double per_s = measure_throughput(clients, UINT64_MAX, operate, commits_us.size());
    const stage::Counted after = settle(workload.servers);
    const auto count = static_cast<double>(commits_us.size());
    return {per_s,
            {{"commit_p50_us", quartiles(commits_us).median},
             {"cpu_us", (after.cpu_us() - before.cpu_us()) / count},
             {"messages", static_cast<double>(after.messages() - before.messages()) / count},
             {"forces", static_cast<double>(after.forces() - before.forces()) / count}}};
}

std::optional<Transaction> Workloads::call_servers(const Workload& workload) {
    std::optional<Transaction> transaction;
    std::optional<Attachment> attached;
    if (workload.method != &Stub::Empty) {
        attached.emplace(transaction.emplace(owner_.node().begin()).tid());
        if (workload.writes_at_coordinator) owner_.write_here(transaction->tid());
    }
    for (uint32_t server = 0; server < workload.servers; ++server)
        value_of(owner_.call(server, workload.method));
    return transaction;
}

stage::Counted Workloads::settle(uint32_t servers, Actor* other) {
    stage::Counted sum, one;
    const auto add_when_idle = [&](const auto& count) {
        wait_until([&] { return (one = count()).open() == 0; });
        sum.set_messages(sum.messages() + one.messages());
        sum.set_forces(sum.forces() + one.forces());
        sum.set_cpu_us(sum.cpu_us() + one.cpu_us());
    };
    for (Actor* const here : {&owner_, other})
        if (here != nullptr) add_when_idle([&] { return here->count(); });
    for (uint32_t server = 0; server < servers; ++server)
        add_when_idle([&] { return owner_.count_at(server); });
    return sum;
}

}  // namespace cinnabar::bench
