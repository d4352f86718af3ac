// A program whose calls carry transactions, built on an installation.
#include <cinnabar/grpc.hpp>

int main() {
    const auto node = cinnabar::GrpcNode::open_without_log({}, {.plain_text = true});
    grpc::ServerBuilder builder;
    return node && (*node)->serve(builder, "127.0.0.1:0") ? 0 : 1;
}
