#include "cinnabar/files.hpp"

#include <fcntl.h>
#include <sys/random.h>

#include <algorithm>
#include <atomic>
#include <cerrno>
#include <map>
#include <mutex>
#include <set>
#include <stdexcept>

#include "base/check.hpp"
#include "locks/handler_turns.hpp"
#include "os/file_lock.hpp"
#include "services/files/file_view.hpp"
#include "services/locks/lock_manager.hpp"
#include "services/log_space.hpp"
#include "services/state/state_format.hpp"

namespace cinnabar {

namespace {

using os::OpenFile;
using services::FileView;

// The plan is in the staging directory, so the record only ties the outcome to the transaction.
constexpr uint16_t kFilesRecord = 0x4601;

bool leaves_transaction_usable(Errc code) {
    return code == Errc::invalid_argument || code == Errc::not_found ||
           code == Errc::already_exists || code == Errc::permission;
}

os::OpenFile open_source(const std::filesystem::path& source) {
    return os::OpenFile::at_path(source, O_RDONLY | O_NONBLOCK);
}

}  // namespace

// The transactions that have used the participant, from their first call until their changes are
// in the folder or discarded.
class TransactionalFiles::Transactions {
  public:
    Transactions(TransactionalFiles& owner, std::filesystem::path path)
        : owner_(owner),
          path_(std::move(path)),
          locks_([this](const Tid& tid) { return owner_.enter(tid); }) {}

    // Calls `use` with the transaction's state.
    template <class Use>
    auto call(const Tid& tid, const Use& use) {
        auto result = caught([&] {
            value_of(finish_commits());
            const std::shared_ptr<State> state = enlist(tid);
            for (;;) {
                try {
                    std::lock_guard guard(state->mutex);
                    if (state->is_closed)
                        throw_error(Errc::ended, "transaction " + text_of(tid) +
                                                     " has begun to commit, or has aborted");
                    return use(*state);
                } catch (const NeedsTurn& needs) {
                    value_of(needs.handler->take_turn(
                        &locks_, LockView::of(needs.lock.keys, needs.lock.mode)));
                }
            }
        });
        if (!result && !leaves_transaction_usable(result.error().code))
            if (auto work = owner_.enter(tid)) work->doom();
        return result;
    }

    // The same for a call that changes the state.
    template <class Use>
    Result<void> change(const Tid& tid, const Use& use) {
        if (auto changed = call(tid, use); !changed) return changed;
        return owner_.enter(tid).map([](Work work) { work.note_write(); });
    }

    void recover(Replay& replay);
    Vote vote(const Question& question);
    void end(const Tid& tid, Ending how);
    Result<void> finish_commits();
    Result<void> checkpoint();

    struct State {
        State(Transactions& all, const Tid& tid)
            : staging(*all.folder_, *all.area_, all.staging_name(tid)),
              view(*all.folder_, staging, [&all, tid](const Lock& lock) { all.lock(tid, lock); }) {}

        std::mutex
            mutex;  // It guards the members below, and is held while a call waits for a lock.
        services::Staging staging;
        FileView view;
        std::vector<std::function<void()>> actions;
        bool is_closed = false;  // It takes no more calls.
        std::atomic<Vote> vote = Vote::none;
    };

  private:
    // A handler must not wait for its turn with the state's mutex, which the other handler needs.
    // The view takes all of a call's locks before it changes anything, so the call begins again.
    struct NeedsTurn {
        HandlerTurns::Handler* handler;
        Lock lock;
    };

    void lock(const Tid& tid, const Lock& lock);
    std::string staging_name(const Tid& tid) const { return id_ + '-' + text_of(tid); }
    void open_folder();
    void recover_id(Replay& replay);
    void require_own_format(bool is_own) const;
    std::shared_ptr<State> enlist(const Tid& tid);
    std::shared_ptr<State> find(const Tid& tid);
    Vote prepare(const Question& question, State& state);

