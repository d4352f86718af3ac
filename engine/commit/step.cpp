#include "commit/step.hpp"

#include "commit/mutant.hpp"

namespace cinnabar::commit {

bool Options::may_miss(const NodeLife& life) const {
    return life.node == self.node && life.incarnation <= restored &&
           !mutant(Mutant::copy_is_believed);
}

std::optional<Answer> Options::who_knows(const NodeLife& coordinator) const {
    if (has_register() && coordinator != self) return Answer::ask_register;
    if (may_miss(coordinator)) return Answer::ask_operator;
    return {};
}

}  // namespace cinnabar::commit
