// A worker of word_count_master.cpp. It has no log, and runs each task in a transaction. It exits
// when the job is done, or when the master has been away for ten seconds between two tasks.
//
//   word_count_worker ADDRESS
#include <cinnabar/grpc.hpp>
#include <iomanip>
#include <iostream>
#include <sstream>
#include <thread>

#include "security.hpp"
#include "word_count.grpc.pb.h"

using cinnabar::Errc;
using cinnabar::fail;
using cinnabar::GrpcNode;
using cinnabar::Result;

namespace {

// Map, reduce and merge differ only in whether each word of the input comes with a count.
word_count::Output count_words(const word_count::Task& task) {
    word_count::Output output;
    output.set_task(task.name());
    std::map<std::string, uint64_t> counts;
    std::istringstream input(task.input());
    uint64_t times = 1;
    for (std::string word; (task.is_counted() ? input >> times : input) >> word;) {
        counts[word] += times;
        if (!task.is_counted()) output.set_words(output.words() + 1);
    }
    std::vector<std::ostringstream> partitions(task.partitions());
    for (const auto& [word, count] : counts)
        partitions[std::hash<std::string>()(word) % partitions.size()] << std::setw(7) << count
                                                                       << ' ' << word << '\n';
    for (const auto& partition : partitions) output.add_partitions(partition.str());
    return output;
}

// Returns the task's name, which is empty if the job is done.
Result<std::string> run_task(GrpcNode& node, const std::string& address) {
    const auto master = word_count::Master::NewStub(node.channel(address));
    cinnabar::Transaction transaction = node.node().begin(std::chrono::hours(1));
    const cinnabar::Attachment attached(transaction.tid());
    grpc::ClientContext take, finish;
    word_count::Nothing nothing;
    word_count::Task task;
    grpc::Status status = master->Take(&take, nothing, &task);
    if (status.ok() && task.name().empty()) return "";
    if (status.ok()) status = master->Finish(&finish, count_words(task), &nothing);
    if (!status.ok()) return fail(Errc::aborted, status.error_message());
    return transaction.commit().map([&] { return task.name(); });
}

Result<void> work(const std::string& address) {
    const auto any_size = [](grpc::ChannelArguments& all) { all.SetMaxReceiveMessageSize(-1); };
    const auto node = GrpcNode::open_without_log(
        {}, with_security({.peers = {address}, .channel_arguments = any_size}));
    if (!node) return fail(node.error());
    for (;;) {
        if (auto there = (*node)->wait_for(address, std::chrono::seconds(10)); !there) return there;
        const Result<std::string> task = run_task(**node, address);
        if (task && task->empty()) return {};
        std::cerr << (task ? "committed " + *task : task.error().message) + '\n';
        if (!task) std::this_thread::sleep_for(std::chrono::milliseconds(100));
    }
}

}  // namespace

int main(int argc, char** argv) {
    const Result<void> done =
        argc == 2 ? work(argv[1])
                  : fail(Errc::invalid_argument, "usage: word_count_worker ADDRESS");
    if (!done) std::cerr << done.error().message << '\n';
    return done ? 0 : 1;
}
