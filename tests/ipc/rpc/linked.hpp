// Nodes of one process, on a link that the test chooses.
#pragma once

#include "certified.hpp"
#include "services/fixture.hpp"

namespace cinnabar::ipc_test {

using Reply = Result<std::string>;

// A node with a key-value store. Its handler "put" stores the payload under the key "key".
struct Member {
    std::string notices() {
        const std::lock_guard lock(mutex);
        return notice_text;
    }
    bool has_noticed(const std::string& text) {
        return soon([&] { return log_test::contains(notices(), text); });
    }
    std::string value() {
        const Transaction reading = rpc->node().begin();
        return must(store.get(reading.tid(), "key"));
    }

    std::mutex mutex;
    std::string notice_text;
    services_test::Store store{"store"};
    std::string address;
    std::unique_ptr<RpcNode> rpc;
};

enum class Link : uint8_t { tcp, tls, unix_socket, grpc, ucx, ucx_tls, ucx_over_tcp };
inline constexpr bool kHasUcx = CINNABAR_WITH_UCX, kHasGrpc = CINNABAR_WITH_GRPC;

class Rpc : public Certified<node_test::NodeTest> {
  protected:
    // Runs the body on each link, with new pools.
    void on_every_link(const std::function<void()>& body) {
        for (const Link link : {Link::tcp, Link::tls, Link::unix_socket, Link::grpc, Link::ucx,
                                Link::ucx_tls, Link::ucx_over_tcp}) {
            if ((link >= Link::ucx && !kHasUcx) || (link == Link::grpc && !kHasGrpc)) continue;
            SCOPED_TRACE("link " + std::to_string(static_cast<int>(link)));
            link_ = link;
            body();
        }
    }
    void add_link_options(RpcOptions& options, uint64_t node) {
        const std::string id = std::to_string(node);
        if (link_ == Link::ucx_over_tcp) options.ucx_transports = "tcp";
        if ((link_ == Link::tls || link_ == Link::ucx_tls) && !options.certificates)
            options.certificates = sign("member" + id, "node/" + id);
        options.plain_text = !options.certificates;
    }
    // `serve` returns the port. This returns the address.
    std::string serve_on_link(const std::string& name,
                              const std::function<int(const std::string&)>& serve) {
        const std::string host = link_ == Link::grpc  ? "127.0.0.1:"
                                 : link_ >= Link::ucx ? "ucx://localhost:"
                                                      : "tcp://localhost:";
        const std::string socket = "ipc://" + file_at(name + ".socket");
        const int port = serve(link_ == Link::unix_socket ? socket : host + "0");
        return port == 0 ? socket : host + std::to_string(port);
    }
    std::unique_ptr<Member> start(const std::vector<const Member*>& peers, RpcOptions options = {},
                                  Service* beside_store = nullptr) {
        auto member = std::make_unique<Member>();
        const std::string id = std::to_string(++last_id_), name = "member" + id;
        for (const Member* peer : peers) options.peers.push_back(peer->address);
        add_link_options(options, last_id_);
        NodeOptions own{.id = {last_id_}, .services = {&member->store}};
        if (beside_store != nullptr) own.services.push_back(beside_store);
        own.log.emulate = GetParam().emulate;
        own.on_notice = [&self = *member](const std::string& what) {
            const std::lock_guard lock(self.mutex);
            self.notice_text += what + "\n";
        };
        must(Log::create(file_at(name), {.pool_bytes = 8 << 20, .segment_bytes = 64 << 10}));
        member->rpc = must(RpcNode::open(file_at(name), own, options));
        must(member->rpc->handle("echo",
                                 [](const RpcRequest& in) { return std::string(in.payload); }));
        must(member->rpc->handle("put", [&store = member->store](const RpcRequest& in) {
            return store.put(in.tid, "key", std::string(in.payload)).map([] {
                return std::string();
            });
        }));
        member->address = serve_on_link(
            name, [&](const std::string& address) { return must(member->rpc->serve(address)); });
        for (const Member* peer : peers) must(member->rpc->wait_for(peer->address, kLong));
        return member;
    }
    // Returns why a node with these options finds no node at the address.
    std::string refusal_at(const std::string& address, RpcOptions options, const std::string& why) {
        options.peers = {address};
        const auto client = start({}, options);
        std::string message;
        soon([&] {
            message = client->rpc->call(address, "echo", "").error().message;
            return log_test::contains(message, why);
        });
        return message;
    }

    static constexpr milliseconds kLong{60'000};
    Link link_ = Link::tcp;
    uint64_t last_id_ = 0;
};

}  // namespace cinnabar::ipc_test
