// Each shard is a node with a LoggedState. A client calls the customer's shard, whose handler runs
// the transaction as a stored procedure would, and calls the other shard if the payee is there.
#include <cstring>

#include "cinnabar/logged_state.hpp"
#include "cinnabar/retry.hpp"
#include "nodes/rig.hpp"
#include "smallbank/bank.hpp"

namespace cinnabar::bench::smallbank {

namespace {

template <class T>
std::string packed(const T& value) {
    return {reinterpret_cast<const char*>(&value), sizeof value};
}
template <class T>
T unpacked(std::string_view bytes) {
    T value = {};
    bytes.copy(reinterpret_cast<char*>(&value), sizeof value);
    return value;
}

struct Customer {
    int64_t savings = kFirstBalance, checking = kFirstBalance;

    int64_t total() const { return savings + checking; }
    void change(Procedure procedure, int64_t amount) {
        switch (procedure) {
            case Procedure::balance: break;
            case Procedure::deposit_checking: checking += amount; break;
            case Procedure::transact_savings: savings += amount; break;
            case Procedure::write_check: checking -= total() < amount ? amount + 1 : amount; break;
            case Procedure::send_payment: checking -= checking < amount ? 0 : amount; break;
            case Procedure::amalgamate: savings = checking = 0; break;
        }
    }
};

class Customers final : public LoggedState {
  public:
    explicit Customers(uint32_t count) : LoggedState("customers"), rows_(count) {}

    // As Bank::run, without the payee. A transaction uses each customer only once.
    Result<int64_t> run(const Tid& tid, const Request& request) {
        const uint32_t index = request.customer / 2;
        const std::string key = packed(index);
        const bool only_reads = request.procedure == Procedure::balance;
        Customer row;
        const auto copy_row = [&](auto) { row = rows_[index]; };
        if (auto found =
                look_up(tid, key, copy_row, only_reads ? LockMode::shared : LockMode::exclusive);
            !found)
            return fail(found.error());
        const int64_t before = row.total();
        if (only_reads) return before;
        row.change(request.procedure, request.amount);
        return write(tid, key, {key, packed(row)}).map([&] { return row.total() - before; });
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

    // Returns the port.
    int serve(const std::string& address) {
        value_of(rpc_->handle("connect", [this](const RpcRequest& call) {
            other_ = call.payload;
            value_of(rpc_->add_peer(other_));
            value_of(rpc_->wait_for(other_, std::chrono::minutes(1)));
            return std::string();
        }));
        value_of(rpc_->handle("run", [this](const RpcRequest& call) {
            return run(unpacked<Request>(call.payload)).map(packed<int64_t>);
        }));
        value_of(rpc_->handle("deposit", [this](const RpcRequest& call) {
            return customers_.run(call.tid, unpacked<Request>(call.payload)).map(packed<int64_t>);
        }));
        value_of(rpc_->handle("totals", [this](const RpcRequest&) {
            return customers_.totals(rpc_->node().begin().tid());
        }));
        return value_of(rpc_->serve(address));
    }

  private:
    Result<int64_t> run(const Request& request) {
        Result<int64_t> change;
        const auto ignore = [](const auto&) {};
        const auto body = [&](const Tid& tid) -> Result<void> {
            change = customers_.run(tid, request);
            if (!change || !request.has_payee()) return change.map(ignore);
            const Request deposit{Procedure::deposit_checking, request.payee, 0, -*change};
            if (request.payee % 2 == request.customer % 2)
                return customers_.run(tid, deposit).map(ignore);
            return rpc_->call(other_, "deposit", packed(deposit)).map(ignore);
        };
        return run_transaction(rpc_->node(), body).and_then([&] { return change; });
    }

    Customers customers_;
    std::string other_;
    const std::unique_ptr<RpcNode> rpc_;
};

std::unique_ptr<Child> start_shard(uint32_t customers, const Member& member) {
    return std::make_unique<Child>([&](const Channel& parent) {
        Shard shard(member, customers);
        parent.send_text(member.link.address(shard.serve(member.link.address())));
        parent.receive_text(Channel::kForEver);
    });
}

class NodeBank final : public Bank {
  public:
    NodeBank(const BankOptions& options, const std::string& folder)
        : rig_(folder, {.servers = 2, .link = {"tcp"}},
               std::bind_front(start_shard, options.customers / 2)),
          client_(value_of(RpcNode::open_without_log({}, rig_.owner().rpc_options()))) {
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
    const std::unique_ptr<RpcNode> client_;
};

}  // namespace

std::unique_ptr<Bank> make_node_bank(const BankOptions& options, const std::string& folder) {
    return std::make_unique<NodeBank>(options, folder);
}

}  // namespace cinnabar::bench::smallbank
