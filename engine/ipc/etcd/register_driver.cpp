#include "ipc/etcd/register_driver.hpp"

#include <algorithm>

#include "base/crash_place.hpp"
#include "base/memory_shortage.hpp"
#include "ipc/etcd/registration.hpp"
#include "ipc/tls/trust.hpp"
#include "os/thread.hpp"

namespace cinnabar::ipc {

namespace {

constexpr std::chrono::seconds kUpkeepInterval{1};
constexpr std::chrono::seconds kRegisterCloseTime{1};
// After all endpoints have failed, the pause grows by the first value up to the second.
constexpr std::chrono::milliseconds kRetryStep{20}, kRetryPauseMax{250};
constexpr size_t kPrefixBytesMax = 256;

}  // namespace

// --- Start and shutdown -------------------------------------------------------------------------

Result<std::unique_ptr<RegisterDriver>> RegisterDriver::make(const EtcdOptions& options) {
    if (options.prefix.empty() || options.prefix.size() > kPrefixBytesMax)
        return fail(Errc::invalid_argument, "the etcd key prefix must have 1 to 256 bytes");
    auto client = EtcdClient::make(options);
    if (!client) return fail(std::move(client.error()));
    return std::make_unique<RegisterDriver>(options, std::move(*client));
}

RegisterDriver::RegisterDriver(const EtcdOptions& options, std::unique_ptr<EtcdClient> client)
    : prefix_(options.prefix), timeout_(options.timeout), client_(std::move(client)) {}

Result<void> RegisterDriver::open(node::Manager& manager, bool is_restored, Forward forward) {
    const os::NoSignals inherited_by_all_threads;
    manager_ = &manager;
    forward_ = std::move(forward);
    replaces_pool_ = is_restored;
    register_.emplace(*client_, prefix_, manager.life());
    const auto stored = read_registration(manager.node_log());
    if (!stored) return fail(stored.error());
    registration_ = *stored;
    // The token is durable before etcd has it. Otherwise a crash would lock this pool out.
    if (registration_.pool_token == 0)
        if (auto saved = save({.pool_token = draw_secret()}); !saved) return saved;

    const bool is_first = registration_.register_id == 0 || is_restored;
    if (is_first) registration_.since = manager.life().incarnation;
    if (auto met = register_at_open(); !met) {
        const Errc code = met.error().code;
        if (is_first || (code != Errc::unavailable && code != Errc::full)) return met;
        on_failure(met.error(), true);
    } else if (is_first) {
        if (auto saved = save(current_registration()); !saved) return saved;
    }
    replaces_pool_ = false;
    register_id_ = registration_.register_id;
    thread_ = os::new_thread([this] { run(); });
    return {};
}

// Tries every endpoint, and goes on until the timeout while etcd may only be electing a leader. A
// refusal is reported in preference to a later endpoint that is down.
Result<void> RegisterDriver::register_at_open() {
    const Clock::time_point until = Clock::now() + timeout_;
    std::optional<Error> failure;
    for (;;) {
        for (size_t attempt = 0; attempt < client_->endpoint_count(); ++attempt) {
            auto met = ensure_met({});
            if (met) return met.map([this] { on_success(); });
            if (!failure || failure->code == Errc::unavailable) failure = std::move(met.error());
        }
        if (failure->code != Errc::unavailable || Clock::now() >= until) return fail(*failure);
        std::this_thread::sleep_for(5 * kRetryStep);
    }
}

void RegisterDriver::close() {
    if (!thread_.joinable()) return;
    std::unique_lock lock(mutex_);
    is_closing_ = true;
    changed_.notify_all();
    changed_.wait_for(lock, kRegisterCloseTime, [this] { return has_stopped_; });
    lock.unlock();
    client_->cancel();
    thread_.join();
}

// --- Requests -----------------------------------------------------------------------------------

void RegisterDriver::send(const commit::Message& message) {
    if (const auto* inquiry = std::get_if<commit::Inquiry>(&message))
        return inquire_for({}, *inquiry);
    std::unique_lock lock(mutex_);
    if (const auto* ack = std::get_if<commit::Acknowledged>(&message)) {
        queued_.acknowledged.insert(ack->tid);
    } else if (const auto* decision = std::get_if<commit::Decide>(&message)) {
        queued_.decisions.insert_or_assign(decision->tid, *decision);
        lock.unlock();
        changed_.notify_all();
    }
}

void RegisterDriver::inquire_for(NodeId asker, const commit::Inquiry& inquiry) {
    const std::lock_guard lock(mutex_);
    queued_.inquiries.insert_or_assign({inquiry.tid, asker}, inquiry);
    changed_.notify_all();
}

void RegisterDriver::run() {
    const OnMemoryShortage waits(OnMemoryShortage::wait);
    Clock::time_point upkeep = Clock::now();
    std::unique_lock lock(mutex_);
    for (bool is_last = false; !is_last;) {
        changed_.wait_until(lock, upkeep, [this] {
            return is_closing_ || !queued_.decisions.empty() || !queued_.inquiries.empty();
        });
        is_last = is_closing_;
        Requests requests = std::exchange(queued_, {});
        lock.unlock();
        const bool is_due = is_last || Clock::now() >= upkeep;
        const auto served = serve(requests, is_due);
        if (served) {
            on_success();
            if (is_due && !is_last) watch_cluster();
            if (is_due) upkeep = Clock::now() + kUpkeepInterval;
        } else if (!is_last) {
            on_failure(served.error(), served.error().code != Errc::unavailable);
            upkeep = Clock::now();
        }
        if (is_due) save_progress();

        lock.lock();
        // Of two requests for one transaction, merge() keeps the later one.
        queued_.decisions.merge(requests.decisions);
        queued_.inquiries.merge(requests.inquiries);
        queued_.acknowledged.merge(requests.acknowledged);
        const auto passes = static_cast<int64_t>(failures_ / client_->endpoint_count());
        if (passes > 0)
            changed_.wait_for(lock, std::min(passes * kRetryStep, kRetryPauseMax),
                              [this] { return is_closing_; });
    }
    has_stopped_ = true;
    changed_.notify_all();
}

// A node that may not write, because etcd is over its quota or has another process under its id,
// can still learn outcomes.
Result<void> RegisterDriver::serve(Requests& requests, bool is_due) {
    auto met = ensure_met(requests.acknowledged);
    if (!met && met.error().code != Errc::full && met.error().code != Errc::already_exists)
        return met;
    if (register_->is_attached())
        if (auto answered = serve_inquiries(requests); !answered) return answered;
    if (!met) return met;
    if (!requests.decisions.empty())
        if (auto decided = serve_decisions(requests); !decided) return decided;
    if (!is_due) return {};
    // The deletions that found no room beside the decisions wait no longer.
    if (auto deleted = serve_decisions(requests); !deleted) return deleted;
    return register_->collect_aborts([this](const Tid& tid) {
        return manager_->outcome(tid).value_or(Outcome::aborted) != Outcome::undecided;
    });
}

Result<void> RegisterDriver::ensure_met(const std::set<Tid>& acknowledged) {
    if (is_met_) return {};
    if (!register_->is_attached()) {
        const EtcdRegister::Known expected{registration_.register_id, registration_.writes,
                                           registration_.own_writes};
        if (auto attached = register_->attach(expected, replaces_pool_); !attached) return attached;
    }
    EtcdRegister::Claim claim{registration_.pool_token, registration_.since, replaces_pool_};
    if (node::NodeLog& log = manager_->node_log(); log.has_pool()) {
        claim.copied_after = log.pool().copied_after();
        claim.skipped_to = log.pool().restored();
    }
    const auto reminders = register_->meet(claim);
    if (!reminders) return fail(reminders.error());
    is_met_ = true;
    for (const commit::Decide& reminder : *reminders)
        if (!acknowledged.contains(reminder.tid)) deliver({}, reminder);
    return {};
}

Result<void> RegisterDriver::serve_inquiries(Requests& requests) {
    std::vector<EtcdRegister::Question> questions;
    for (const auto& [key, inquiry] : std::exchange(requests.inquiries, {}))
        questions.push_back({inquiry, key.second});
    auto done = register_->inquire(
        questions, [this](NodeId asker, const commit::Message& answer) { deliver(asker, answer); });
    for (const auto& [inquiry, asker] : questions)
        requests.inquiries[{inquiry.tid, asker}] = inquiry;
    return done;
}

// A repeated request may arrive after its transaction has aborted and the abort key was deleted, or
// after an operator has aborted it. It must not commit then.
Result<void> RegisterDriver::serve_decisions(Requests& requests) {
    std::vector<commit::Decide> decisions;
    for (auto& [tid, decision] : std::exchange(requests.decisions, {}))
        if (manager_->outcome(tid).value_or(Outcome::aborted) != Outcome::aborted)
            decisions.push_back(std::move(decision));
    std::vector<Tid> acknowledged(requests.acknowledged.begin(), requests.acknowledged.end());
    if (!decisions.empty()) crash_place("send", "decide");
    auto done = register_->decide(decisions, acknowledged, [this](NodeId, const auto& answer) {
        crash_place("sent", "decide");
        has_decided_since_save_ = true;
        deliver({}, answer);
    });
    for (commit::Decide& decision : decisions) requests.decisions[decision.tid] = decision;
    requests.acknowledged = {acknowledged.begin(), acknowledged.end()};
    return done;
}

void RegisterDriver::deliver(NodeId asker, const commit::Message& message) {
    if (asker.value == 0)
        manager_->remote().receive({kEtcdNode, 1}, message, node::Services::elsewhere);
    else if (std::holds_alternative<commit::Ended>(message))
        forward_(asker, message);
    else
        forward_(asker, commit::Unanswered{subject_of(message), commit::Answer::ask_operator});
}

// --- Failures -----------------------------------------------------------------------------------

void RegisterDriver::watch_cluster() {
    client_->learn_members();
    const std::string& endpoint = client_->endpoint();
    if (std::exchange(last_endpoint_, endpoint) != endpoint && !client_->is_endpoint_configured())
        manager_->reporter().notice("using the etcd member at " + endpoint +
                                    ", which is not configured: add it to the endpoints before "
                                    "the next start");
    watch_space();
}

// etcd stops when its file reaches the quota, and free pages can be more than a third of the file.
// So there is an alarm for the bytes in use, and one for the file. Each comes again only after a
// fall by a tenth of the quota.
void RegisterDriver::watch_space() {
    constexpr int kUsedPercent = 60, kFilePercent = 75, kFallPercent = 10;
    auto space = client_->read_space();
    if (!space) return;
    const auto is_due = [&](int64_t bytes, int percent, bool& is_raised) {
        if (bytes <= space->quota_bytes / 100 * (percent - kFallPercent)) is_raised = false;
        return !is_raised && bytes > space->quota_bytes / 100 * percent;
    };
    const auto is_use_due = [&] { return is_due(space->used_bytes, kUsedPercent, is_use_high_); };
    const auto is_file_due = [&] {
        return is_due(space->file_bytes, kFilePercent, is_file_large_);
    };
    const bool was_use_due = is_use_due();
    if (!is_file_due() && !was_use_due) return;
    client_->recheck_quota();
    space = client_->read_space();
    if (!space) return;
    const auto raise = [&](const std::string& size, const std::string& first_remedy) {
        manager_->reporter().alarm(
            "etcd at " + client_->endpoint() + size + " of its " +
            std::to_string(space->quota_bytes) +
            " bytes, and commits will stop at that quota: run " + first_remedy +
            ", and start etcd with --auto-compaction-mode=periodic --auto-compaction-retention=1m");
    };
    if (is_use_due()) {
        is_use_high_ = true;
        raise(" uses " + std::to_string(space->used_bytes), "'etcdctl compact'");
    }
    if (is_file_due()) {
        is_file_large_ = true;
        raise(" has a file that takes " + std::to_string(space->file_bytes),
              "'etcdctl compact' and 'etcdctl defrag'");
    }
}

void RegisterDriver::on_success() {
    failures_ = 0;
    if (std::exchange(is_reachable_, true)) return;
    reported_.clear();
    manager_->remote().set_register_reachable(true);
    manager_->reporter().notice("connected to etcd at " + client_->endpoint());
}

// A change of leader or the loss of one member raises no alarm.
void RegisterDriver::on_failure(const Error& error, bool is_certain) {
    is_met_ = false;
    if (failures_++ == 0) failing_since_ = Clock::now();
    const bool has_lasted =
        failures_ > client_->endpoint_count() && Clock::now() - failing_since_ >= 2 * timeout_;
    if (!(is_certain || has_lasted) || !reported_.insert(error.code).second) return;
    is_reachable_ = false;
    manager_->remote().set_register_reachable(false);
    manager_->reporter().alarm("commits between nodes are waiting: " + error.message);
}

// --- The pool's record of the register ----------------------------------------------------------

Result<void> RegisterDriver::save(const node::Registration& registration) {
    node::NodeLog& log = manager_->node_log();
    if (auto written = write_registration(log, registration); !written) return written;
    registration_ = registration;
    log_end_at_save_ = log.appended();
    has_decided_since_save_ = false;
    return {};
}

// The counts of writes let the next incarnation recognise a restored etcd. An idle node does not
// fill its log with them. If the log is full, the earlier counts stay valid.
void RegisterDriver::save_progress() {
    const bool was_active =
        has_decided_since_save_ || manager_->node_log().appended() != log_end_at_save_;
    if (was_active && register_->known().writes > registration_.writes)
        (void)save(current_registration());
}

node::Registration RegisterDriver::current_registration() const {
    const EtcdRegister::Known& known = register_->known();
    return {known.id, known.writes, known.own_writes, registration_.pool_token,
            registration_.since};
}

}  // namespace cinnabar::ipc
