#include "nodes/rig.hpp"

#include <future>

#include "force/statistics.hpp"
#include "nodes/waiting.hpp"

namespace cinnabar::bench {

Rig::Rig(std::string folder, std::optional<EtcdOptions> etcd, const StopBySignal& stop, Link link)
    : folder_(std::move(folder)), etcd_(std::move(etcd)), link_(std::move(link)), stop_(stop) {
    std::filesystem::create_directory(folder_);
    for (uint32_t id = 1; id <= kServerCount; ++id)
        addresses_.push_back(servers_.emplace_back(words_of("serve", id)).line());
    owner_.emplace(folder_, NodeId{last_id_}, addresses_, etcd_, link_);
    owner_->wait_for_peers();
}

std::vector<std::string> Rig::words_of(const char* role, uint32_t id) const {
    std::vector<std::string> words;
    if (etcd_) words = {"etcd", etcd_->endpoints.front(), etcd_->prefix};
    words.insert(words.end(), {"link", link_.name, link_.pem, role, folder_, std::to_string(id)});
    return words;
}

double Rig::blocked_ms(int signal) {
    std::vector<std::string> words = words_of("prepare", ++last_id_);
    words.insert(words.end(), {addresses_[0], addresses_[1]});
    const ActorProcess coordinator(words);
    coordinator.line();
    std::filesystem::remove(folder_ + "/" + std::to_string(last_id_) + ".pool");
    if (owner_->count_at(0).open() != 1 || owner_->count_at(1).open() != 1)
        throw Error{Errc::failed, "the servers gave up on a coordinator that was alive", {}, {}};
    const double began = now_us();
    coordinator.kill(signal);
    settle(2);
    return (now_us() - began) / 1000;
}

Sample Rig::run(const Workload& workload, uint32_t clients, uint32_t operations) {
    std::vector<double> commits_us(size_t{clients} * operations);
    const stage::Counted before = settle(workload.servers);
    std::vector<std::optional<Transaction>> called;
    while (workload.times_only_commits && called.size() < commits_us.size())
        called.push_back(call_servers(workload));
    const auto operate = [&](size_t index) {
        auto transaction = called.empty() ? call_servers(workload) : std::move(called[index]);
        if (!transaction) return;
        const double requested = now_us();
        or_throw(transaction->commit());
        commits_us[index] = now_us() - requested;
    };
    const double began = now_us();
    std::vector<std::future<void>> threads(clients);
    for (size_t client = 0; client < clients; ++client)
        threads[client] = std::async(std::launch::async, [&, client] {
            for (size_t i = 0; i < operations; ++i) operate(client * operations + i);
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

std::optional<Transaction> Rig::call_servers(const Workload& workload) {
    std::optional<Transaction> transaction;
    std::optional<Attachment> attached;
    if (workload.method != &Stub::Empty) {
        attached.emplace(transaction.emplace(owner_->node().begin()).tid());
        if (workload.writes_at_coordinator) owner_->write_here(transaction->tid());
    }
    for (uint32_t server = 0; server < workload.servers; ++server)
        or_throw(owner_->call(server, workload.method));
    return transaction;
}

stage::Counted Rig::settle(uint32_t servers) {
    stage::Counted sum;
    add_when_idle(stop_, sum, [&] { return owner_->count(); });
    for (uint32_t server = 0; server < servers; ++server)
        add_when_idle(stop_, sum, [&] { return owner_->count_at(server); });
    return sum;
}

}  // namespace cinnabar::bench
