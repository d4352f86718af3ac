#include "ipc/grpc/etcd_channel.hpp"

#include <grpcpp/generic/generic_stub.h>
#include <grpcpp/impl/codegen/proto_utils.h>

namespace cinnabar::ipc {

GrpcEtcdChannel::~GrpcEtcdChannel() {
    completions_.Shutdown();
    void* tag = nullptr;
    for (bool ok = false; completions_.Next(&tag, &ok);) continue;
}

void GrpcEtcdChannel::connect(const std::string& endpoint, const PemFiles& pem) {
    grpc::ChannelArguments arguments;
    // A shared connection would survive next_endpoint(), although it may be dead.
    arguments.SetInt(GRPC_ARG_USE_LOCAL_SUBCHANNEL_POOL, 1);
    arguments.SetInt(GRPC_ARG_ENABLE_HTTP_PROXY, 0);
    arguments.SetInt(GRPC_ARG_ENABLE_RETRIES, 0);
    arguments.SetMaxReceiveMessageSize(-1);
    const auto credentials =
        pem.authority.empty()
            ? grpc::InsecureChannelCredentials()
            : grpc::SslCredentials({pem.authority, pem.chain_and_key, pem.chain_and_key});
    channel_ = grpc::CreateCustomChannel("dns:///" + endpoint, credentials, arguments);
}

Result<void> GrpcEtcdChannel::call(const char* method, const google::protobuf::MessageLite& request,
                                   google::protobuf::MessageLite& response,
                                   std::chrono::milliseconds timeout) {
    grpc::ClientContext context;
    context.set_deadline(std::chrono::system_clock::now() + timeout);
    context.AddMetadata("hasleader", "true");  // A member without a leader then refuses at once.
    {
        const std::lock_guard lock(mutex_);
        if (is_cancelled_) return fail(Errc::unavailable, "the node is closing");
        in_progress_ = &context;
    }
    grpc::TemplatedGenericStub<google::protobuf::MessageLite, google::protobuf::MessageLite> stub(
        channel_);
    const auto pending = stub.PrepareUnaryCall(&context, method, request, &completions_);
    pending->StartCall();
    grpc::Status status;
    pending->Finish(&response, &status, this);
    void* tag = nullptr;
    bool ok = false;
    completions_.Next(&tag, &ok);
    const std::lock_guard lock(mutex_);
    in_progress_ = nullptr;
    if (status.ok()) return {};
    return fail(Errc::unavailable, status.error_message());
}

void GrpcEtcdChannel::cancel() {
    const std::lock_guard lock(mutex_);
    is_cancelled_ = true;
    if (in_progress_ != nullptr) in_progress_->TryCancel();
}

}  // namespace cinnabar::ipc
