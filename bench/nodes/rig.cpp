#include "nodes/rig.hpp"

#include <future>

#include "force/statistics.hpp"
#include "nodes/waiting.hpp"

namespace cinnabar::bench {

Rig::Rig(const std::string& folder, const StopBySignal& stop) : stop_(stop) {
    for (uint32_t id = 1; id <= kServerCount; ++id) {
        const std::vector<std::string> words = {"serve", folder, std::to_string(id)};
        addresses_.push_back(servers_.emplace_back(words).line());
    }
    owner_.emplace(folder, NodeId{kServerCount + 1}, addresses_);
    owner_->wait_for_peers();
}

Sample Rig::run(const Workload& workload, uint32_t clients, uint32_t operations) {
    std::vector<double> commits_us(size_t{clients} * operations);
    const stage::Counted before = settle(workload.servers);
    const double began = now_us();
    std::vector<std::future<void>> threads(clients);
    for (size_t client = 0; client < clients; ++client)
        threads[client] = std::async(std::launch::async, [&, client] {
            for (size_t i = 0; i < operations; ++i)
                commits_us[client * operations + i] = operate(workload);
        });
    for (std::future<void>& thread : threads) thread.get();
    const double took_us = now_us() - began;
    const stage::Counted after = settle(workload.servers);
    const auto count = static_cast<double>(commits_us.size());
    return {.per_s = count * 1e6 / took_us,
            .commit_p50_us = quartiles(commits_us).median,
            .cpu_us = (after.cpu_us() - before.cpu_us()) / count,
            .messages = static_cast<double>(after.messages() - before.messages()) / count,
            .forces = static_cast<double>(after.forces() - before.forces()) / count};
}

double Rig::operate(const Workload& workload) {
    const auto call_servers = [&] {
        for (uint32_t server = 0; server < workload.servers; ++server)
            or_throw(owner_->call(server, workload.method));
    };
    if (workload.method == &Stub::Empty) {
        call_servers();
        return 0;
    }
    Transaction transaction = owner_->node().begin();
    const Attachment attached(transaction.tid());
    if (workload.servers == 0) owner_->write_here(transaction.tid());
    call_servers();
    const double began = now_us();
    or_throw(transaction.commit());
    return now_us() - began;
}

stage::Counted Rig::settle(uint32_t servers) {
    stage::Counted sum;
    add_when_idle(stop_, sum, [&] { return owner_->count(); });
    for (uint32_t server = 0; server < servers; ++server)
        add_when_idle(stop_, sum, [&] { return owner_->count_at(server); });
    return sum;
}

}  // namespace cinnabar::bench
