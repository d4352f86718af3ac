#include "node/participants/waits_of_node.hpp"

#include "node/manager.hpp"

namespace cinnabar::node {

Result<detail::Waits*> waits_of(Node& node) {
    Manager& manager = Manager::behind(node);
    if (manager.is_forked()) return fail(Errc::forked, "the node belongs to the parent process");
    return &manager.waits();
}

}  // namespace cinnabar::node
