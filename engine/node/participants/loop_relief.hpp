// While it exists, a loop that leads the participant's node leaves commits to the node's threads. A
// participant that does not usually block has one while its end() would wait, as for a checkpoint.
#pragma once

#include <memory>

#include "cinnabar/node.hpp"

namespace cinnabar {
class Rounds;
}

namespace cinnabar::node {

class LoopRelief {
  public:
    // It does nothing if the participant is in no node of this process.
    explicit LoopRelief(const Service& service);
    LoopRelief(const LoopRelief&) = delete;
    LoopRelief& operator=(const LoopRelief&) = delete;
    ~LoopRelief();

  private:
    const std::shared_ptr<Rounds> rounds_;
};

}  // namespace cinnabar::node
