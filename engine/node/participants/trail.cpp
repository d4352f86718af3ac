#include "node/participants/trail.hpp"

#include <exception>
#include <set>
#include <stdexcept>
#include <utility>

#include "base/program_signals.hpp"
#include "node/log/records.hpp"

namespace cinnabar::node {

Result<void> Trail::on_end(const Tid& tid, ServiceClass when, std::string what, Handler handler) {
    return leave(tid, when, BreadcrumbKind::user, std::move(what), std::move(handler))
        .map([](const Breadcrumb&) {});
}

Result<Breadcrumb> Trail::leave(const Tid& tid, ServiceClass when, BreadcrumbKind kind,
                                std::string what, Handler handler) {
    if (!handler) return fail(Errc::invalid_argument, "'" + what + "' has an empty handler");
    return take(tid, {{.kind = kind, .what = std::move(what)}, when, std::move(handler)}, {});
}

Result<Breadcrumb> Trail::leave_lasting(const Tid& tid, BreadcrumbKind kind,
                                        const std::string& reclaimer, const std::string& name,
                                        const std::function<Result<void>()>& make) {
    Crumb crumb = lasting(kind, reclaimer, name);
    if (!crumb.handler)
        return fail(Errc::invalid_argument, "no reclaimer for breadcrumbs of the kind '" +
                                                reclaimer +
                                                "': add one to NodeOptions::reclaimers");
    if (reclaimer.size() + name.size() > kNameBytesMax)
        return fail(Errc::invalid_argument, "the name of a breadcrumb must be at most 1024 bytes");
    return take(tid, std::move(crumb), [&](Crumb& taken) -> Result<void> {
        if (log_.has_pool()) {
            const auto note =
                log_.add_metadata(kBreadcrumb, encode(Lasting{tid, kind, reclaimer, name}));
            if (!note) return fail(note.error());
            taken.note = *note;
        }
        return make ? make() : Result<void>{};
    });
}

Trail::Crumb Trail::lasting(BreadcrumbKind kind, const std::string& reclaimer,
                            const std::string& name) const {
    if (kind != BreadcrumbKind::user)
        return {.face = {.kind = kind, .what = name},
                .handler = [kind, name](Ending) { reclaim_by_name(kind, name); }};
    Crumb crumb{.face = {.kind = kind, .what = reclaimer + " " + name}};
    if (const auto found = options_.reclaimers.find(reclaimer); found != options_.reclaimers.end())
        crumb.handler = [found, name](Ending) { found->second(name); };
    return crumb;
}

Result<Breadcrumb> Trail::take(const Tid& tid, Crumb crumb,
                               const std::function<Result<void>(Crumb&)>& make) {
    Keeper* const keeper = std::ranges::find(keepers_, crumb.when, &Keeper::when);
    if (keeper == std::end(keepers_))
        return fail(Errc::invalid_argument,
                    "the class " + std::string(name_of(crumb.when)) +
                        " is not notified of outcomes: choose immediate, standard or delayed");
    const auto work = keeper->enter(tid);  // until then nobody tells of the end
    if (!work) return fail(work.error());
    crumb.client = client_of(tid);
    crumb.face.since = executor_.now();
    if (!charge(crumb.client))
        return admission_.refuse(Refused::limit, Errc::over_limit,
                                 "client " + text_of(crumb.client) + " has " +
                                     std::to_string(options_.limits.breadcrumbs) +
                                     " breadcrumbs here, which is the limit: reclaim some first");
    if (auto made = make ? make(crumb) : Result<void>{}; !made) {
        if (crumb.note) log_.drop_metadata(*crumb.note);
        discharge(crumb.client);
        return fail(std::move(made.error()));
    }
    return add(tid, std::move(crumb));
}

NodeId Trail::client_of(const Tid& tid) const {
    std::lock_guard lock(node_mutex_.of(tid));
    return table_.branch(tid).client;
}

bool Trail::charge(NodeId client) {
    if (client.value == 0) return true;
    std::lock_guard lock(mutex_);
    const uint64_t most = options_.limits.breadcrumbs;
    if (most != 0 && of_client_[client] >= most) return false;
    ++of_client_[client];
    return true;
}

void Trail::discharge(NodeId client) {
    std::lock_guard lock(mutex_);
    if (client.value != 0 && --of_client_.at(client) == 0) of_client_.erase(client);
}

Breadcrumb Trail::add(const Tid& tid, Crumb crumb) {
    std::call_once(first_breadcrumb_, [this] { relief_.emplace(delayed()); });
    std::lock_guard lock(mutex_);
    crumb.face.number = ++last_number_;
    ++held_[static_cast<size_t>(crumb.face.kind)];
    return crumbs_.emplace(std::pair(tid, last_number_), std::move(crumb)).first->second.face;
}

Result<std::vector<Tid>> Trail::inherit() {
    std::vector<Tid> tids;
    std::set<std::string> names;
    std::vector<Crumb> newest_first;
    const auto notes = log_.metadata(kBreadcrumb);
    for (auto note = notes.rbegin(); note != notes.rend(); ++note) {
        const auto& [lsn, bytes] = *note;
        const auto left = decode_lasting(bytes);
        if (!left) return fail(not_of_a_node(lsn, "is not a breadcrumb"));
        Crumb crumb = lasting(left->kind, left->reclaimer, left->name);
        crumb.note = lsn;
        // A full log has not taken the word that it was dropped, and the name is another's now.
        if (!names.insert(left->reclaimer + '\0' + left->name).second) {
            log_.drop_metadata(lsn);
            continue;
        }
        newest_first.push_back(std::move(crumb));
        tids.push_back(left->tid);
    }
    for (size_t i = tids.size(); i-- > 0;) add(tids[i], std::move(newest_first[i]));
    return tids;
}

// --- giving back --------------------------------------------------------------------------------

Result<void> Trail::reclaim(const Tid& tid, uint64_t number) {
    if (alive_word() != process_)
        return fail(Errc::forked, "breadcrumbs belong to the parent process");
    std::unique_lock lock(mutex_);
    const auto found = crumbs_.find({tid, number});
    // Those of other classes wait to hear how it ends.
    if (found == crumbs_.end() || !found->second.handler ||
        found->second.when != ServiceClass::delayed)
        return fail(Errc::not_found, "transaction " + text_of(tid) + " has no breadcrumb " +
                                         std::to_string(number) + " here");
    Crumb crumb = std::move(crumbs_.extract(found).mapped());
    lock.unlock();
    const std::string thrown = give_back(std::move(crumb), Ending::lost);
    if (!thrown.empty()) return fail(Errc::failed, "not reclaimed: " + thrown);
    return {};
}

// The newest first, as destructors do. Throws what the handlers threw, when all have run.
void Trail::end(const Tid& tid, ServiceClass when, Ending how) {
    std::vector<Crumb> mine;
    {
        std::lock_guard lock(mutex_);
        for (auto next = crumbs_.lower_bound({tid, 0});
             next != crumbs_.end() && next->first.first == tid;) {
            const auto one = next++;
            if (one->second.when == when && one->second.handler)
                mine.push_back(std::move(crumbs_.extract(one).mapped()));
        }
    }
    std::string all;
    for (auto one = mine.rbegin(); one != mine.rend(); ++one)
        if (const std::string thrown = give_back(std::move(*one), how); !thrown.empty())
            all += (all.empty() ? "" : "; ") + thrown;
    if (!all.empty()) throw std::runtime_error(all);
}

// Returns what was thrown. Then its note stays, and the next life tries again.
std::string Trail::give_back(Crumb crumb, Ending how) {
    std::string thrown;
    try {
        const ProgramSignals for_its_children;
        std::exchange(crumb.handler, {})(how);
    } catch (const std::exception& error) {
        thrown = crumb.face.what + ": " + error.what();
    } catch (...) {
        thrown = crumb.face.what + ": unknown exception";
    }
    if (crumb.note && thrown.empty()) log_.drop_metadata(*crumb.note);
    discharge(crumb.client);
    std::lock_guard lock(mutex_);
    --held_[static_cast<size_t>(crumb.face.kind)];
    reclaimed_[static_cast<size_t>(crumb.face.kind)] += thrown.empty();
    return thrown;
}

std::map<Tid, std::vector<Breadcrumb>> Trail::list() const {
    std::map<Tid, std::vector<Breadcrumb>> all;
    std::lock_guard lock(mutex_);
    for (const auto& [name, crumb] : crumbs_) all[name.first].push_back(crumb.face);
    return all;
}

void Trail::count(NodeCounters& counters) const {
    std::lock_guard lock(mutex_);
    for (size_t i = 0; i < kBreadcrumbKinds; ++i) {
        const std::string_view kind = name_of(static_cast<BreadcrumbKind>(i));
        counters.breadcrumbs_held.emplace(kind, held_[i]);
        counters.breadcrumbs_reclaimed.emplace(kind, reclaimed_[i]);
    }
}

}  // namespace cinnabar::node
