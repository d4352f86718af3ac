#include "node/participants/loop_relief.hpp"

#include "node/manager.hpp"
#include "wait/rounds.hpp"

namespace cinnabar::node {

LoopRelief::LoopRelief(const Service& service) : rounds_(Manager::rounds_of(service)) {
    if (rounds_) rounds_->relieve_loop();
}

LoopRelief::~LoopRelief() {
    if (rounds_) rounds_->end_relief();
}

}  // namespace cinnabar::node
