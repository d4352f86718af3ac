// Two processes write one file each, in one transaction. The first begins it, hands it over and
// exits. The worker finishes it when Enter is pressed.
//
//   hand_over work WORKER FILES
//   hand_over begin WORKER FILES COORDINATOR
#include <cinnabar/grpc.hpp>
#include <cstdlib>
#include <iostream>
#include <string>
#include <thread>
#include <vector>

#include "files.grpc.pb.h"
#include "security.hpp"

using cinnabar::Attachment;
using cinnabar::Errc;
using cinnabar::fail;
using cinnabar::GrpcNode;
using cinnabar::GrpcOptions;
using cinnabar::Result;
using cinnabar::Tid;
using cinnabar::Transaction;

namespace {

Result<void> write_file(const GrpcNode& node, const std::string& server, const Tid& tid,
                        const std::string& name) {
    if (auto reached = node.wait_for(server, std::chrono::seconds(10)); !reached) return reached;
    const Attachment attached(tid);
    grpc::ClientContext context;
    files::File file;
    file.set_name(name);
    files::Written written;
    const auto status =
        files::Files::NewStub(node.channel(server))->Write(&context, file, &written);
    if (status.ok()) return {};
    return fail(Errc::failed, status.error_message());
}

Result<void> work(const std::string& worker, const std::string& server) {
    std::unique_ptr<GrpcNode> node;
    GrpcOptions options = with_security({.peers = {server}});
    options.on_handed_over = [&](Transaction job) {
        std::cout << "took over " << text_of(job.tid()) << std::endl;
        std::cin.get();
        auto done = write_file(*node, server, job.tid(), "second");
        if (done) done = job.commit();
        std::cout << (done ? "committed" : done.error().message) << std::endl;
    };
    auto opened = GrpcNode::open_without_log({}, options);
    if (!opened) return fail(opened.error());
    node = std::move(*opened);
    grpc::ServerBuilder builder;
    if (const auto port = node->serve(builder, worker); !port) return fail(port.error());
    for (;;) std::this_thread::sleep_for(std::chrono::hours(1));
}

Result<void> begin(const std::string& worker, const std::string& server,
                   const std::string& coordinator) {
    auto node =
        GrpcNode::open_without_log({}, with_security({.peers = {worker, server, coordinator}}));
    if (!node) return fail(node.error());
    for (const std::string& peer : {worker, coordinator})
        if (auto reached = (*node)->wait_for(peer, std::chrono::seconds(10)); !reached)
            return reached;
    auto job = (*node)->begin_at(coordinator, std::chrono::hours(1));
    if (!job) return fail(job.error());
    if (auto written = write_file(**node, server, job->tid(), "first"); !written) return written;
    if (auto handed = (*node)->hand_over(*job, worker); !handed) return handed;
    std::_Exit(0);  // Even an exit without any clean-up leaves the transaction running.
}

}  // namespace

int main(int argc, char** argv) {
    const std::vector<std::string> words(argv + 1, argv + argc);
    Result<void> done = fail(Errc::invalid_argument,
                             "usage: hand_over work WORKER FILES | begin WORKER FILES COORDINATOR");
    if (words.size() == 3 && words[0] == "work") done = work(words[1], words[2]);
    if (words.size() == 4 && words[0] == "begin") done = begin(words[1], words[2], words[3]);
    if (!done) std::cout << done.error().message << std::endl;
    return done ? 0 : 1;
}
