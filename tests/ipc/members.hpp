// Nodes of one process that have a key-value store, and whose calls run functions of the test.
#pragma once

#include <deque>
#include <future>

#include "basics.hpp"
#include "services/fixture.hpp"

namespace cinnabar::ipc_test {

using Done = Result<void>;

struct StoreNode {
    // Reads a number under an exclusive lock, calls `between`, and writes the number plus 1.
    Done increment(const KeyRange& keys, const std::function<Done()>& between) {
        const Tid tid = current_tid();
        std::string old;
        return store.lock(tid, keys, LockMode::exclusive)
            .and_then([&] { return store.get(tid, keys.begin); })
            .map([&](const std::string& value) { old = value; })
            .and_then(between)
            .and_then([&] {
                return store.put(tid, keys.begin, std::to_string(std::stoi("0" + old) + 1));
            });
    }
    Done increment(const KeyRange& keys) {
        return increment(keys, [] {
            std::this_thread::sleep_for(milliseconds(2));
            return Done();
        });
    }
    std::string value(const std::string& key) {
        const Transaction reading = node().begin();
        return must(store.get(reading.tid(), key));
    }
    Node& node() const { return rpc->node(); }
    std::string alarms() {
        const std::lock_guard lock(mutex);
        return alarm_text;
    }
    std::string notices() {
        const std::lock_guard lock(mutex);
        return notice_text;
    }

    std::mutex mutex;
    std::string alarm_text, notice_text, address;
    services_test::Store store{"store"};
    std::unique_ptr<RpcNode> rpc;
};

class StoreNodes : public node_test::NodeTest {
  protected:
    std::string file_at(const std::string& name) const { return folder_ / name; }
    std::string address_of(uint64_t id) { return "ipc://" + file_at(std::to_string(id)); }
    std::string pool_of(uint64_t id) { return file_at("store" + std::to_string(id)); }

    // The numbers 1, 101 and 201 have the same node id, and pools and addresses of their own.
    std::unique_ptr<StoreNode> start(uint64_t id, const std::vector<uint64_t>& peers,
                                     NodeOptions options = {}) {
        auto member = std::make_unique<StoreNode>();
        const auto add_to = [&self = *member](std::string& text) {
            return [&self, &text](const std::string& what) {
                const std::lock_guard lock(self.mutex);
                text += what + "\n";
            };
        };
        options.id = {id % 100};
        options.services.push_back(&member->store);
        options.log.emulate = Emulate::cache_line;
        options.on_alarm = add_to(member->alarm_text);
        options.on_notice = add_to(member->notice_text);
        RpcOptions calls{.plain_text = true};
        for (const uint64_t peer : peers) calls.peers.push_back(address_of(peer));
        if (!std::filesystem::exists(pool_of(id)))
            must(Log::create(pool_of(id), {.pool_bytes = 8 << 20, .segment_bytes = 64 << 10}));
        member->rpc = must(RpcNode::open(pool_of(id), options, calls));
        must(member->rpc->handle("run", [this](const RpcRequest& request) {
            std::unique_lock lock(bodies_mutex_);
            const auto& body = bodies_.at(std::stoul(std::string(request.payload)));
            lock.unlock();
            return body().map([] { return std::string(); });
        }));
        member->address = address_of(id);
        must(member->rpc->serve(member->address));
        return member;
    }

    // Runs `body` in a handler of the node `at`, in the transaction of this thread.
    RpcCall start_call(StoreNode& from, const StoreNode& at, std::function<Done()> body) {
        must(from.rpc->wait_for(at.address, milliseconds(60'000)));
        std::unique_lock lock(bodies_mutex_);
        const std::string number = std::to_string(bodies_.size());
        bodies_.push_back(std::move(body));
        lock.unlock();
        return must(from.rpc->start_call(at.address, "run", number));
    }
    Done call(StoreNode& from, const StoreNode& at, std::function<Done()> body) {
        return start_call(from, at, std::move(body)).wait().map([](const std::string&) {});
    }

  private:
    std::mutex bodies_mutex_;
    std::deque<std::function<Done()>> bodies_;
};

}  // namespace cinnabar::ipc_test
