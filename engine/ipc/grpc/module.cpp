// The entry point of the module with gRPC (ipc/grpc_module.hpp).
#include <atomic>

#include "base/fork_guard.hpp"
#include "ipc/grpc/etcd_channel.hpp"
#include "ipc/grpc/grpc_link.hpp"
#include "ipc/headroom.hpp"
#include "os/thread.hpp"

namespace cinnabar::ipc {

namespace {

// A child has gRPC's state, but none of its threads.
Result<void> check_grpc_can_start() {
    static std::atomic<uint32_t> started_in = 0;
    const uint32_t process = begin_life();
    if (started_in != 0 && started_in != process && grpc_is_initialized() != 0)
        return fail(Errc::forked,
                    "gRPC does not work in the child of a process that uses it: fork before the "
                    "first gRPC address or etcd is used, or use tcp:// or ipc:// addresses");
    return check_headroom().map([&] { started_in = process; });
}

Result<std::unique_ptr<GrpcLink>> make_link(const RpcOptions& options, GrpcHost& host,
                                            const Trust& trust) {
    const os::NoSignals inherited_by_its_threads;
    if (auto can_start = check_grpc_can_start(); !can_start) return fail(can_start.error());
    return std::make_unique<GrpcEndpoint>(options, host, trust);
}

Result<std::unique_ptr<EtcdChannel>> make_etcd_channel() {
    const os::NoSignals inherited_by_its_threads;
    return check_grpc_can_start().map(
        []() -> std::unique_ptr<EtcdChannel> { return std::make_unique<GrpcEtcdChannel>(); });
}

}  // namespace

const GrpcModule* cinnabar_grpc_module() {
    static constexpr GrpcModule kModule{make_link, make_etcd_channel};
    return &kModule;
}

}  // namespace cinnabar::ipc
