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

class Participant final : public Service {
  public:
    explicit Participant(const cnb_participant_options& options);
    using Service::begin_checkpoint;
    using Service::checkpoint;
    using Service::enter;
    using Service::read_back;

    std::atomic<bool> is_taken = false;     // by a node, or by one that is being opened
    std::atomic<cnb_node*> node = nullptr;  // pinned by calls that need it

  private:
    Result<void> recover(Replay& replay) override;
    std::optional<Vote> vote(const Question& question) override;
    void end(const Tid& tid, Ending how) override;

    const cnb_participant_options callbacks_;
};

inline constexpr Kind kParticipant{"participant"};
using HeldParticipant = Held<std::shared_ptr<Participant>, kParticipant>;

struct HeldNode final : Object {
    static constexpr Kind kKind{.name = "node", .has_threads = true};
    std::vector<std::shared_ptr<Participant>> participants;  // outlive it
    std::unique_ptr<Node> value;
};

}  // namespace cinnabar::c
