// A node's use of UCX. This header needs no UCX, so the rest of the link is built without it too.
// Any thread may call any method.
#pragma once

#include <functional>
#include <memory>
#include <string>

#include "ipc/link/carrier.hpp"

namespace cinnabar::ipc {

// One end of a stream of bytes through UCX. UCX notices neither the other end's close nor its
// death.
class UcxCarrier : public Carrier {
  public:
    using OnShutDown = std::function<void(const std::string& why)>;

    virtual std::string address() const = 0;
    // Call it once, before the carrier is used. UCX trusts the address. Errors: unavailable,
    // no_resource.
    virtual Result<void> connect(const std::string& address) = 0;
    // receive() fails with this message, after the bytes that have arrived.
    virtual void hang_up(const std::string& why) = 0;
};

class UcxContext {
  public:
    // `transports` is as RpcOptions::ucx_transports. Errors: invalid_argument (UCX was not built or
    // is not installed; it has none of the transports, or they do not work after a fork).
    static Result<std::shared_ptr<UcxContext>> open(const std::string& transports,
                                                    bool loopback_only);
    UcxContext() = default;
    UcxContext(const UcxContext&) = delete;
    virtual ~UcxContext() = default;

    // Shared memory works only between processes of the same scope. It is empty for other
    // transports.
    virtual std::string scope() const = 0;
    // The carrier keeps the context alive. Errors: no_resource, permission.
    virtual Result<std::shared_ptr<UcxCarrier>> make_carrier(bool peer_avoids_posix,
                                                             UcxCarrier::OnShutDown told) = 0;
};

}  // namespace cinnabar::ipc
