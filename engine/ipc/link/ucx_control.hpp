// The hearer of a *control connection*: the direct connection that sets up a session over UCX.
//
// The side that opens sends an empty offer. The other side answers with its UCX address, and gets
// the opener's in return, so no memory is set up for a node that is down. Both then attach the UCX
// stream to a second Connection, which is the session. With certificates each of the two has its
// own TLS. The control connection stays open, and the end of either ends the other, so the death of
// a process is noticed at once.
//
// An accepted connection that begins without an offer is an ordinary direct session.
#pragma once

#include <functional>
#include <memory>

#include "ipc/link/connection.hpp"
#include "ipc/link/ucx_context.hpp"
#include "ipc/peer.pb.h"

namespace cinnabar::ipc {

// It owns itself until its connection has ended.
// NOLINTNEXTLINE(cppcoreguidelines-virtual-class-destructor): the class is final.
class UcxControl final : public Session::Hearer {
  public:
    using MakeSession = std::function<std::shared_ptr<Connection>()>;

    static UcxControl& for_opening(std::shared_ptr<UcxContext> context,
                                   std::shared_ptr<Connection> session);
    // `ordinary` gets the connection if no offer comes.
    static UcxControl& for_accepting(std::shared_ptr<UcxContext> context, MakeSession make_session,
                                     Session::Hearer& ordinary);

    void hear_begin(const std::shared_ptr<Session>& control) override;
    Heard hear(const std::shared_ptr<Session>& control, Packets packets) override;
    void hear_end(const std::shared_ptr<Session>& control, const std::string& why) override;

  private:
    enum class State : uint8_t { awaits_offer, connected, ordinary };

    explicit UcxControl(std::shared_ptr<UcxContext> context) : context_(std::move(context)) {}
    Result<void> offer(const std::shared_ptr<Session>& control, const v1::UcxOffer& other);
    Result<void> connect(const Connection& control, const v1::UcxOffer& other);

    const std::shared_ptr<UcxContext> context_;
    MakeSession make_session_;
    Session::Hearer* ordinary_ = nullptr;  // It is null on the side that opens.
    std::shared_ptr<Session> control_;     // Nothing else keeps it while it connects.
    State state_ = State::awaits_offer;
    std::shared_ptr<UcxCarrier> carrier_;
    std::shared_ptr<Connection> session_;
};

}  // namespace cinnabar::ipc
