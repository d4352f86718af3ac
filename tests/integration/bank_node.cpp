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

// Takes from two accounts, of which the first one's node calls the other, what it puts into a
// third. Each commit that it hears of is a byte in the file.
void transfer(Branch& branch, const ipc_test::Town& town, std::vector<NodeId> others,
              std::mt19937& random, int committed) {
    Transaction transaction = branch.node->node().begin(milliseconds(2000));
    const Attachment attached(transaction.tid());
    const int amount = static_cast<int>(random() % 100) + 1;
    std::ranges::shuffle(others, random);
    const auto add = [&](NodeId at, int by, const std::vector<uint64_t>& then_at) {
        return ipc_test::add(*branch.node, town.address(at), by, then_at, milliseconds(2000)).ok();
    };
    const bool is_done = branch.accounts.add(transaction.tid(), kTransfers, 1) &&
                         add(others[0], -amount, {others[1].value}) &&
                         add(others[random() % others.size()], 2 * amount, {});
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
    std::vector<NodeId> others;
    for (uint64_t id = 1; id <= last; ++id)
        if (id != self.value) others.push_back({id});
    const auto is_quiet = [&] { return std::filesystem::exists(folder / "quiet"); };
    const ipc_test::Town town(folder);
    const auto alarm = [&](const std::string& what) {
        std::ofstream(folder / "alarms", std::ios::app) << what << "\n";
    };
    // Every other node is asked for its votes, instead of giving them on replies. The last one
    // leaves its transactions to others.
    Branch branch(town, self, others,
                  {.can_coordinate = self.value != last,
                   .early_vote = self.value % 2 == 0 ? EarlyVote::off : EarlyVote::leaf},
                  {.on_alarm = alarm}, folder / "held");
    ipc_test::must(branch.accounts.write_checkpoint());
    const int committed =
        ::open((folder / "committed").c_str(), O_WRONLY | O_APPEND | O_CREAT, 0600);
    {
        std::vector<std::jthread> clients;
        for (unsigned i = 0; i < 2; ++i)
            clients.emplace_back([&, seed = std::stoul(argv[4]) + i] {
                std::mt19937 random(static_cast<uint32_t>(seed));
                while (!is_quiet()) transfer(branch, town, others, random, committed);
            });
    }
    ipc_test::must(branch.node->node().drain(std::chrono::minutes(1)));
    // Others may still have to ask this node.
    { std::ofstream(folder / ("settled" + text_of(self))); }
    while (!std::filesystem::exists(folder / "end")) std::this_thread::sleep_for(milliseconds(5));
    return 0;
}
