#include "ipc/grpc/operator.hpp"

#include "ipc/grpc/credentials.hpp"
#include "ipc/headroom.hpp"
#include "ipc/operator.grpc.pb.h"
#include "ipc/session/encoded_order.hpp"

namespace cinnabar::ipc {

Result<std::string> send_grpc_order(const std::string& address, const std::string& name,
                                    const Trust& trust, const Order& order,
                                    std::chrono::milliseconds time) {
    if (auto enough = check_headroom(); !enough) return fail(std::move(enough.error()));
    const Credentials credentials(trust);
    grpc::ChannelArguments arguments;
    arguments.SetMaxReceiveMessageSize(-1);  // a list is as long as it is
    arguments.SetInt(GRPC_ARG_ENABLE_HTTP_PROXY, 0);
    name_host(address, arguments);
    const auto stub = v1::Operator::NewStub(
        grpc::CreateCustomChannel(address, credentials.for_channels(name), arguments));
    grpc::ClientContext context;
    context.set_deadline(std::chrono::system_clock::now() + time);
    v1::Obeyed answer;
    if (const grpc::Status status = stub->Obey(&context, encode(order), &answer); !status.ok())
        return fail(Errc::unavailable,
                    "no node answers at '" + address + "' (" + status.error_message() +
                        "): check that it is running and that it accepts " +
                        (trust.is_plain() ? "plain text"
                                          : "this certificate, and that it matches --expect"));
    if (answer.error() != 0) return fail(static_cast<Errc>(answer.error()), answer.text());
    return answer.text();
}

}  // namespace cinnabar::ipc
