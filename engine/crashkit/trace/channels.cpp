#include "crashkit/trace/channels.hpp"

#include <linux/major.h>
#include <linux/netlink.h>
#include <linux/rtnetlink.h>
#include <linux/sock_diag.h>
#include <linux/unix_diag.h>
#include <netinet/in.h>
#include <sys/ioctl.h>
#include <sys/socket.h>
#include <sys/sysmacros.h>

#include <fstream>

namespace cinnabar::crash {

namespace {

// The port has the same place in the addresses of IPv4 and IPv6.
template <class Ask>
uint16_t port_of(int socket, Ask ask) {
    sockaddr_in6 address = {};
    socklen_t length = sizeof address;
    return ask(socket, reinterpret_cast<sockaddr*>(&address), &length) == 0 ? address.sin6_port : 0;
}

// All eventfds share one inode.
std::optional<uint64_t> eventfd_number(pid_t process, int descriptor) {
    constexpr std::string_view kKey = "eventfd-id:";
    std::ifstream facts(process_path(process) + "/fdinfo/" + std::to_string(descriptor));
    for (std::string line; std::getline(facts, line);)
        if (line.starts_with(kKey)) return std::stoull(line.substr(kKey.size()));
    return std::nullopt;
}

// TIOCGDEV gives the same device for both sides of a pseudoterminal, and for /dev/tty.
Channels::Ends ends_of_terminal(pid_t process, int descriptor, dev_t device) {
    unsigned terminal = 0;
    if ((major(device) != TTYAUX_MAJOR && major(device) != UNIX98_PTY_SLAVE_MAJOR) ||
        ::ioctl(copy_of(process, descriptor).get(), TIOCGDEV, &terminal) != 0)
        return {};
    const Channel input{Channel::Kind::terminal, terminal, 0};
    const Channel output{Channel::Kind::terminal, terminal, 1};
    const bool is_master = device == makedev(TTYAUX_MAJOR, 2);  // /dev/ptmx
    return is_master ? Channels::Ends{output, input} : Channels::Ends{input, output};
}

int option_of(int socket, int name) {
    int value = -1;
    socklen_t length = sizeof value;
    ::getsockopt(socket, SOL_SOCKET, name, &value, &length);
    return value;
}

}  // namespace

Channels::Channels()
    : diagnostics_(::socket(AF_NETLINK, SOCK_DGRAM | SOCK_CLOEXEC, NETLINK_SOCK_DIAG)) {}

Channels::Ends Channels::of(pid_t process, int descriptor, const struct stat& status) {
    if (S_ISREG(status.st_mode) || S_ISFIFO(status.st_mode)) {
        const Channel both{S_ISREG(status.st_mode) ? Channel::Kind::file : Channel::Kind::pipe,
                           status.st_dev, status.st_ino};
        return {both, both};
    }
    if ((status.st_mode & S_IFMT) == 0) {
        const auto number = eventfd_number(process, descriptor);
        if (!number) return {};
        const Channel both{Channel::Kind::eventfd, 0, *number};
        return {both, both};
    }
    if (S_ISCHR(status.st_mode)) return ends_of_terminal(process, descriptor, status.st_rdev);
    if (!S_ISSOCK(status.st_mode)) return {};
    Ends& ends = connections_[status.st_ino];
    if (!ends.outgoing) ends = inspect_socket(process, descriptor, status.st_ino);
    return ends;
}

std::string Channels::own_name(pid_t process, int descriptor) {
    sockaddr_storage address = {};
    socklen_t length = sizeof address;
    return ::getsockname(copy_of(process, descriptor).get(), reinterpret_cast<sockaddr*>(&address),
                         &length) == 0
               ? socket_name(address)
               : "";
}

uint64_t Channels::unread_bytes(pid_t process, int descriptor) {
    int bytes = 0;
    ::ioctl(copy_of(process, descriptor).get(), FIONREAD, &bytes);
    return static_cast<uint64_t>(bytes);
}

Channels::Ends Channels::inspect_socket(pid_t process, int descriptor, ino_t inode) const {
    using Kind = Channel::Kind;
    const os::Descriptor socket = copy_of(process, descriptor);
    const int domain = option_of(socket.get(), SO_DOMAIN), type = option_of(socket.get(), SO_TYPE);
    if (type == SOCK_STREAM && (domain == AF_INET || domain == AF_INET6)) {
        const uint16_t own = port_of(socket.get(), ::getsockname);
        const uint16_t peer = port_of(socket.get(), ::getpeername);
        if (peer == 0) return {};
        return {Channel{Kind::tcp, peer, own}, Channel{Kind::tcp, own, peer}};
    }
    if (const auto peer =
            domain == AF_UNIX && type != SOCK_DGRAM ? unix_peer_of(inode) : std::nullopt) {
        Ends ends{Channel{Kind::unix_stream, 0, inode}, {}};
        if (*peer != 0) ends.outgoing = Channel{Kind::unix_stream, 0, *peer};
        return ends;
    }
    return {Channel{Kind::other_sockets}, Channel{Kind::other_sockets}};
}

// It is 0 without a peer, and nothing if the kernel does not answer. See sock_diag(7).
std::optional<uint32_t> Channels::unix_peer_of(ino_t inode) const {
    struct {
        nlmsghdr header;
        unix_diag_req body;
    } request = {};
    request.header = {sizeof request, SOCK_DIAG_BY_FAMILY, NLM_F_REQUEST, 0, 0};
    request.body.sdiag_family = AF_UNIX;
    request.body.udiag_ino = static_cast<uint32_t>(inode);
    request.body.udiag_show = UDIAG_SHOW_PEER;
    request.body.udiag_cookie[0] = request.body.udiag_cookie[1] = UINT32_MAX;
    // The peer is the first attribute. The rest of the reply is discarded.
    struct {
        nlmsghdr header;
        unix_diag_msg body;
        rtattr attribute;
        uint32_t peer;
    } reply = {};
    if (::send(diagnostics_.get(), &request, sizeof request, 0) < 0 ||
        ::recv(diagnostics_.get(), &reply, sizeof reply, MSG_DONTWAIT) < 0 ||
        reply.header.nlmsg_type != SOCK_DIAG_BY_FAMILY)
        return std::nullopt;
    return reply.attribute.rta_type == UNIX_DIAG_PEER ? reply.peer : 0;
}

}  // namespace cinnabar::crash
