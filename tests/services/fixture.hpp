// A key-value store on LoggedState, and a node whose remote coordinator the test plays.
#pragma once

#include <future>
#include <map>
#include <string>

#include "cinnabar/logged_state.hpp"
#include "node/doubtful.hpp"

namespace cinnabar::services_test {

using node_test::code_of;
using node_test::contains;
using node_test::must;
using node_test::number_from;
using node_test::soon;
using std::chrono::milliseconds;
using Data = std::map<std::string, std::string>;

class Store : public LoggedState {
  public:
    using LoggedState::LoggedState;
    using LoggedState::read;
    using LoggedState::write;
    using LoggedState::write_async;

    Result<void> put(const Tid& tid, const std::string& key, const std::string& value) {
        return write(tid, key, {key, value});
    }
    Result<std::string> get(const Tid& tid, const std::string& key) {
        std::string value;
        const auto look = [&](std::span<const Fields> own) {
            if (data.contains(key)) value = data[key];
            for (const Fields& record : own)
                if (record[0] == key) value = record[1];
        };
        return read(tid, key, look).map([&] { return value; });
    }

    Data data;
    std::function<void()> before_apply = [] {}, before_save = [] {};
    mutable std::atomic<int> saves = 0;

  private:
    void apply(const Fields& record) override {
        before_apply();
        data[record.at(0)] = record.at(1);
    }
    void save(const Emit& emit) const override {
        before_save();
        ++saves;
        for (const auto& [key, value] : data) emit({key, value});
    }
};

inline void put_and_commit(Node& node, Store& store, const std::string& key,
                           const std::string& value) {
    Transaction transaction = node.begin();
    must(store.put(transaction.tid(), key, value));
    must(transaction.commit());
}

// A participant that holds up the end of one transaction until the test releases it.
struct SlowToEnd final : Service {
    SlowToEnd() : Service("slow", ServiceClass::two_phase) {}
    using Service::await_space;
    using Service::enter;
    void end(const Tid&, Ending) override {
        entered.set_value();
        released.get_future().wait();
    }
    std::promise<void> entered, released;
};

// Node 1, which node 2 calls. Node 2 says only what the test makes it say.
class Callee {
  public:
    static constexpr NodeLife kCaller{{2}, 1};

    Callee(const std::filesystem::path& path, const NodeOptions& options) {
        auto manager = must(node::open_manager(path, options, {.transport = &transport_}));
        manager_ = manager.get();
        node = node::Manager::face(std::move(manager));
    }

    // Starts a call for a new transaction that began at `began_us`.
    node::Call admit(uint64_t sequence, uint64_t began_us = 1) {
        const node::Call call{{{kCaller, sequence}, kCaller, manager_->life(), 1, kCaller},
                              std::chrono::hours(1),
                              0,
                              began_us};
        must(manager_->remote().admit(call));
        return call;
    }
    // Ends the call, and returns whether the node has prepared.
    bool reply_with_early_vote(const node::Call& call) {
        manager_->remote().leave(call.tag, EarlyVote::always);
        return is_prepared(call.tag.tid);
    }
    bool prepare(const Tid& tid) {
        manager_->remote().receive(kCaller, commit::Prepare{tid, kCaller});
        return is_prepared(tid);
    }
    void decide(const Tid& tid, Outcome outcome) {
        manager_->remote().receive(kCaller, commit::Ended{tid, outcome, {}});
    }
    void call_out(const Tid& tid) { must(manager_->remote().make_call(tid, kCaller, true)); }

  private:
    bool is_prepared(const Tid& tid) const {
        return std::ranges::any_of(node->transactions(), [&](const TransactionStatus& one) {
            return one.tid == tid && (one.state == TransactionState::prepared ||
                                      one.state == TransactionState::in_doubt);
        });
    }

    node_test::Deaf transport_;
    node::Manager* manager_ = nullptr;

  public:
    std::unique_ptr<Node> node;
};

}  // namespace cinnabar::services_test
