// Two nodes on the direct link. Each has a durable counter, and a transaction increments both. This
// file is also compiled against the releases from 0.3.0 on.
//
//   direct_node serve ADDRESS      serves until its input ends
//   direct_node restored ADDRESS   the same, from a pool that is an old copy
//   direct_node call ADDRESS       commits one transaction, and prints both counters
//   direct_node burst ADDRESS      the same, after 20 further calls that are in flight together
#include <cinnabar/logged_state.hpp>
#include <cinnabar/rpc.hpp>
#include <iostream>

namespace cinnabar {
namespace {

class Counter final : public LoggedState {
  public:
    Counter() : LoggedState("counter") {}

    Result<std::string> increment(const Tid& tid) {
        std::string next;
        const auto look = [&](std::span<const Fields> own) {
            next = std::to_string(std::stol(own.empty() ? count_ : own.back().at(0)) + 1);
        };
        return read(tid, "count", look, LockMode::exclusive)
            .and_then([&] { return write(tid, "count", {next}); })
            .map([&] { return next; });
    }

  private:
    void apply(const Fields& record) override { count_ = record.at(0); }
    void save(const Emit& emit) const override { emit({count_}); }

    std::string count_ = "0";
};

std::unique_ptr<RpcNode> open_node(uint64_t id, Counter& counter, std::vector<std::string> peers,
                                   bool is_restored = false) {
    const std::string pool = std::to_string(id) + ".pool";
    if (!std::filesystem::exists(pool)) value_or_exit(Log::create(pool, {.pool_bytes = 16 << 20}));
    RpcOptions options{.plain_text = true};
    options.peers = std::move(peers);
    NodeOptions node{.id = {id}, .services = {&counter}};
    node.restored = is_restored;
    return value_or_exit(RpcNode::open(pool, node, options));
}

void serve(const std::string& address, bool is_restored) {
    Counter counter;
    const auto rpc = open_node(1, counter, {}, is_restored);
    value_or_exit(rpc->handle(
        "increment", [&](const RpcRequest& request) { return counter.increment(request.tid); }));
    const int port = value_or_exit(rpc->serve(address));
    std::cout << "port " << port << " is served" << std::endl;
    std::cin.get();
}

void call(const std::string& address, size_t in_flight) {
    constexpr std::chrono::seconds kPatience(20);
    Counter counter;
    const auto rpc = open_node(2, counter, {address});
    value_or_exit(rpc->wait_for(address, kPatience));
    Transaction transaction = rpc->node().begin();
    const Attachment attached(transaction.tid());
    const std::string here = value_or_exit(counter.increment(transaction.tid()));
    std::vector<RpcCall> calls;
    while (calls.size() < in_flight)
        calls.push_back(value_or_exit(rpc->start_call(address, "increment", "")));
    for (RpcCall& one : calls) value_or_exit(one.wait());
    const std::string there = value_or_exit(rpc->call(address, "increment", ""));
    value_or_exit(transaction.commit());
    std::cout << here << " here, " << there << " there" << std::endl;
    value_or_exit(rpc->node().drain(kPatience));
}

}  // namespace
}  // namespace cinnabar

int main(int argc, char** argv) {  // NOLINT(bugprone-exception-escape)
    if (argc != 3) return 1;
    const std::string_view verb = argv[1];
    if (verb == "serve" || verb == "restored")
        cinnabar::serve(argv[2], verb == "restored");
    else
        cinnabar::call(argv[2], verb == "burst" ? 20 : 0);
}
