// The nodes of a benchmark: servers in processes of their own, and an owner in this one. The
// benchmark supplies what runs on them. Failures are thrown as an Error.
#pragma once

#include <array>
#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "cinnabar/rpc.hpp"
#include "harness/child.hpp"

namespace cinnabar::bench {

inline constexpr uint64_t kSmallPoolBytes = uint64_t{16} << 20;

// Returns the two ends of a new TCP connection, for a floor. The caller owns them.
std::array<int, 2> connected_sockets();

struct Link {
    std::string name = "grpc";  // Or "tcp" or "ucx".
    bool has_tls = false;

    bool is_direct() const { return name != "grpc"; }
    // Port 0 lets the system choose.
    std::string address(int port = 0) const;
};

struct RigSetup {
    uint32_t servers = 4;
    uint32_t depth = 1;                    // So many servers form a chain of calls.
    std::optional<EtcdOptions> etcd = {};  // Then all nodes decide there.
    Link link = {};
};

// What one node needs to know of its rig.
struct Member {
    std::string folder;
    NodeId id = {};  // Node 0 has no pool.
    std::vector<std::string> peers = {};
    std::optional<EtcdOptions> etcd = {};
    Link link = {};

    // Returns the path of its pool, and creates that unless it exists.
    std::string pool(const CreateOptions& options) const;
    RpcOptions rpc_options() const;
    void wait_for_peers(RpcNode& node) const;
};

class Rig {
  public:
    // The child must send the address at which it serves.
    using StartServer = std::function<std::unique_ptr<Child>(const Member&)>;

    // Creates the folder for the pools and the certificate. The servers have the ids from 1, and
    // the owner has the next one. It starts no thread, so the caller can still fork.
    Rig(const std::string& folder, const RigSetup& setup, const StartServer& start);

    // Its peers are the servers. The caller opens this node.
    const Member& owner() const { return owner_; }

  private:
    Member owner_;
    std::vector<std::unique_ptr<Child>> servers_;
};

}  // namespace cinnabar::bench
