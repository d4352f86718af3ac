// A client calls the customer's shard, whose handler runs the transaction as a stored procedure
// would, and calls the other shard if the payee is there.
#include "smallbank/shards.hpp"

#include <cstring>

namespace cinnabar::bench::smallbank {

namespace {

class BankOfNodes final : public Bank {
  public:
    BankOfNodes(const BankOptions& options, const std::string& folder, const ServeShard& serve)
        : rig_(folder, {.servers = 2, .link = {"tcp"}}, [&](const Member& member) {
              return std::make_unique<Child>(
                  [&](const Channel& parent) { serve(options.customers / 2, member, parent); });
          }) {}

    void connect() override {
        client_ = value_of(RpcNode::open_without_log({}, rig_.owner().rpc_options()));
        rig_.owner().wait_for_peers(*client_);
        for (const unsigned shard : {0U, 1U}) call(shard, "connect", rig_.owner().peers[1 - shard]);
    }
    int64_t run(unsigned /*client*/, const Request& request) override {
        return unpacked<int64_t>(call(request.customer % 2, "run", packed(request)));
    }
    std::vector<int64_t> totals(unsigned shard) override {
        const std::string bytes = call(shard, "totals", "");
        std::vector<int64_t> all(bytes.size() / sizeof(int64_t));
        std::memcpy(all.data(), bytes.data(), bytes.size());
        return all;
    }

  private:
    std::string call(unsigned shard, std::string_view name, std::string_view payload) {
        return value_of(client_->call(rig_.owner().peers[shard], name, payload));
    }

    const Rig rig_;
    std::unique_ptr<RpcNode> client_;
};

}  // namespace

void begin_serving(RpcNode& node, std::string& other, const Member& member, const Channel& parent) {
    value_of(node.handle("connect", [&](const RpcRequest& call) {
        other = call.payload;
        value_of(node.add_peer(other));
        value_of(node.wait_for(other, std::chrono::minutes(1)));
        return std::string();
    }));
    parent.send_text(member.link.address(value_of(node.serve(member.link.address()))));
}

std::unique_ptr<Bank> make_bank_of_nodes(const BankOptions& options, const std::string& folder,
                                         const ServeShard& serve) {
    return std::make_unique<BankOfNodes>(options, folder, serve);
}

}  // namespace cinnabar::bench::smallbank
