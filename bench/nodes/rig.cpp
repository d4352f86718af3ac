#include "nodes/rig.hpp"

#include <netinet/in.h>
#include <netinet/tcp.h>
#include <sys/socket.h>
#include <unistd.h>

#include "harness/errors.hpp"
#include "nodes/certificate.hpp"

namespace cinnabar::bench {

namespace {

// One key and certificate serve all nodes.
std::string pem_in(const std::string& folder) {
    return folder + "/nodes.pem";
}

}  // namespace

std::array<int, 2> connected_sockets() {
    const int listener = ::socket(AF_INET, SOCK_STREAM, 0),
              near = ::socket(AF_INET, SOCK_STREAM, 0);
    sockaddr_in address = {
        .sin_family = AF_INET, .sin_port = 0, .sin_addr = {htonl(INADDR_LOOPBACK)}, .sin_zero = {}};
    auto* const name = reinterpret_cast<sockaddr*>(&address);
    socklen_t length = sizeof address;
    if (listener < 0 || near < 0 || ::bind(listener, name, length) != 0 ||
        ::listen(listener, 1) != 0 || ::getsockname(listener, name, &length) != 0 ||
        ::connect(near, name, length) != 0)
        value_or_exit(Result<void>(fail(Errc::io, "cannot connect over the loopback interface")));
    const std::array sockets = {near, ::accept(listener, nullptr, nullptr)};
    ::close(listener);
    const int yes = 1;
    for (const int socket : sockets)
        ::setsockopt(socket, IPPROTO_TCP, TCP_NODELAY, &yes, sizeof yes);
    return sockets;
}

std::string Link::address(int port) const {
    return (is_direct() ? name + "://" : "") + "127.0.0.1:" + std::to_string(port);
}

std::string Member::pool(const CreateOptions& options) const {
    std::string path = folder + "/" + text_of(id) + ".pool";
    if (!std::filesystem::exists(path)) value_of(Log::create(path, options));
    return path;
}

RpcOptions Member::rpc_options() const {
    RpcOptions options{.peers = peers, .plain_text = !link.has_tls, .etcd = etcd};
    if (link.has_tls) options.certificates = {pem_in(folder), pem_in(folder), pem_in(folder)};
    return options;
}

void Member::wait_for_peers(RpcNode& node) const {
    for (const std::string& peer : peers) value_of(node.wait_for(peer, std::chrono::seconds(20)));
}

Rig::Rig(const std::string& folder, const RigSetup& setup, const StartServer& start)
    : owner_{folder, {setup.servers + 1}, {}, setup.etcd, setup.link} {
    std::filesystem::create_directory(folder);
    if (setup.link.has_tls) value_of(write_certificate(pem_in(folder), setup.servers + 1));
    for (uint32_t id = setup.servers; id > 0; --id) {
        Member server{folder, {id}, {}, setup.etcd, setup.link};
        if (id < setup.depth) server.peers = {owner_.peers.front()};
        servers_.push_back(start(server));
        owner_.peers.insert(owner_.peers.begin(), servers_.back()->receive_text());
    }
}

}  // namespace cinnabar::bench
