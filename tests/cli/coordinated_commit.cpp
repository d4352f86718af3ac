// coordinated_commit POOL ADDRESS: commits one write, which the node at ADDRESS coordinates.
#include "cinnabar/logged_state.hpp"
#include "cinnabar/rpc.hpp"

namespace {

struct Discarded final : cinnabar::LoggedState {
    Discarded() : LoggedState("discarded") {}
    using LoggedState::write;
    void apply(const cinnabar::Fields& /*record*/) override {}
    void save(const Emit& /*emit*/) const override {}
};

}  // namespace

int main(int argc, char** argv) {  // NOLINT(bugprone-exception-escape)
    using namespace cinnabar;      // NOLINT(google-build-using-namespace)
    if (argc != 3) return 1;
    const std::string coordinator = argv[2];
    (void)Log::create(argv[1], {.pool_bytes = 32 << 20});  // It may exist already.
    Discarded state;
    RpcOptions calls{.peers = {coordinator}, .plain_text = true};
    calls.can_coordinate = false;
    const auto rpc =
        value_or_exit(RpcNode::open(argv[1], {.id = {2}, .services = {&state}}, calls));
    value_or_exit(rpc->wait_for(coordinator, std::chrono::seconds(60)));
    Transaction change = value_or_exit(rpc->begin_at(coordinator, std::chrono::seconds(60)));
    value_or_exit(state.write(change.tid(), "key", {"value"}));
    value_or_exit(change.commit());
    value_or_exit(rpc->node().drain(std::chrono::seconds(60)));
}
