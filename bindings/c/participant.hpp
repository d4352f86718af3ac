// A service whose answers are callbacks, and the node that holds it.
#pragma once

#include <atomic>
#include <memory>
#include <vector>

#include "cinnabar/node.hpp"
#include "handles.hpp"

namespace cinnabar::c {

Tid tid_from(const cnb_tid& tid);
cnb_tid tid_for_c(const Tid& tid);
ServiceClass role_from(uint32_t role);

// What a cnb_participant handle refers to.
class Member {
  public:
    virtual ~Member() = default;
    virtual Service& service() = 0;

    std::atomic<bool> is_taken = false;     // by a node, or by one that is being opened
    std::atomic<cnb_node*> node = nullptr;  // pinned by calls that need it
};

class Participant final : public Service, public Member {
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

    const cnb_participant_options callbacks_;
};

inline constexpr Kind kParticipant{"participant"};
using HeldParticipant = Held<std::shared_ptr<Member>, kParticipant>;

struct HeldNode final : Object {
    static constexpr Kind kKind{.name = "node", .has_threads = true};
    std::vector<std::shared_ptr<Member>> participants;  // outlive it
    std::unique_ptr<Node> value;
};

cnb_node* node_of(Member& member);

template <class Type>
Type& member_as(Member& member) {
    if (auto* const typed = dynamic_cast<Type*>(&member)) return *typed;
    refuse(CNB_E_INVALID_ARGUMENT,
           "participant '" + member.service().name() + "' is of another kind than this call takes");
}

// Pins a participant and its node for a call.
template <class Type>
class InNode {
  public:
    explicit InNode(cnb_participant* handle)
        : held_(handle), member_(member_as<Type>(*held_->value)), node_(node_of(member_)) {}
    Node& node() const { return *node_->value; }
    Type* operator->() const { return &member_; }

  private:
    const Pin<HeldParticipant> held_;
    Type& member_;
    const Pin<HeldNode> node_;
};

}  // namespace cinnabar::c
