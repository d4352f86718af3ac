// Opens and accepts the connections of the direct link. One thread runs Asio, which resolves names,
// connects and accepts, and has each connection check every second that its other side is alive.
// An established connection is read in rounds. Any thread may call any method.
#pragma once

#include <functional>
#include <memory>
#include <string>

#include "ipc/session/session.hpp"
#include "ipc/tls/trust.hpp"

namespace cinnabar {
class Rounds;
}

namespace cinnabar::ipc {

class DirectLink {
  public:
    // The Trust outlives the link. Errors: no_resource, no_memory, io.
    static Result<std::unique_ptr<DirectLink>> start(const Trust& trust,
                                                     std::string ucx_transports = {});
    DirectLink(const DirectLink&) = delete;
    // Ends the sessions that are left, and waits for their jobs. Their hearers must still exist.
    ~DirectLink();

    // The link starts them, and its node runs in them too.
    const std::shared_ptr<Rounds>& rounds() const;
    // UCX is loaded by this call, or for the first ucx:// address. Errors: as UcxContext::open.
    Result<void> check_ucx();
    // The address has passed Trust::check_address. `name` is as for check_server(), and
    // applies unless the Trust expects an identity at the address.
    std::unique_ptr<Dialer> dialer(const std::string& address, const std::string& name = {});
    // Returns a session that ends at once, for this reason.
    std::shared_ptr<Session> failed_session(Session::Hearer& hearer, const std::string& why);
    // Returns the port, or 0 for a Unix socket. `on_refusal` is told of each connection that sends
    // something unacceptable, or that cannot be accepted. Errors: io, no_resource, and those of
    // check_ucx().
    Result<int> listen(const std::string& address, Session::Hearer& hearer,
                       const std::function<void(const Error&)>& on_refusal);
    // The two ends of the order socket with this name (session/order_server.hpp). Errors: those of
    // os::system_error.
    Result<void> listen_for_orders(const std::string& name, Session::Hearer& hearer,
                                   const std::function<void(const Error&)>& on_refusal);
    std::shared_ptr<Session> open_order_socket(const std::string& name, Session::Hearer& hearer);

  private:
    class Parts;
    explicit DirectLink(std::unique_ptr<Parts> parts);

    const std::unique_ptr<Parts> parts_;
};

}  // namespace cinnabar::ipc
