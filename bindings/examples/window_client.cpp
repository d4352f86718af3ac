// Opens two windows, and closes neither.
#include <cinnabar/grpc.hpp>
#include <cstdio>

#include "security.hpp"
#include "windows.grpc.pb.h"

using namespace cinnabar;

int main(int argc, char** argv) {
    const std::string server = argc > 1 ? argv[1] : "localhost:7001";
    auto node = GrpcNode::open_without_log({}, with_security({.peers = {server}}));
    if (!node) return std::puts(node.error().message.c_str()), 1;
    const auto there = (*node)->wait_for(server, std::chrono::seconds(5));
    if (!there) return std::puts(there.error().message.c_str()), 1;
    const auto stub = windows::Windows::NewStub((*node)->channel(server));
    Transaction work = (*node)->node().begin(std::chrono::hours(8));
    const Attachment attached(work.tid());  // the calls of this thread belong to it
    for (const char* title : {"ore", "quicksilver"}) {
        grpc::ClientContext context;
        windows::Window window;
        window.set_title(title);
        windows::Opened opened;
        const grpc::Status status = stub->Open(&context, window, &opened);
        if (!status.ok()) return std::puts(status.error_message().c_str()), 1;
    }
    std::getchar();  // end it, or kill it
}
