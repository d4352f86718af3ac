#include "nodes/rig.hpp"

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

Rig::Rig(std::string folder, RigSetup setup)
    : folder_(std::move(folder)), setup_(std::move(setup)) {
    std::filesystem::create_directory(folder_);
    for (uint32_t id = setup_.servers; id > 0; --id) {
        std::vector<std::string> words = words_of("serve", id);
        if (id < setup_.depth) words.push_back(addresses_.front());
        addresses_.insert(addresses_.begin(), servers_.emplace_back(words).receive_text());
    }
    owner_.emplace(folder_, NodeId{setup_.servers + 1}, addresses_, setup_.etcd, setup_.link);
    owner_->wait_for_peers();
}

std::vector<std::string> Rig::words_of(const char* role, uint32_t id) const {
    return {std::string(kActorVerb),
            setup_.etcd ? setup_.etcd->endpoints.front() : "",
            setup_.etcd ? setup_.etcd->prefix : "",
            setup_.link.name,
            setup_.link.pem,
            role,
            folder_,
            std::to_string(id)};
}

Child Rig::start_client(const char* role, uint32_t id, const std::string& crash_at) const {
    std::vector<std::string> words = words_of(role, id);
    words.insert(words.end(), {addresses_[0], addresses_[1]});
    return Child(words, {"CINNABAR_CRASH_AT=" + crash_at});
}

Sample Rig::run(const Workload& workload, uint32_t clients, uint32_t operations) {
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

std::optional<Transaction> Rig::call_servers(const Workload& workload) {
    std::optional<Transaction> transaction;
    std::optional<Attachment> attached;
    if (workload.method != &Stub::Empty) {
        attached.emplace(transaction.emplace(owner_->node().begin()).tid());
        if (workload.writes_at_coordinator) owner_->write_here(transaction->tid());
    }
    for (uint32_t server = 0; server < workload.servers; ++server)
        value_of(owner_->call(server, workload.method));
    return transaction;
}

stage::Counted Rig::settle(uint32_t servers, Actor* other) {
    stage::Counted sum, one;
    const auto add_when_idle = [&](const auto& count) {
        wait_until([&] { return (one = count()).open() == 0; });
        sum.set_messages(sum.messages() + one.messages());
        sum.set_forces(sum.forces() + one.forces());
        sum.set_cpu_us(sum.cpu_us() + one.cpu_us());
    };
    for (Actor* const here : {&*owner_, other})
        if (here != nullptr) add_when_idle([&] { return here->count(); });
    for (uint32_t server = 0; server < servers; ++server)
        add_when_idle([&] { return owner_->count_at(server); });
    return sum;
}

}  // namespace cinnabar::bench
