// What the tests of nodes with and without gRPC share.
#pragma once

#include <arpa/inet.h>
#include <net/if.h>
#include <sched.h>
#include <sys/ioctl.h>

#include <cstring>

#include "cinnabar/rpc.hpp"
#include "node/fixture.hpp"
#include "os/file.hpp"

namespace cinnabar::ipc_test {

using node_test::Accounts;
using node_test::code_of;
using node_test::must;
using node_test::number_from;
using node_test::soon;
using std::chrono::milliseconds;

inline bool is_soon_idle(Node& node) {
    return soon([&] { return node.transactions().empty(); });
}

// Moves this thread into an empty network namespace, whose only interface has this address.
inline bool enter_private_network(const char* address) {
    if (::unshare(CLONE_NEWNET) != 0) return false;
    const os::Descriptor control(::socket(AF_INET, SOCK_DGRAM | SOCK_CLOEXEC, 0));
    sockaddr_in own = {};
    own.sin_family = AF_INET;
    ::inet_pton(AF_INET, address, &own.sin_addr);
    ifreq request = {};
    std::string_view("lo").copy(request.ifr_name, 2);
    std::memcpy(&request.ifr_addr, &own, sizeof own);
    if (::ioctl(control.get(), SIOCSIFADDR, &request) != 0) return false;
    request.ifr_flags = IFF_UP;
    return ::ioctl(control.get(), SIOCSIFFLAGS, &request) == 0;
}

}  // namespace cinnabar::ipc_test
