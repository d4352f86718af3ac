// A service whose answers are callbacks, and the node that holds it.
#pragma once

#include <atomic>
#include <functional>
#include <memory>
#include <vector>

#include "cinnabar/node.hpp"
#include "handles.hpp"
#include "node_waits.hpp"

namespace cinnabar {
class RpcNode;
}

namespace cinnabar::c {

Tid tid_from(const cnb_tid& tid);
cnb_tid tid_for_c(const Tid& tid);
ServiceClass role_from(uint32_t role);

// What a cnb_participant handle refers to.
class Member {
  public:
    virtual ~Member() = default;
    virtual std::string member_name() = 0;
    virtual void add_to(NodeOptions& options) = 0;
    // The first may throw. The second is called before the node closes, also without the first.
    virtual void on_node_open(Node& /*opened*/) {}
    virtual void on_node_close() {}

    std::atomic<bool> is_taken = false;     // by a node, or by one that is being opened
    std::atomic<cnb_node*> node = nullptr;  // pinned by calls that need it
};

class ServiceMember : public Member {
  public:
    virtual Service& service() = 0;
    std::string member_name() final { return service().name(); }
    void add_to(NodeOptions& options) final { options.services.push_back(&service()); }
};

class Participant final : public Service, public ServiceMember {
  public:
    explicit Participant(const cnb_participant_options& options);
    using Service::begin_checkpoint;
    using Service::checkpoint;
    using Service::enter;
    using Service::read_back;

    Service& service() override { return *this; }

  private:
    Result<void> recover(Replay& replay) override;
    std::optional<Vote> vote(const Question& question) override;
    void end(const Tid& tid, Ending how) override;
    bool has_lock_free_readers() const noexcept override {
        return callbacks_.has_lock_free_readers != 0;
    }

    const cnb_participant_options callbacks_;
};

// These two kinds are not inline, because the Python module and its plug-in compare their
// addresses.
extern const Kind kParticipant;
using HeldParticipant = Held<std::shared_ptr<Member>, kParticipant>;

struct HeldNode final : Object {
    static const Kind kKind;
    ~HeldNode() override {
        waits.on_node_close();
        for (const auto& one : participants) one->on_node_close();
    }
    std::vector<std::shared_ptr<Member>> participants;  // outlive it
    NodeWaits waits;
    std::shared_ptr<Node> value;
    RpcNode* rpc = nullptr;  // If it is set, `value` owns it.
};

// Completes the options from `stated`, and has `open` set the value of a new handle.
void open_node(const cnb_node_options* given, NodeOptions options, cnb_node*& place,
               const std::function<void(const NodeOptions&, HeldNode&)>& open);

cnb_node* node_of(Member& member);

template <class Type>
Type& member_as(Member& member) {
    if (auto* const typed = dynamic_cast<Type*>(&member)) return *typed;
    refuse(CNB_E_INVALID_ARGUMENT,
           "participant '" + member.member_name() + "' is of another kind than this call takes");
}

// Pins a participant and its node for a call.
template <class Type>
class InNode {
  public:
    explicit InNode(cnb_participant* handle)
        : held_(handle), member_(member_as<Type>(*held_->value)), node_(node_of(member_)) {}
    Node& node() const { return *node_->value; }
    NodeWaits& waits() const { return node_->waits; }
    Type* operator->() const { return &member_; }

  private:
    const Pin<HeldParticipant> held_;
    Type& member_;
    const Pin<HeldNode> node_;
};

}  // namespace cinnabar::c
