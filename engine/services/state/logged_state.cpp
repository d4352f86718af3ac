#include "cinnabar/logged_state.hpp"

#include <exception>
#include <utility>

#include "services/log_space.hpp"
#include "services/state/state_format.hpp"

namespace cinnabar {

namespace {

// Marks a thread that runs the subclass's code, and so holds a participant's mutex.
class InSubclass {
  public:
    InSubclass() = default;
    InSubclass(const InSubclass&) = delete;
    ~InSubclass() { is_active = outer_; }

    static Result<void> refuse() {
        if (!is_active) return {};
        return fail(Errc::invalid_argument,
                    "a participant cannot be called from apply, save, load or the function passed "
                    "to read: make the call after that function has returned");
    }

  private:
    static inline thread_local bool is_active = false;
    const bool outer_ = std::exchange(is_active, true);
};

Error foreign_format(const std::string& name, std::optional<Lsn> lsn) {
    return {Errc::unsupported_version,
            "participant '" + name + "' has " + (lsn ? "a record" : "a checkpoint") +
                " that this LoggedState cannot read: open the pool with the program that wrote it, "
                "or choose another name",
            lsn, std::nullopt};
}

}  // namespace

LoggedState::LoggedState(std::string name)
    : Service(std::move(name), ServiceClass::two_phase, Keeps::records),
      locks_([this](const Tid& tid) { return enter(tid); }) {}

// --- Calls of transactions ----------------------------------------------------------------------

Result<Work> LoggedState::acquire(const Tid& tid, const Lock& lock) {
    return InSubclass::refuse().and_then([&] { return locks_.acquire(tid, lock); });
}

Result<void> LoggedState::check_state() const {
    if (!has_missed_a_commit_) return {};
    return fail(Errc::failed, "apply() of participant '" + name() +
                                  "' failed, so its state lacks a commit: open the node again");
}

Result<void> LoggedState::lock(const Tid& tid, const KeyRange& keys, LockMode mode) {
    return acquire(tid, {keys, mode}).and_then([this](const Work&) {
        std::lock_guard guard(mutex_);
        return check_state();
    });
}

Result<void> LoggedState::read(const Tid& tid, const KeyRange& keys, const Look& look) {
    const Result<Work> work = acquire(tid, {keys, LockMode::shared});
    if (!work) return fail(work.error());
    std::lock_guard guard(mutex_);
    if (auto intact = check_state(); !intact) return intact;
    const auto own = pending_.find(tid);
    const InSubclass inside;
    look(own == pending_.end() ? std::span<const Fields>() : own->second.records);
    return {};
}

Result<void> LoggedState::write(const Tid& tid, const KeyRange& keys, Fields record) {
    if (auto allowed = InSubclass::refuse(); !allowed) return allowed;
    Result<void> done = services::append_with_space([this] { return await_space(); },
                                                    [&] { return try_write(tid, keys, record); });
    if (!done)
        if (auto work = enter(tid)) work->doom();
    return done;
}

// The append is made under the mutex, so that the log and `records` have the same order.
Result<void> LoggedState::try_write(const Tid& tid, const KeyRange& keys, Fields& record) {
    Result<Work> work = locks_.acquire(tid, {keys, LockMode::exclusive});
    if (!work) return fail(work.error());
    std::lock_guard guard(mutex_);
    if (auto intact = check_state(); !intact) return intact;
    Pending& pending = pending_[tid];
    const std::vector<Lock> locks = locks_.held(tid, pending.logged_locks);
    const auto lsn = work->append(services::as_bytes(services::encode_record(locks, record)),
                                  services::kStateRecord);
    if (!lsn) return fail(lsn.error());
    pending.logged_locks += locks.size();
    pending.records.push_back(std::move(record));
    return {};
}

// --- The commit ---------------------------------------------------------------------------------

// After an early vote the transaction may take locks elsewhere. If a restart had dropped a lock
// here by then, it would not be serialisable.
std::optional<Vote> LoggedState::vote(const Question& question) {
    std::lock_guard guard(mutex_);
    if (has_missed_a_commit_) return Vote::abort;
    const auto own = pending_.find(question.tid());
    const bool has_records = own != pending_.end() && !own->second.records.empty();
    if (question.is_early() &&
        !locks_.held(question.tid(), has_records ? own->second.logged_locks : 0).empty())
        return Vote::none;
    return has_records ? Vote::recoverable : Vote::volatile_state;
}

void LoggedState::end(const Tid& tid, Ending how) {
    std::exception_ptr thrown;
    {
        std::lock_guard guard(mutex_);
        const auto own = pending_.extract(tid);
        try {
            const InSubclass inside;
            if (own && how == Ending::committed && !has_missed_a_commit_)
                for (const Fields& record : own.mapped().records) apply(record);
        } catch (...) {
            has_missed_a_commit_ = true;
            thrown = std::current_exception();
        }
    }
    locks_.release(tid);
    if (thrown) std::rethrow_exception(thrown);  // The node raises an alarm.
}

// --- Checkpoints and recovery -------------------------------------------------------------------

Result<void> LoggedState::write_checkpoint() {
    if (auto allowed = InSubclass::refuse(); !allowed) return allowed;
    std::lock_guard guard(mutex_);
    if (auto intact = check_state(); !intact) return intact;
    std::vector<Tid> open;
    open.reserve(pending_.size());
    for (const auto& [tid, pending] : pending_) open.push_back(tid);
    auto writer = begin_checkpoint(open);
    if (!writer) return fail(writer.error());

    Result<void> done;
    std::string entry, fields;
    const auto put = [&](std::string_view text) {
        entry.clear();
        services::put_string(entry, text);
        done = writer->write(services::as_bytes(entry));
    };
    put(services::kStateMagic);
    try {
        const InSubclass inside;
        save([&](const Fields& record) {
            if (!done) return;
            fields.clear();
            services::put_fields(fields, record);
            put(fields);
        });
    } catch (const std::exception& thrown) {
        return fail(Errc::failed,
                    "save() of participant '" + name() + "' failed (" + thrown.what() + ")");
    } catch (...) {
        return fail(Errc::failed, "save() of participant '" + name() + "' failed");
    }
    return done.and_then([&] { return writer->finish(); });
}

Result<void> LoggedState::recover(Replay& replay) {
    std::lock_guard guard(mutex_);
    const InSubclass inside;
    Result<void> done = services::read_checkpoint(
        replay, [this](const Fields& record) { load(record); }, foreign_format(name(), {}));
    while (done) {
        const auto written = replay.next();
        if (!written) return fail(written.error());
        if (!*written) break;
        done = replay_record(**written);
    }
    return done;
}

Result<void> LoggedState::replay_record(const Written& written) {
    if (written.outcome == Outcome::aborted) return {};
    auto record = services::parse_record(services::as_text(written.payload));
    if (written.kind != services::kStateRecord || !record)
        return fail(foreign_format(name(), written.lsn));
    if (written.outcome == Outcome::committed) {
        apply(record->fields);
        return {};
    }
    for (const Lock& lock : record->locks) locks_.restore(written.tid, lock);
    Pending& pending = pending_[written.tid];
    pending.logged_locks += record->locks.size();
    pending.records.push_back(std::move(record->fields));
    return {};
}

}  // namespace cinnabar
