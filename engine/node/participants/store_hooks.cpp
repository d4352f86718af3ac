#include "node/participants/store_hooks.hpp"

#include <memory>
#include <utility>

#include "base/memory_shortage.hpp"
#include "commit/mutant.hpp"
#include "node/manager.hpp"

namespace cinnabar::node {

Result<PendingWait> force_async(const Service& service, Lsn lsn,
                                std::function<void(Result<void>)> done) {
    return force_async(Manager::behind(service), lsn, std::move(done));
}

bool defer_wait_for(const Service& service, const Tid& tid, Lsn early_commit) {
    return Manager::behind(service).defer_wait_for(tid, early_commit);
}

Result<PendingWait> force_async(Manager& manager, Lsn lsn, std::function<void(Result<void>)> done) {
    const OnMemoryShortage waits(OnMemoryShortage::wait);
    return manager.waits().enter().map([&] {
        const auto wait = std::make_shared<detail::SteppedWait>();
        manager.driver().forces().add(
            lsn, Lane::completion, [&log = manager.node_log(), lsn, wait] {
                if (commit::mutant(commit::Mutant::store_read_ignores_failure)) wait->end({});
                wait->end(log.force(lsn));
            });
        return wait->subscribe(manager.waits(), std::move(done));
    });
}

void vote_when_durable(const Service& service, const Question& question, Lsn lsn) {
    const OnMemoryShortage waits(OnMemoryShortage::wait);
    Manager& manager = Manager::behind(service);
    manager.driver().forces().add(lsn, Lane::resumed, [&manager, question, lsn] {
        Result<void> forced = manager.node_log().force(lsn);
        if (commit::mutant(commit::Mutant::store_vote_ignores_failure)) forced = {};
        if (!forced) manager.explain_abort(question.tid(), forced.error());
        manager.answer(Manager::vote_on(question, forced ? Vote::only_locks : Vote::abort),
                       Services::without_waiting);
    });
}

}  // namespace cinnabar::node
