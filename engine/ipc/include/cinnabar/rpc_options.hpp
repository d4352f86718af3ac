// How a node reaches other nodes, and whom it trusts. rpc.hpp and grpc.hpp take these options.
#pragma once

#include <chrono>
#include <functional>
#include <map>
#include <optional>
#include <string>
#include <vector>

#include "cinnabar/node.hpp"

namespace grpc {
class ChannelArguments;
}  // namespace grpc

namespace cinnabar {

// Files of PEM. They are read again when they change, so certificates are renewed while a node
// runs. A changed set that open() would refuse, or that has other URIs, is reported to
// NodeOptions::on_notice, and the last valid set stays in use. Threads of gRPC may outlive main(),
// so a node tells OpenSSL not to clean up at exit (OPENSSL_INIT_NO_ATEXIT); a program that uses
// OpenSSL earlier has to tell it so itself.
struct Certificates {
    std::string authority = {};  // of those who sign for all nodes
    // This process's, with the URI "cinnabar://node/3" for node 3, and "cinnabar://client/NAME" or
    // "cinnabar://client" for one without a log. It may speak for no other; a renewed one has the
    // same URI. Operators have "cinnabar://operator". A server's certificate also names the hosts
    // at which it is called, unless its callers name its identity (GrpcOptions::peer_identities).
    std::string certificate = {};
    std::string key = {};
};

// An etcd cluster, version 3.4 or later, that stores a node's commit decisions in place of its log.
// Prepared participants then finish without a coordinator that has died. All nodes of a transaction
// should use the same cluster and prefix. See operating/ETCD.md.
struct EtcdOptions {
    // The members' client addresses: "host:port", or a URL as etcdctl takes it.
    std::vector<std::string> endpoints = {};
    // All keys begin with this. Deployments that share a cluster need different prefixes.
    std::string prefix = "cinnabar";
    // `authority` has signed etcd's certificates, which must name the endpoints' hosts. Without it
    // the connection is not encrypted, and the endpoints must be on this machine. The other two are
    // for an etcd that requires client certificates. The files are read again after each failure.
    Certificates certificates = {};
    // After this time without an answer, the request is repeated at the next endpoint.
    std::chrono::milliseconds timeout{2000};
};

// A node has certificates, or speaks plain text.
struct GrpcOptions {
    // The addresses of the nodes that this one calls. It keeps a session with each, and learns of
    // the other nodes of its transactions from their callers. The address selects the link:
    // "tcp://host:port" and "ipc:///path" (a Unix socket) are direct. "ucx://host:port" and
    // "ucx:///path" meet there, and then use shared memory through UCX. All others are gRPC's, such
    // as "host:port" and "unix:/path".
    std::vector<std::string> peers = {};
    std::optional<Certificates> certificates = {};
    // For processes of this machine, which believe each other. Only this process's user and root
    // are operators.
    bool plain_text = false;
    // It has a log and an address that stays, and comes back after a crash: so it may decide for
    // transactions of nodes that cannot. False: another one decides for its own, too.
    bool can_coordinate = true;
    // When it votes on the replies to calls that it serves; and of some of them, by the handler's
    // name or gRPC's path ("/package.Service/Method"). The default is `leaf`, and on a disk `off`.
    // A server that has voted keeps its locks until it learns the outcome, even past the deadline.
    std::optional<EarlyVote> early_vote = {};
    std::map<std::string, EarlyVote, std::less<>> early_votes = {};
    // It connects to no address that it hears of: all that it has to say to other nodes than its
    // peers is relayed by their callers. Else that is done only where no connection can be had.
    // Addresses that earlier lives have written down are still called: a voter may wait there.
    bool peers_only = false;
    // For addresses in `peers`, the identity that must answer there: "node/3" or "client/NAME".
    // At any other address, the server's certificate must name the address's host. That of a Unix
    // socket is "localhost".
    std::map<std::string, std::string> peer_identities = {};
    // A PEM file of certificate revocation lists, which is reread with the certificates. New
    // connections with a listed certificate are refused. Each list must be valid now, and signed by
    // a CA in `certificates`. If one expires, its CA's certificates are refused until it is
    // renewed.
    std::string revocation_list = {};
    // Adds arguments to gRPC's channels, such as SetMaxReceiveMessageSize for replies over 4 MiB.
    // It cannot change those that the node sets (retries, keepalive, reconnection). Any thread.
    std::function<void(grpc::ChannelArguments&)> channel_arguments = {};
    // If it is set, commits between nodes are decided in etcd. Otherwise the log decides.
    std::optional<EtcdOptions> etcd = {};
    // Receives the transactions that other nodes hand over to this one, in a thread of the node. It
    // may block, and may be called before open() has returned. The destructor waits for it. If it
    // neither keeps nor commits the transaction, that aborts. It must not throw. Without it, the
    // node refuses hand-overs.
    std::function<void(Transaction)> on_handed_over = {};
    // The longest payload of a request or a reply that RpcNode sends or accepts.
    uint64_t payload_bytes_max = uint64_t{64} << 20;
    // The transports of the UCX link, as UCX_TLS takes them, such as "tcp" or "rc". If it is empty,
    // UCX uses shared memory and opens no network device. Otherwise UCX accepts connections of its
    // own from any host, or with plain text from this machine. RDMA is untested.
    std::string ucx_transports = {};
};
// RpcNode takes the same options.
using RpcOptions = GrpcOptions;

}  // namespace cinnabar
