#include "ipc/session/order_server.hpp"

#include <unistd.h>

#include "ipc/core/call_part.hpp"
#include "ipc/core/wire.hpp"
#include "ipc/session/orders.hpp"
#include "ipc/session/refused_connection.hpp"

namespace cinnabar::ipc {

Result<std::string> OrderServer::obey(const Sender& sender, const v1::Order& order) {
    const auto verb = static_cast<Order::Verb>(order.verb());
    if (verb == Order::Verb::open_socket && trust_.is_plain()) return open_socket();
    if (const auto allowed = check_operator(sender); !allowed)
        return admission_.refuse(node::Refused::identity, Errc::permission,
                                 allowed.error().message);
    return ipc::obey(node_, {verb, order.subject(), order.reason()});
}

Result<void> OrderServer::check_operator(const Sender& sender) const {
    if (!trust_.is_plain()) {
        if (is_operator(sender.identity)) return {};
        return fail(Errc::permission,
                    "operator commands need a certificate with the URI cinnabar://operator");
    }
    if (!sender.user)
        return fail(Errc::permission,
                    "this node has no certificates, and cannot tell which user has sent the "
                    "command over this link: use cinnabar txn of release 0.7.0 or later");
    const uid_t own = ::geteuid();
    if (*sender.user == own || *sender.user == 0) return {};
    return fail(Errc::permission, "user " + std::to_string(*sender.user) +
                                      " is no operator: run the command as root or as the node's "
                                      "user (" +
                                      std::to_string(own) + "), or configure certificates");
}

// The name is bound before any other process learns it, so none can take it first.
Result<std::string> OrderServer::open_socket() {
    const std::lock_guard lock(mutex_);
    if (link_ == nullptr) return fail(Errc::unavailable, "the node is shutting down");
    if (!socket_name_.empty()) return socket_name_;
    const std::string name = std::to_string(draw_secret());
    const auto on_refusal = [this](const Error& error) {
        count_refused_connection(admission_, error);
    };
    return link_->listen_for_orders(name, *this, on_refusal).map([&] {
        return socket_name_ = name;
    });
}

void OrderServer::close() {
    const std::lock_guard lock(mutex_);
    link_ = nullptr;
}

Heard OrderServer::hear(const std::shared_ptr<Session>& session, Packets packets) {
    const std::optional<v1::Packet> packet = parse_packet(packets.front());
    if (packet && packet->has_order())
        post(session, packet->order());
    else
        session->end("this socket takes only operators' commands");
    return {};
}

void OrderServer::post(const std::shared_ptr<Session>& session, const std::string& encoded) {
    session->threads()->post([this, session, encoded] { answer(*session, encoded); });
}

void OrderServer::answer(Session& session, const std::string& encoded) {
    v1::Order order;
    const Result<std::string> result =
        order.ParseFromString(encoded)
            ? obey({session.other(), session.other_user()}, order)
            : admission_.refuse(node::Refused::malformed, Errc::invalid_argument,
                                "an operator's order is malformed");
    CallPart part = short_response(0, result);
    std::string_view rest = result ? std::string_view(*result) : part.data;
    for (part.size = rest.size(); part.size || !rest.empty(); part.size.reset()) {
        part.data = rest.substr(0, kPartBytesMax);
        rest.remove_prefix(part.data.size());
        ProtoWriter head;
        encode_head(part, head);
        session.send_bytes(head.view(), part.data, Urgency::immediate);
    }
    session.close();
}

}  // namespace cinnabar::ipc
