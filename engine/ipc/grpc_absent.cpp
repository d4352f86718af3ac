// load_grpc() for cinnabar::rpc.
#include "ipc/grpc_module.hpp"

namespace cinnabar::ipc {

// It is defined if another part of the program uses cinnabar::ipc.
extern "C" [[gnu::weak]] const GrpcModule* cinnabar_grpc_module();  // NOLINT(*-redundant-*)

Result<const GrpcModule*> load_grpc() {
    if (&cinnabar_grpc_module != nullptr) return cinnabar_grpc_module();
    return fail(Errc::unsupported_version,
                "this program has no gRPC, which etcd and addresses without tcp://, ipc:// or "
                "ucx:// need: link cinnabar::ipc in place of cinnabar::rpc");
}

}  // namespace cinnabar::ipc
