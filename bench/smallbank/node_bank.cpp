// Each shard is a node with a LoggedState, and its handlers block.
#include "cinnabar/logged_state.hpp"
#include "cinnabar/retry.hpp"
#include "smallbank/shards.hpp"

namespace cinnabar::bench::smallbank {

namespace {

class Customers final : public LoggedState {
  public:
    explicit Customers(uint32_t count) : LoggedState("customers"), rows_(count) {}

    // As Bank::run, without the payee. A transaction uses each customer only once.
    Result<int64_t> run(const Tid& tid, const Request& request) {
        const uint32_t index = request.customer / 2;
        const std::string key = packed(index);
        Customer row;
        const auto copy_row = [&](auto) { row = rows_[index]; };
        if (auto found = look_up(tid, key, copy_row, lock_mode_for(request)); !found)
            return fail(found.error());
        const int64_t result = row.run(request);
        if (request.procedure == Procedure::balance) return result;
        return write(tid, key, {key, packed(row)}).map([&] { return result; });
    }

    Result<std::string> totals(const Tid& tid) {
        std::string all;
        const auto copy_totals = [&](auto) {
            for (const Customer& row : rows_) all += packed(row.total());
        };
        return look_up(tid, KeyRange::with_prefix(""), copy_totals).map([&] { return all; });
    }

  private:
    void apply(const Fields& record) override {
        rows_[unpacked<uint32_t>(record[0])] = unpacked<Customer>(record[1]);
    }
    void save(const Emit& emit) const override {
        for (uint32_t index = 0; index < rows_.size(); ++index)
            emit({packed(index), packed(rows_[index])});
    }

    std::vector<Customer> rows_;
};

class Shard {
  public:
    Shard(const Member& member, uint32_t customers)
        : customers_(customers),
          rpc_(value_of(RpcNode::open(member.pool({}), {.id = member.id, .services = {&customers_}},
                                      member.rpc_options()))) {}

    void serve(const Member& member, const Channel& parent) {
        value_of(rpc_->handle("run", [this](const RpcRequest& call) {
            return run(unpacked<Request>(call.payload)).map(packed<int64_t>);
        }));
        value_of(rpc_->handle("deposit", [this](const RpcRequest& call) {
            return customers_.run(call.tid, unpacked<Request>(call.payload)).map(packed<int64_t>);
        }));
        value_of(rpc_->handle("totals", [this](const RpcRequest&) {
            return customers_.totals(rpc_->node().begin().tid());
        }));
        begin_serving(*rpc_, other_, member, parent);
        parent.receive_text(Channel::kForEver);
    }

  private:
    Result<int64_t> run(const Request& request) {
        Result<int64_t> change;
        const auto ignore = [](const auto&) {};
        const auto body = [&](const Tid& tid) -> Result<void> {
            change = customers_.run(tid, request);
            if (!change || !request.has_payee()) return change.map(ignore);
            const Request deposit = deposit_for(request, *change);
            if (!request.spans_shards()) return customers_.run(tid, deposit).map(ignore);
            return rpc_->call(other_, "deposit", packed(deposit)).map(ignore);
        };
        return run_transaction(rpc_->node(), body).and_then([&] { return change; });
    }

    Customers customers_;
    std::string other_;
    const std::unique_ptr<RpcNode> rpc_;
};

}  // namespace

std::unique_ptr<Bank> make_node_bank(const BankOptions& options, const std::string& folder) {
    return make_bank_of_nodes(options, folder,
                              [](uint32_t customers, const Member& member, const Channel& parent) {
                                  Shard(member, customers).serve(member, parent);
                              });
}

}  // namespace cinnabar::bench::smallbank
