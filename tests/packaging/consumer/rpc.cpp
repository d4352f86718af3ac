// A node without gRPC, built on an installation.
#include <cinnabar/rpc.hpp>

int main() {  // NOLINT(bugprone-exception-escape)
    const auto node = cinnabar::RpcNode::open_without_log({}, {.plain_text = true});
    return node && (*node)->serve("tcp://127.0.0.1:0") && !(*node)->serve("127.0.0.1:0") ? 0 : 1;
}
