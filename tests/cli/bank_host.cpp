// A bank node on a host of its own, for hosts_test.py. Nodes 1 to 4 move money between each other,
// with certificates and etcd. Nodes 1 and 2 coordinate their transactions; node 9 does that for the
// other two.
//
//   bank_host FOLDER SUBNET ID ETCD SEED
//
// Each line of the input is `go`, `pause` or `count`. The answer is a line of numbers: transfers
// attempted and committed since the start, transactions without an outcome, the balance, and the
// transfers that this node's pool records.
#include <algorithm>
#include <atomic>
#include <iostream>
#include <random>
#include <thread>
#include <vector>

#include "branches.hpp"

namespace cinnabar {
namespace {

using std::chrono::milliseconds;

constexpr uint64_t kBanks = 4;
constexpr NodeId kCoordinator{9};
constexpr milliseconds kDeadline{1000};

class Clients {
  public:
    Clients(ipc_test::Branch& branch, ipc_test::Town town, uint32_t seed)
        : branch_(branch), town_(std::move(town)), seeds_(seed) {}

    void go() {
        while (threads_.size() < 2)
            threads_.emplace_back([this, seed = seeds_()](const std::stop_token& stop) {
                std::mt19937 random(seed);
                while (!stop.stop_requested()) {
                    committed += transfer(random) ? 1 : 0;
                    ++attempted;
                    std::this_thread::sleep_for(milliseconds(20));
                }
            });
    }
    void pause() {
        for (std::jthread& thread : threads_) thread.request_stop();
        threads_.clear();
    }

    std::atomic<uint64_t> attempted = 0, committed = 0;

  private:
    // Takes money from two other nodes, of which the first calls the second.
    bool transfer(std::mt19937& random) {
        GrpcNode& node = *branch_.node;
        const uint64_t self = node.node().life().node.value;
        auto transaction = self <= 2 ? node.node().begin(kDeadline)
                                     : node.begin_at(town_.address(kCoordinator), kDeadline);
        if (!transaction) return false;
        std::vector<uint64_t> others;
        for (uint64_t id = 1; id <= kBanks; ++id)
            if (id != self) others.push_back(id);
        std::ranges::shuffle(others, random);
        const int amount = 1 + static_cast<int>(random() % 100);
        const Attachment attached(transaction->tid());
        return branch_.accounts.add(transaction->tid(), ipc_test::kTransfers, 1) &&
               branch_.accounts.add(transaction->tid(), 1, 2 * amount) &&
               ipc_test::add(node, town_.address({others[0]}), -amount, {others[1]}, kDeadline)
                   .ok() &&
               transaction->commit();
    }

    ipc_test::Branch& branch_;
    const ipc_test::Town town_;
    std::mt19937 seeds_;
    std::vector<std::jthread> threads_;
};

void serve(const std::vector<std::string>& words) {
    const std::filesystem::path folder = words.at(0);
    const ipc_test::Town town(folder, words.at(1));
    const std::string& name = words.at(2);
    const NodeId self{std::stoull(name)};
    std::vector<NodeId> peers = {kCoordinator};
    for (uint64_t id = 1; id <= kBanks; ++id)
        if (id != self.value) peers.push_back({id});
    const Certificates files{folder / "ca.pem", folder / (name + ".pem"), folder / (name + ".key")};
    const auto report = [](const std::string& what) { std::cerr << what + "\n"; };
    ipc_test::Branch branch(town, self, peers,
                            {.certificates = files,
                             .can_coordinate = self.value <= 2,
                             .early_vote = self.value % 2 == 0 ? EarlyVote::off : EarlyVote::always,
                             .etcd = EtcdOptions{.endpoints = {words.at(3)}, .certificates = files},
                             .ucx_transports = "tcp"},
                            {.on_alarm = report, .on_notice = report});
    Clients clients(branch, town, static_cast<uint32_t>(std::stoul(words.at(4))));
    for (std::string command; std::getline(std::cin, command);) {
        if (command == "go") clients.go();
        if (command == "pause") {
            clients.pause();
            ipc_test::must(branch.accounts.write_checkpoint());
        }
        const auto open = std::ranges::count(branch.node->node().transactions(), Outcome::undecided,
                                             &TransactionStatus::outcome) +
                          static_cast<int64_t>(branch.accounts.open());
        std::cout << clients.attempted << ' ' << clients.committed << ' ' << open << ' '
                  << branch.balance() << ' ' << branch.accounts.balance(ipc_test::kTransfers)
                  << std::endl;
    }
}

}  // namespace
}  // namespace cinnabar

int main(int argc, char** argv) {
    try {
        cinnabar::serve({argv + 1, argv + argc});
        return 0;
    } catch (const std::exception& error) {
        std::cerr << error.what() << "\n";
        return 1;
    }
}
