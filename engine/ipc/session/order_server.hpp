// Decides who is an operator, and carries out the orders that arrive on any link.
//
// With certificates, an operator has the URI cinnabar://operator. Without them, the operators are
// this process's user and root. The kernel names the user only for a Unix socket, and gRPC hides
// its sockets. So on the other links, an operator first asks for the node's *order socket*, and
// sends the order there. That is a Unix socket with a random abstract name, which takes only
// orders. It is opened when it is first asked for.
//
// An operator is no node, so its direct connection has no Hello: it sends one order, and receives
// one response. Any thread may call any method.
#pragma once

#include <sys/types.h>

#include <memory>
#include <mutex>
#include <optional>
#include <string>

#include "ipc/link/direct_link.hpp"
#include "ipc/operator.pb.h"
#include "ipc/session/session.hpp"
#include "ipc/tls/trust.hpp"
#include "node/remote/admission.hpp"

namespace cinnabar::ipc {

// NOLINTNEXTLINE(cppcoreguidelines-virtual-class-destructor): the class is final.
class OrderServer final : private Session::Hearer {
  public:
    // What the link has proved about the sender of an order.
    struct Sender {
        Identity identity;
        std::optional<uid_t> user = {};
    };

    // It must outlive the link, which calls it for the order socket.
    OrderServer(Node& node, node::Admission& admission, const Trust& trust, DirectLink& link)
        : node_(node), admission_(admission), trust_(trust), link_(&link) {}

    // It may block. Errors: as ipc::obey; permission (the sender is no operator); io, no_resource
    // and unavailable (the order socket cannot be opened).
    Result<std::string> obey(const Sender& sender, const v1::Order& order);
    // Has a thread of the direct link carry out the encoded order, respond, and close the session.
    void post(const std::shared_ptr<Session>& session, const std::string& encoded);
    // Call it before the link is destroyed.
    void close();

  private:
    void hear_begin(const std::shared_ptr<Session>& /*session*/) override {}
    Heard hear(const std::shared_ptr<Session>& session, Packets packets) override;
    void hear_end(const std::shared_ptr<Session>& /*session*/,
                  const std::string& /*why*/) override {}

    Result<void> check_operator(const Sender& sender) const;
    Result<std::string> open_socket();
    void answer(Session& session, const std::string& encoded);

    Node& node_;
    node::Admission& admission_;
    const Trust& trust_;
    std::mutex mutex_;         // It protects the next two.
    DirectLink* link_;         // It is null after close().
    std::string socket_name_;  // It is empty until the socket is open.
};

}  // namespace cinnabar::ipc
