// Each shard is a node with a KeyValueStore. Its handlers are coroutines of a loop that leads.
#include "cinnabar/asio.hpp"
// That header comes before those of Asio.
#include <asio/executor_work_guard.hpp>

#include "smallbank/shards.hpp"

namespace cinnabar::bench::smallbank {

namespace {

using asio::awaitable;
using with_asio::Call, with_asio::Context;

// NOLINTBEGIN(clang-analyzer-core.CallAndMessage): it does not construct a coroutine's promise.
class CoroutineShard {
  public:
    CoroutineShard(const Member& member, uint32_t customers)
        : customers_(customers),
          rpc_(value_of(RpcNode::open(member.pool({}), {.id = member.id, .services = {&rows_}},
                                      member.rpc_options()))) {
        for (uint32_t first = 0; first < customers_; first += kRowsInABatch) add_rows(first);
    }

    void serve(const Member& member, const Channel& parent) {
        handle("run", [this](const Call& call) { return run(unpacked<Request>(call.payload())); });
        handle("deposit", [this](const Call& call) -> awaitable<void> {
            co_await run_for_customer(call, unpacked<Request>(call.payload()));
        });
        value_of(rpc_->handle("totals", [this](const RpcRequest&) { return totals(); }));
        begin_serving(*rpc_, other_, member, parent);
        const auto work = asio::make_work_guard(loop_);
        const with_asio::Leader leader(loop_, *rpc_);
        loop_.run();
    }

  private:
    static constexpr uint32_t kRowsInABatch = 1000;

    template <class Handler>
    void handle(const std::string& name, Handler handler) {
        value_of(rpc_->handle_async(name, with_asio::in_loop(loop_, handler)));
    }

    void add_rows(uint32_t first) {
        Transaction batch = rpc_->node().begin();
        for (uint32_t index = first; index < std::min(first + kRowsInABatch, customers_); ++index)
            value_of(rows_.put(batch.tid(), packed(index), packed(Customer())));
        value_of(batch.commit());
    }

    awaitable<int64_t> run_for_customer(Context transaction, Request request) {
        const std::string key = packed(request.customer / 2);
        const auto found = co_await transaction.get(rows_, key, lock_mode_for(request));
        auto row = unpacked<Customer>(found.value());
        const int64_t result = row.run(request);
        if (request.procedure != Procedure::balance)
            co_await transaction.put(rows_, key, packed(row));
        co_return result;
    }

    awaitable<std::string> run(Request request) {
        const auto body = [this, request](Context transaction) -> awaitable<std::string> {
            const int64_t result = co_await run_for_customer(transaction, request);
            const Request deposit = deposit_for(request, result);
            if (request.spans_shards())
                co_await transaction.call(*rpc_, other_, "deposit", packed(deposit));
            else if (request.has_payee())
                co_await run_for_customer(transaction, deposit);
            co_return packed(result);
        };
        return with_asio::run_transaction(rpc_->node(), body);
    }

    // Its locks wait for the outcomes that are still on their way, which a snapshot would miss.
    std::string totals() {
        const Transaction reading = rpc_->node().begin();
        std::string all;
        for (uint32_t index = 0; index < customers_; ++index) {
            const auto found = value_of(rows_.get(reading.tid(), packed(index)));
            all += packed(unpacked<Customer>(found.value()).total());
        }
        return all;
    }

    const uint32_t customers_;
    KeyValueStore rows_{"customers"};
    std::string other_;
    asio::io_context loop_{1};
    const std::unique_ptr<RpcNode> rpc_;
};
// NOLINTEND(clang-analyzer-core.CallAndMessage)

}  // namespace

std::unique_ptr<Bank> make_coroutine_bank(const BankOptions& options, const std::string& folder) {
    return make_bank_of_nodes(options, folder,
                              [](uint32_t customers, const Member& member, const Channel& parent) {
                                  CoroutineShard(member, customers).serve(member, parent);
                              });
}

}  // namespace cinnabar::bench::smallbank
