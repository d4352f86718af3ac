// Windows belong to the client's transaction, and close when that ends: because the client closed
// them all, left, was killed, or cannot be reached any more.
#include <cinnabar/grpc.hpp>
#include <cstdio>

#include "security.hpp"
#include "windows.grpc.pb.h"

using namespace cinnabar;

class Windows final : public windows::Windows::Service {
  public:
    GrpcNode* node = nullptr;

    grpc::Status Open(grpc::ServerContext* context, const windows::Window* window,
                      windows::Opened*) override {
        const auto tid = node->current(*context);  // or why this call must leave nothing behind
        if (!tid) return status_of(tid.error());
        const auto close = [title = window->title()] {
            std::printf("closed '%s'\n", title.c_str());
        };
        const auto kept = Breadcrumbs(node->node(), *tid).user("window " + window->title(), close);
        if (!kept) return status_of(kept.error());
        std::printf("opened '%s'\n", window->title().c_str());
        return grpc::Status::OK;
    }
};

int main(int argc, char** argv) {
    const char* address = argc > 1 ? argv[1] : "localhost:7001";
    std::setvbuf(stdout, nullptr, _IOLBF, 0);
    Windows windows;  // outlives the node
    auto node = GrpcNode::open_without_log({}, with_security({}));
    if (!node) return std::puts(node.error().message.c_str()), 1;
    windows.node = node->get();
    grpc::ServerBuilder builder;
    builder.RegisterService(&windows);
    const auto port = (*node)->serve(builder, address);
    if (!port) return std::puts(port.error().message.c_str()), 1;
    std::getchar();  // until its input ends
}
