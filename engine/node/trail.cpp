#include "node/breadcrumbs.hpp"

#include <exception>
#include <ranges>
#include <stdexcept>
#include <utility>

namespace cinnabar::node {

Result<void> Breadcrumbs::leave(const Tid& tid, std::string what,
                                std::function<void(Ending)> handler) {
    const auto work = enter(tid);  // until then nobody tells of the end
    if (!work) return fail(work.error());
    std::lock_guard lock(mutex_);
    left_[tid].push_back({std::move(what), std::move(handler)});
    return {};
}

void Breadcrumbs::end(const Tid& tid, Ending how) {
    std::vector<Breadcrumb> mine;
    {
        std::lock_guard lock(mutex_);
        if (auto found = left_.extract(tid)) mine = std::move(found.mapped());
    }
    std::string thrown;
    for (const Breadcrumb& one : mine | std::views::reverse) {
        try {
            one.handler(how);
        } catch (const std::exception& error) {
            thrown += (thrown.empty() ? "" : "; ") + one.what + ": " + error.what();
        } catch (...) {
            thrown += (thrown.empty() ? "" : "; ") + one.what;
        }
    }
    if (!thrown.empty()) throw std::runtime_error(thrown);
}

}  // namespace cinnabar::node