    TransactionalFiles& owner_;
    const std::filesystem::path path_;
    std::optional<os::OpenFile> folder_, area_;
    std::unique_ptr<os::FileLock> lock_;
    // It tells this participant's staging directories from those of another pool. It is stored in
    // the checkpoint, before the first plan is written.
    std::string id_;
    std::atomic<bool> is_id_logged_ = false;
    services::LockManager locks_;
    std::mutex mutex_;  // It guards the two maps.
    std::map<Tid, std::shared_ptr<State>> open_;
    std::map<Tid, std::shared_ptr<State>> unfinished_;  // They have committed.
};

void TransactionalFiles::Transactions::lock(const Tid& tid, const Lock& lock) {
    const LockView view = LockView::of(lock.keys, lock.mode);
    auto* const handler = HandlerTurns::Handler::current(tid);
    if (handler != nullptr && !handler->try_take_turn(&locks_, view))
        throw NeedsTurn{handler, lock};
    (void)value_of(locks_.acquire(tid, view));
}

auto TransactionalFiles::Transactions::enlist(const Tid& tid) -> std::shared_ptr<State> {
    const Work work = value_of(owner_.enter(tid));
    std::lock_guard guard(mutex_);
    auto known = open_.find(tid);
    if (known == open_.end()) known = open_.emplace(tid, std::make_shared<State>(*this, tid)).first;
    return known->second;
}

auto TransactionalFiles::Transactions::find(const Tid& tid) -> std::shared_ptr<State> {
    std::lock_guard guard(mutex_);
    const auto known = open_.find(tid);
    return known == open_.end() ? nullptr : known->second;
}

// --- The commit ---------------------------------------------------------------------------------

// There is no early vote, because the originals are checked and the plan is written only once.
Vote TransactionalFiles::Transactions::vote(const Question& question) {
    if (question.is_early()) return Vote::none;
    const std::shared_ptr<State> state = find(question.tid());
    if (!state) return Vote::abort;
    if (state->vote != Vote::none) return state->vote;
    const std::unique_lock guard(state->mutex, std::try_to_lock);
    if (!guard) return Vote::abort;
    state->is_closed = true;
    const Result<Vote> vote = caught([&] { return prepare(question, *state); });
    state->vote = vote.value_or(Vote::abort);
    if (!vote) question.explain_abort(vote.error());
    // An exception raises an alarm, since the owner may be at another node. A conflict needs none.
    if (!vote && vote.error().code != Errc::aborted) throw std::runtime_error(vote.error().message);
    return state->vote;
}

Vote TransactionalFiles::Transactions::prepare(const Question& question, State& state) {
    const std::vector<services::Step> steps = state.view.prepare();
    if (steps.empty()) return Vote::volatile_state;
    (void)owner_.await_space();
    if (!is_id_logged_) value_of(checkpoint());
    state.staging.prepare(steps, locks_.held(question.tid()));
    const Bytes record = services::as_bytes(services::kPlanMagic);
    value_of(services::retry_while_full(
        [this] { return owner_.await_space(); },
        [&] { return question.append(record, kFilesRecord).map([](Lsn) {}); }));
    return Vote::recoverable;
}

void TransactionalFiles::Transactions::end(const Tid& tid, Ending how) {
    const bool has_committed = how == Ending::committed;
    if (!has_committed) locks_.release(tid);  // This ends a call that waits with the mutex.
    const std::shared_ptr<State> state = find(tid);
    if (!state) return;
    std::unique_lock guard(state->mutex);
    const Vote vote = state->vote;
    CNB_CHECK(!has_committed || vote == Vote::recoverable || vote == Vote::volatile_state,
              {"transaction", tid.sequence});
    state->is_closed = true;
    state->view.close_staged_files();
    const Result<void> done =
        caught([&] { has_committed ? state->staging.commit() : state->staging.discard(); });
    guard.unlock();
    {
        std::lock_guard maps(mutex_);
        open_.erase(tid);
        if (has_committed && !done) unfinished_.emplace(tid, state);
    }
    if (!done) throw std::runtime_error(done.error().message);
    if (!has_committed) return;
    locks_.release(tid);
    for (const auto& action : state->actions) action();
}

Result<void> TransactionalFiles::Transactions::finish_commits() {
    for (;;) {
        std::unique_lock guard(mutex_);
        if (unfinished_.empty()) return {};
        const Tid tid = unfinished_.begin()->first;
        const std::shared_ptr<State> state = unfinished_.begin()->second;
        if (Result<void> done = caught([&] { state->staging.commit(); }); !done)
            return fail(done.error().code, "transaction " + text_of(tid) +
                                               " has committed, but is not wholly in the folder "
                                               "yet: " +
                                               done.error().message);
        unfinished_.erase(tid);
        guard.unlock();
        locks_.release(tid);
        try {
            for (const auto& action : state->actions) action();
        } catch (...) {
            return fail(Errc::failed,
                        "a deferred action of transaction " + text_of(tid) + " threw");
        }
    }
}

// --- Checkpoints and recovery -------------------------------------------------------------------

// The folder is the state. An unfinished commit needs no record once it has its sign `begun`, but
// that sign may not be durable.
Result<void> TransactionalFiles::Transactions::checkpoint() {
    std::lock_guard guard(mutex_);
    if (!unfinished_.empty())
        return fail(Errc::failed, "a commit is not wholly in the folder: call finish_commits");
    std::vector<Tid> open;
    open.reserve(open_.size());
    for (const auto& [tid, state] : open_) open.push_back(tid);
    return owner_.checkpoint(services::as_bytes(std::string(services::kPlanMagic) + id_), open)
        .map([this] { is_id_logged_ = true; });
}

void TransactionalFiles::Transactions::open_folder() {
    const std::string name(kStagingName);
    const int descriptor =
        folder_.emplace(os::OpenFile::at_path(path_, O_RDONLY | O_DIRECTORY)).descriptor();
    if (::mkdirat(descriptor, name.c_str(), 0700) != 0 && errno != EEXIST)
        os::throw_errno("create a directory in", path_.native());
    area_ = folder_->open(name, O_RDONLY | O_DIRECTORY);
    lock_ = os::FileLock::try_take(area_->open("", O_RDONLY));
    if (!lock_)
        throw_error(Errc::locked,
                    in_quotes(path_.native()) + " is used by another participant: close that one");
    folder_->sync();
}

void TransactionalFiles::Transactions::require_own_format(bool is_own) const {
    if (!is_own)
        throw_error(Errc::unsupported_version,
                    "the log's data of participant '" + owner_.name() +
                        "' is not that of transactional files: choose another name");
}

void TransactionalFiles::Transactions::recover_id(Replay& replay) {
    is_id_logged_ = replay.checkpoint_bytes().has_value();
    if (is_id_logged_) {
        const std::string_view state = as_text(value_of(replay.next_checkpoint_piece()));
        require_own_format(state.starts_with(services::kPlanMagic));
        id_ = state.substr(services::kPlanMagic.size());
    } else {
        uint64_t random = 0;
        os::checked(::getrandom(&random, sizeof random, 0), "draw an id for", path_.native());
        id_ = std::to_string(random);
    }
}

void TransactionalFiles::Transactions::recover(Replay& replay) {
    recover_id(replay);
    open_folder();
    const std::vector<std::string> names = area_->names();
    std::set<std::string> committed;
    while (const std::optional<Written> written = value_of(replay.next())) {
        require_own_format(written->kind == kFilesRecord);
        const Tid& tid = written->tid;
        const std::string name = staging_name(tid);
        if (written->outcome == Outcome::committed && std::ranges::binary_search(names, name))
            committed.insert(name);
        if (written->outcome != Outcome::undecided) continue;
        const auto state = open_[tid] = std::make_shared<State>(*this, tid);
        state->is_closed = true;
        state->vote = Vote::recoverable;
        for (const Lock& lock : state->staging.locks())
            locks_.restore(tid, LockView::of(lock.keys, lock.mode));
    }
    for (const std::string& name : names) {
        const std::optional<Tid> tid = parse_tid(name.substr(name.find('-') + 1));
        const bool is_own = tid && name == staging_name(*tid);
        if (!tid || (is_own && open_.contains(*tid))) continue;
        services::Staging staging(*folder_, *area_, name);
        if (committed.contains(name) || staging.has_begun())
            staging.commit();
        else if (is_own || !staging.has_plan())
            staging.discard();
        else
            throw_error(
                Errc::undecided,
                in_quotes(area_->path() + '/' + name) +
                    " is a prepared transaction of another pool or participant, and may have "
                    "committed: open that one, or delete this directory to abort it");
    }
}

// --- The interface ------------------------------------------------------------------------------

TransactionalFiles::TransactionalFiles(std::string name, std::filesystem::path folder)
    : Service(std::move(name), ServiceClass::two_phase, Keeps::records),
      transactions_(std::make_unique<Transactions>(*this, std::move(folder))) {}
TransactionalFiles::~TransactionalFiles() = default;

Result<FileStatus> TransactionalFiles::status(const Tid& tid, std::string_view path) {
    return transactions_->call(tid, [&](auto& own) { return own.view.status(path, true); });
}
Result<FileStatus> TransactionalFiles::link_status(const Tid& tid, std::string_view path) {
    return transactions_->call(tid, [&](auto& own) { return own.view.status(path, false); });
}
Result<std::vector<std::string>> TransactionalFiles::list(const Tid& tid, std::string_view path) {
    return transactions_->call(tid, [&](auto& own) { return own.view.list(path); });
}
Result<std::string> TransactionalFiles::read(const Tid& tid, std::string_view path, uint64_t offset,
                                             uint64_t length) {
    return transactions_->call(
        tid, [&](auto& own) { return own.view.read(path, offset, length, LockMode::shared); });
}
Result<std::string> TransactionalFiles::read_for_update(const Tid& tid, std::string_view path,
                                                        uint64_t offset, uint64_t length) {
    return transactions_->call(
        tid, [&](auto& own) { return own.view.read(path, offset, length, LockMode::exclusive); });
}
Result<void> TransactionalFiles::create(const Tid& tid, std::string_view path,
                                        std::string_view content) {
    return transactions_->change(tid, [&](auto& own) { own.view.write(path, content, true); });
}
Result<void> TransactionalFiles::write(const Tid& tid, std::string_view path,
                                       std::string_view content) {
    return transactions_->change(tid, [&](auto& own) { own.view.write(path, content, false); });
}
Result<void> TransactionalFiles::write_at(const Tid& tid, std::string_view path, uint64_t offset,
                                          std::string_view bytes) {
    return transactions_->change(tid, [&](auto& own) { own.view.write_at(path, offset, bytes); });
}
Result<void> TransactionalFiles::copy_in(const Tid& tid, const std::filesystem::path& source,
                                         std::string_view path) {
    return transactions_->change(tid,
                                 [&](auto& own) { own.view.copy_in(open_source(source), path); });
}
Result<void> TransactionalFiles::move_in(const Tid& tid, const std::filesystem::path& source,
                                         std::string_view path) {
    return transactions_->change(tid, [&](auto& own) { own.view.move_in(source, path); });
}
Result<void> TransactionalFiles::copy_metadata(const Tid& tid, const std::filesystem::path& source,
                                               std::string_view path) {
    return transactions_->change(
        tid, [&](auto& own) { own.view.copy_metadata(open_source(source), path); });
}
Result<void> TransactionalFiles::make_directory(const Tid& tid, std::string_view path) {
    return transactions_->change(tid, [&](auto& own) { own.view.make_directory(path); });
}
Result<void> TransactionalFiles::make_symlink(const Tid& tid, std::string_view target,
                                              std::string_view path) {
    return transactions_->change(tid, [&](auto& own) { own.view.make_symlink(target, path); });
}
Result<void> TransactionalFiles::rename(const Tid& tid, std::string_view from,
                                        std::string_view to) {
    return transactions_->change(tid, [&](auto& own) { own.view.rename(from, to); });
}
Result<void> TransactionalFiles::remove(const Tid& tid, std::string_view path) {
    return transactions_->change(tid, [&](auto& own) { own.view.remove(path); });
}
Result<void> TransactionalFiles::chmod(const Tid& tid, std::string_view path, uint32_t mode) {
    return transactions_->change(tid, [&](auto& own) { own.view.chmod(path, mode); });
}
Result<void> TransactionalFiles::defer(const Tid& tid, std::function<void()> action) {
    if (!action) return fail(Errc::invalid_argument, "the deferred action is empty");
    return transactions_->change(tid, [&](auto& own) { own.actions.push_back(std::move(action)); });
}
Result<void> TransactionalFiles::finish_commits() {
    return transactions_->finish_commits();
}

Result<void> TransactionalFiles::recover(Replay& replay) {
    return caught([&] { transactions_->recover(replay); });
}
std::optional<Vote> TransactionalFiles::vote(const Question& question) {
    return transactions_->vote(question);
}
void TransactionalFiles::end(const Tid& tid, Ending how) {
    transactions_->end(tid, how);
}
Result<void> TransactionalFiles::checkpoint_for_space() {
    return transactions_->checkpoint();
}

}  // namespace cinnabar
