#include "ipc/grpc/operator.hpp"

#include "ipc/direct/direct_orders.hpp"
#include "ipc/headroom.hpp"
#include "ipc/operator.grpc.pb.h"
#include "ipc/session/address.hpp"
#include "ipc/session/remote_orders.hpp"
#include "node/manager.hpp"

namespace cinnabar::ipc {

namespace {

// With threads of its own: an order may call services.
class OperatorService final : public v1::Operator::Service {
  public:
    OperatorService(Node& node, node::Manager& manager, const Trust& trust)
        : node_(node), manager_(manager), trust_(trust) {}

  private:
    grpc::Status Obey(grpc::ServerContext* context, const v1::Order* order,
                      v1::Obeyed* out) override {
        const auto answer = obey_if_operator(*context, *order);
        if (!answer) out->set_error(static_cast<int32_t>(answer.error().code));
        out->set_text(answer ? *answer : answer.error().message);
        return grpc::Status::OK;
    }

    Result<std::string> obey_if_operator(const grpc::ServerContext& context,
                                         const v1::Order& order) {
        if (const auto local = trust_.check_caller(context.peer()); !local)
            return manager_.admission().refuse(node::Refused::identity, Errc::permission,
                                               local.error().message);
        return obey_operator(node_, manager_.admission(), trust_,
                             identity_of(context.auth_context().get()), order);
    }

    Node& node_;
    node::Manager& manager_;
    const Trust& trust_;
};

}  // namespace

std::unique_ptr<grpc::Service> make_operator_service(Node& node, node::Manager& manager,
                                                     const Trust& trust) {
    return std::make_unique<OperatorService>(node, manager, trust);
}

Result<std::string> send_order(const std::string& address, const std::string& name,
                               const GrpcOptions& options, const Order& order,
                               std::chrono::milliseconds time) {
    if (auto enough = check_headroom(); !enough) return fail(std::move(enough.error()));
    const auto trust = Trust::make(options);
    if (!trust) return fail(trust.error());
    if (auto right = trust->check_address(address); !right) return fail(right.error());
    if (is_direct(address)) return send_direct_order(address, name, *trust, order, time);
    grpc::ChannelArguments arguments;
    arguments.SetMaxReceiveMessageSize(-1);  // a list is as long as it is
    arguments.SetInt(GRPC_ARG_ENABLE_HTTP_PROXY, 0);
    const auto stub = v1::Operator::NewStub(
        grpc::CreateCustomChannel(address, trust->for_channels_to(name), arguments));
    grpc::ClientContext context;
    context.set_deadline(std::chrono::system_clock::now() + time);
    v1::Obeyed answer;
    if (const grpc::Status status = stub->Obey(&context, encode(order), &answer); !status.ok())
        return fail(Errc::unavailable,
                    "no node answers at '" + address + "' (" + status.error_message() +
                        "): check that it is running and that it accepts " +
                        (options.plain_text ? "plain text"
                                            : "this certificate, and that it matches --expect"));
    if (answer.error() != 0) return fail(static_cast<Errc>(answer.error()), answer.text());
    return answer.text();
}

}  // namespace cinnabar::ipc
