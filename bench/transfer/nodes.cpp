// A transfer between two nodes with the default options: a write to a LoggedState, a call whose
// handler does the same, and the commit.
#include <cstring>
#include <thread>
#include <unordered_map>
#include <vector>

#include "cinnabar/asio.hpp"
#include "cinnabar/logged_state.hpp"
#include "cinnabar/rpc.hpp"
#include "nodes/rig.hpp"
#include "transfer/rows.hpp"

namespace cinnabar::transfer_bench {

namespace {

constexpr size_t kKeyBytes = 8;

class Values final : public LoggedState {
  public:
    explicit Values(bool is_read_without_locks)
        : LoggedState("values"), is_read_without_locks_(is_read_without_locks) {}
    // The key is the start of the value.
    Result<void> put(const Tid& tid, std::string_view value) {
        Fields record;
        record.emplace_back(value);
        return write(tid, value.substr(0, kKeyBytes), std::move(record));
    }
    template <class Done>
    Result<PendingWait> put_async(const Tid& tid, std::string_view value, const Done& done) {
        Fields record;
        record.emplace_back(value);
        return write_async(tid, value.substr(0, kKeyBytes), std::move(record), done);
    }

  private:
    void apply(const Fields& record) override {
        values_[record[0].substr(0, kKeyBytes)] = record[0];
    }
    void save(const Emit& emit) const override {
        for (const auto& [key, value] : values_) emit({value});
    }
    bool has_lock_free_readers() const noexcept override { return is_read_without_locks_; }

    const bool is_read_without_locks_;
    std::unordered_map<std::string, std::string> values_;
};

class Nodes final : public Contender {
  public:
    Nodes(const Shape& shape, const std::filesystem::path& folder, Counter counter)
        : shape_(shape),
          counter_(counter),
          rig_(folder, {.servers = 1, .link = {name_of(shape.link), shape.has_tls}},
               [this](const bench::Member& server) {
                   return std::make_unique<bench::Child>(
                       [&](const bench::Channel& parent) { serve(server, parent); });
               }) {}
    ~Nodes() override { rpc_.reset(); }  // It closes while the server still runs.

    void connect() override {
        open(rig_.owner());
        rig_.owner().wait_for_peers(*rpc_);
    }

    // NOLINTBEGIN(clang-analyzer-core.CallAndMessage): it does not construct a coroutine's promise.
    void run(uint32_t transfers) override {
        std::vector<std::jthread> clients;
        for (uint32_t client = 0; client < shape_.clients; ++client)
            shape_.has_event_loops
                ? asio::co_spawn(loop_, run_in_loop(client, transfers), asio::detached)
                : void(clients.emplace_back([=, this] { run_in_thread(client, transfers); }));
        run_loop();
        loop_.restart();
        clients.clear();
        first_key_ += transfers;
    }

    Counts counts() override {
        Counts there;
        value_or_exit(rpc_->call(address_, "counts", ""))
            .copy(reinterpret_cast<char*>(&there), sizeof there);
        const Counts here = counter_();
        return {here.allocations + there.allocations, here.mutexes + there.mutexes,
                here.context_switches + there.context_switches};
    }

  private:
    void set_key(std::string& value, uint32_t client, uint32_t done) const {
        const uint32_t key = client * kKeysPerClient + (first_key_ + done) % kKeysPerClient;
        std::memcpy(value.data(), &key, sizeof key);
    }

    void run_in_thread(uint32_t client, uint32_t transfers) {
        std::string value(kValueBytes, 'v');
        for (uint32_t done = 0; done < transfers; ++done) {
            set_key(value, client, done);
            Transaction transfer = rpc_->node().begin();
            const Attachment attached(transfer.tid());
            value_or_exit(values_.put(transfer.tid(), value));
            value_or_exit(rpc_->call(address_, "put", value));
            value_or_exit(transfer.commit());
        }
    }

    void run_loop() {
        std::optional<with_asio::Leader> leader;
        if (shape_.has_event_loops) leader.emplace(loop_, *rpc_);
        loop_.run();
    }

    asio::awaitable<void> run_in_loop(uint32_t client, uint32_t transfers) {
        std::string value(kValueBytes, 'v');
        for (uint32_t count = 0; count < transfers; ++count) {
            set_key(value, client, count);
            Transaction transfer = rpc_->node().begin();
            const auto write = [&](const auto& done) {
                return values_.put_async(transfer.tid(), value, done);
            };
            const auto call = [&](const auto& done) {
                const Attachment attached(transfer.tid());
                return rpc_->call_async(address_, "put in the loop", value, done);
            };
            const auto commit = [&](const auto& done) { return transfer.commit_async(done); };
            value_or_exit(co_await with_asio::result_of<void>(write));
            value_or_exit(co_await with_asio::result_of<std::string>(call));
            value_or_exit(co_await with_asio::result_of<void>(commit));
        }
    }

    with_asio::Async<std::string> put(RpcResponder call) {
        const auto write = [&](auto done) {
            return call.within([&] { return values_.put_async(call.tid(), call.payload(), done); });
        };
        const Result<void> written = co_await with_asio::result_of<void>(write);
        co_return written.map([] { return std::string(); });
    }
    // NOLINTEND(clang-analyzer-core.CallAndMessage)

    void open(const bench::Member& member) {
        NodeOptions options{.id = member.id, .services = {&values_}};
        options.log = log_options(shape_);
        RpcOptions calls = member.rpc_options();
        if (shape_.votes_early) calls.early_votes = {{"put", EarlyVote::leaf}};
        rpc_ = value_or_exit(RpcNode::open(member.pool({shape_.pool_bytes}), options, calls));
    }

    void serve(const bench::Member& member, const bench::Channel& parent) {
        loop_.notify_fork(asio::io_context::fork_child);
        open(member);
        value_or_exit(rpc_->handle("put", [this](const RpcRequest& request) {
            return values_.put(request.tid, request.payload).map([] { return std::string(); });
        }));
        value_or_exit(rpc_->handle_async(
            "put in the loop",
            with_asio::in_loop(loop_, [this](const RpcResponder& call) { return put(call); })));
        value_or_exit(rpc_->handle("counts", [this](const RpcRequest&) {
            const Counts counts = counter_();
            return std::string(reinterpret_cast<const char*>(&counts), sizeof counts);
        }));
        parent.send_text(member.link.address(value_or_exit(rpc_->serve(member.link.address()))));
        const auto for_ever = asio::make_work_guard(loop_);
        run_loop();
    }

    const Shape shape_;
    const Counter counter_;
    Values values_{shape_.has_lock_free_readers};
    asio::io_context loop_{1};
    std::unique_ptr<RpcNode> rpc_;
    uint32_t first_key_ = 0;
    const bench::Rig rig_;  // Its forked server uses the members above.
    const std::string address_ = rig_.owner().peers.front();
};

}  // namespace

std::unique_ptr<Contender> make_nodes(const Shape& shape, const std::filesystem::path& folder,
                                      Counter counter) {
    return std::make_unique<Nodes>(shape, folder, counter);
}

}  // namespace cinnabar::transfer_bench
