// Identifies the pipe, socket or file behind a descriptor of a traced thread, so that a send can be
// matched with a receive.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <tuple>

#include "crashkit/trace/file_call.hpp"
#include "os/file.hpp"

namespace cinnabar::crash {

// One direction of a connection. All datagram sockets count as one channel, and so do all sockets
// that the system does not let the tracer inspect.
struct Channel {
    enum class Kind : uint8_t { file, eventfd, pipe, terminal, unix_stream, tcp, other_sockets };

    Kind kind = Kind::file;
    uint64_t first = 0;   // the device, or the port of the sender
    uint64_t second = 0;  // the inode, a terminal's direction, or the port of the receiver

    bool is_socket() const { return kind >= Kind::unix_stream; }
    friend bool operator<(const Channel& one, const Channel& other) {
        return std::tie(one.kind, one.first, one.second) <
               std::tie(other.kind, other.first, other.second);
    }
};

class Channels {
  public:
    struct Ends {
        std::optional<Channel> incoming;
        std::optional<Channel> outgoing;  // It is unknown until the peer has accepted.
    };

    Channels();

    // `status` is that of the descriptor. Of the devices, only terminals have channels.
    Ends of(pid_t process, int descriptor, const struct stat& status);

    // The socket_name() to which the socket is bound. It is empty if that is unknown.
    static std::string own_name(pid_t process, int descriptor);
    // How many bytes wait to be read there, or 0 if that is unknown.
    static uint64_t unread_bytes(pid_t process, int descriptor);

  private:
    Ends inspect_socket(pid_t process, int descriptor, ino_t inode) const;
    std::optional<uint32_t> unix_peer_of(ino_t inode) const;

    os::Descriptor diagnostics_;
    std::map<ino_t, Ends> connections_;
};

}  // namespace cinnabar::crash
