// This file takes the place of ucx_context.cpp where UCX's headers are missing.
#include "ipc/link/ucx_context.hpp"

namespace cinnabar::ipc {

Result<std::shared_ptr<UcxContext>> UcxContext::open(const std::string& /*transports*/,
                                                     bool /*loopback_only*/) {
    return fail(Errc::invalid_argument,
                "this build lacks the UCX link: build it with libucx-dev, or use tcp:// or ipc://");
}

}  // namespace cinnabar::ipc
