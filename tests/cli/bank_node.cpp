// A node that others transfer money from and to, and that does the same to them, until it is
// killed; or until there is a file "quiet" in the folder: then it drains, and ends.
//
//   bank_node FOLDER ID NODES SEED
#include <fcntl.h>
#include <sys/prctl.h>

#include <chrono>
#include <csignal>
#include <random>
#include <thread>
#include <vector>

#include "branches.hpp"

namespace {

using namespace cinnabar;
using ipc_test::Branch;
using ipc_test::kTransfers;
using std::chrono::milliseconds;

// Takes from the next two nodes what it puts into the next three; each calls the one behind it.
// Each commit that it hears of is a byte in the file.
void transfer(Branch& branch, const ipc_test::Town& town, const std::vector<uint64_t>& next,
              std::mt19937& random, int committed) {
    Transaction transaction = branch.node->node().begin(milliseconds(2000));
    const Attachment attached(transaction.tid());
    const int amount = static_cast<int>(random() % 100) + 1;
    const auto add = [&](int by, const std::vector<uint64_t>& then_at) {
        return ipc_test::add(*branch.node, town.address({next[0]}), by, then_at, milliseconds(2000))
            .ok();
    };
    const bool is_done = branch.accounts.add(transaction.tid(), kTransfers, 1) &&
                         add(-3 * amount, {next[1]}) && add(2 * amount, {next[1], next[2]});
    if (is_done && transaction.commit() && ::write(committed, "+", 1) != 1) std::abort();
    std::this_thread::sleep_for(milliseconds(random() % 10));  // who restarts needs a processor
}

}  // namespace

int main(int argc, char** argv) {
    if (argc != 5) return 1;
    ::prctl(PR_SET_PDEATHSIG, SIGKILL);
    const std::filesystem::path folder = argv[1];
    const NodeId self{std::stoull(argv[2])};
    const uint64_t last = std::stoull(argv[3]);
    // A ring: each knows one address, and hears of the others.
    std::vector<uint64_t> next;
    for (uint64_t step = 0; step < 3; ++step) next.push_back((self.value + step) % last + 1);
    const auto is_quiet = [&] { return std::filesystem::exists(folder / "quiet"); };
    const ipc_test::Town town(folder);
    const auto alarm = [&](const std::string& what) {
        std::ofstream(folder / "alarms", std::ios::app) << what << "\n";
    };
    const auto notice = [&](const std::string& what) {
        if (log_test::contains(what, "is reached via:"))
            std::ofstream(folder / "relayed", std::ios::app) << '+';
    };
    // Every other node is asked for its votes, instead of giving them on replies. The last one
    // leaves its transactions to others. What 1 has to do with 3 and 4 is relayed.
    Branch branch(town, self, {{next[0]}},
                  {.can_coordinate = self.value != last,
                   .early_vote = self.value % 2 == 0 ? EarlyVote::off : EarlyVote::always,
                   .peers_only = self.value != 2 && self.value != last},
                  {.on_alarm = alarm, .on_notice = notice}, folder / "held");
    ipc_test::must(branch.accounts.write_checkpoint());
    const int committed =
        ::open((folder / "committed").c_str(), O_WRONLY | O_APPEND | O_CREAT, 0600);
    {
        std::vector<std::jthread> clients;
        for (unsigned i = 0; i < 2; ++i)
            clients.emplace_back([&, seed = std::stoul(argv[4]) + i] {
                std::mt19937 random(static_cast<uint32_t>(seed));
                while (!is_quiet()) transfer(branch, town, next, random, committed);
            });
    }
    ipc_test::must(branch.node->node().drain(std::chrono::minutes(1)));
    // Others may still have to ask this node.
    { std::ofstream(folder / ("settled" + text_of(self))); }
    while (!std::filesystem::exists(folder / "end")) std::this_thread::sleep_for(milliseconds(5));
    return 0;
}
