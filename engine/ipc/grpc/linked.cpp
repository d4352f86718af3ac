// load_grpc() for cinnabar::ipc.
#include "ipc/grpc_module.hpp"

namespace cinnabar::ipc {

Result<const GrpcModule*> load_grpc() {
    return cinnabar_grpc_module();
}

}  // namespace cinnabar::ipc
