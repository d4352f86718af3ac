#include "postgres/ledger.hpp"

#include <algorithm>
#include <sstream>
#include <utility>

#include "postgres/names.hpp"

namespace cinnabar::postgres {

namespace {

constexpr int kFormat = 2;
constexpr uint16_t kBranchRecord = 1, kConfirmedRecord = 2;
constexpr uint64_t kBranchesBetweenCheckpoints = 1024;

std::string line_of(const Entry& entry) {
    return std::to_string(entry.xid) + " " + entry.server + " " + entry.gid;
}

std::string fields_of(const WalPosition& position) {
    return " " + std::to_string(position.timeline) + " " + std::to_string(position.lsn) + " " +
           std::to_string(position.server_start);
}

bool read_position(std::istream& in, WalPosition& position) {
    if (in >> position.timeline >> position.lsn && in.peek() == ' ') in >> position.server_start;
    return !in.fail();
}

bool read_line(std::istream& in, Entry& entry) {
    return static_cast<bool>(in >> entry.xid >> entry.server >> entry.gid);
}

std::istringstream stream_of(Bytes bytes) {
    std::istringstream in(std::string(reinterpret_cast<const char*>(bytes.data()), bytes.size()));
    in.imbue(std::locale::classic());
    return in;
}

tl::unexpected<Error> foreign_records() {
    return fail(Errc::unsupported_version,
                "the log has records of this name that another kind of service or a newer version "
                "wrote: choose another name, or use that version");
}

}  // namespace

Result<void> Ledger::read_checkpoint(Bytes state) {
    std::istringstream in = stream_of(state);
    int format = 0;
    if (!(in >> format >> identity_) || format < 1 || format > kFormat ||
        !history_.read(in, format))
        return foreign_records();
    if (format > 1 && !(in >> newest_.server >> newest_.xid && read_position(in, newest_.position)))
        return foreign_records();
    for (char letter = 0; in >> letter;) {
        Entry entry;
        entry.state = static_cast<Entry::State>(letter);
        if (std::string_view("capk").find(letter) == std::string_view::npos ||
            !read_line(in, entry))
            return foreign_records();
        decided_.emplace(entry.gid, entry);
    }
    return {};
}

Result<void> Ledger::recover(Replay& replay) {
    std::lock_guard lock(mutex_);
    if (const auto& state = replay.checkpoint()) {
        if (auto read = read_checkpoint(*state); !read) return read;
    } else {
        identity_ = random_identity();
        is_identity_new_ = true;
    }
    for (;;) {
        const auto next = replay.next();
        // A pool with a gap opens only as restored, and then no abort is presumed.
        if (!next && next.error().code == Errc::gap) continue;
        if (!next) return fail(next.error());
        const std::optional<Written>& record = *next;
        if (!record) return {};
        if (auto read = read_record(*record); !read) return read;
    }
}

Result<void> Ledger::read_record(const Written& record) {
    std::istringstream in = stream_of(record.payload);
    if (record.kind == kConfirmedRecord) {
        move_to_history(in.str());
        return {};
    }
    Entry entry;
    if (record.kind != kBranchRecord || !read_line(in, entry)) return foreign_records();
    read_position(in, entry.position);
    if (record.outcome == Outcome::undecided) {
        undecided_.emplace(record.tid, entry);
    } else {
        entry.state = record.outcome == Outcome::committed ? Entry::State::committed
                                                           : Entry::State::presumed_aborted;
        add_decided(std::move(entry));
    }
    return {};
}

void Ledger::start_run(uint32_t incarnation) {
    std::lock_guard lock(mutex_);
    history_.start_run(incarnation);
}

Serial Ledger::begin_branch() {
    std::lock_guard lock(mutex_);
    return history_.begin_branch();
}

bool Ledger::has_begun_in_this_run(const Serial& serial) const {
    std::lock_guard lock(mutex_);
    return history_.has_begun_in_this_run(serial);
}

void Ledger::set_reconciled() {
    std::lock_guard lock(mutex_);
    history_.set_reconciled();
}

void Ledger::end_branch(const Serial& serial, bool may_have_prepared) {
    std::lock_guard lock(mutex_);
    history_.end_branch(serial);
    if (!may_have_prepared) history_.add(serial);
}

Result<void> Ledger::add(const Question& question, Entry entry) {
    const std::string record = line_of(entry) + fields_of(entry.position) + "\n";
    std::lock_guard lock(mutex_);
    const auto lsn = question.append(std::as_bytes(std::span(record)), kBranchRecord);
    if (!lsn) return fail(lsn.error());
    entry.has_session = true;
    undecided_.emplace(question.tid(), std::move(entry));
    return {};
}

bool Ledger::is_undecided(const Tid& tid) const {
    std::lock_guard lock(mutex_);
    return undecided_.contains(tid);
}

void Ledger::decide(const Tid& tid, Entry::State state) {
    std::lock_guard lock(mutex_);
    auto found = undecided_.extract(tid);
    if (!found) return;
    found.mapped().state = state;
    add_decided(std::move(found.mapped()));
}

void Ledger::add_decided(Entry entry) {
    if (entry.state == Entry::State::committed &&
        (entry.server != newest_.server || entry.position >= newest_.position))
        newest_ = {entry.server, entry.xid, entry.position};
    std::string gid = entry.gid;
    decided_.emplace(std::move(gid), std::move(entry));
}

void Ledger::hand_over(Entry entry) {
    entry.has_session = false;
    std::lock_guard lock(mutex_);
    decided_.insert_or_assign(entry.gid, entry);
}

bool Ledger::move_to_history(const std::string& gid) {
    const auto found = decided_.extract(gid);
    if (found && found.mapped().state == Entry::State::committed)
        if (const auto serial = Names(identity_, 0).serial_of(gid)) history_.add(*serial);
    return !found.empty();
}

// With the hint, recovery need not ask a server that may have been upgraded or replaced by then.
void Ledger::forget(const std::string& gid) {
    std::lock_guard lock(mutex_);
    if (!move_to_history(gid)) return;
    hint_(std::as_bytes(std::span(gid)), kConfirmedRecord);
    ++forgotten_since_checkpoint_;
}

Ledger::Snapshot Ledger::snapshot() const {
    std::lock_guard lock(mutex_);
    Snapshot snapshot = {{}, history_};
    for (const auto& [tid, entry] : undecided_)
        if (!entry.has_session) snapshot.detached.push_back(entry);
    for (const auto& [gid, entry] : decided_)
        if (!entry.has_session) snapshot.detached.push_back(entry);
    return snapshot;
}

bool Ledger::has_branch_outside(const std::string& server) const {
    const auto is_outside = [&](const auto& pair) { return pair.second.server != server; };
    std::lock_guard lock(mutex_);
    return std::ranges::any_of(undecided_, is_outside) || std::ranges::any_of(decided_, is_outside);
}

Ledger::NewestCommit Ledger::newest_commit() const {
    std::lock_guard lock(mutex_);
    return newest_;
}

bool Ledger::drop_newest_commit(const NewestCommit& lost) {
    std::lock_guard lock(mutex_);
    if (newest_ != lost) return false;
    newest_ = {};
    return true;
}

Result<void> Ledger::checkpoint() {
    std::lock_guard lock(mutex_);
    return write_checkpoint();
}

Result<void> Ledger::checkpoint_if_due() {
    std::lock_guard lock(mutex_);
    if (forgotten_since_checkpoint_ < kBranchesBetweenCheckpoints) return {};
    return write_checkpoint();
}

Result<void> Ledger::write_checkpoint() {
    forgotten_since_checkpoint_ = 0;
    std::string state = std::to_string(kFormat) + " " + identity_ + " " + history_.text() + " " +
                        newest_.server + " " + std::to_string(newest_.xid) +
                        fields_of(newest_.position) + "\n";
    for (const auto& [gid, entry] : decided_)
        state.append({static_cast<char>(entry.state), ' '}).append(line_of(entry)).append("\n");
    std::vector<Tid> open;
    open.reserve(undecided_.size());
    for (const auto& [tid, entry] : undecided_) open.push_back(tid);
    return write_(std::as_bytes(std::span(state)), open);
}

}  // namespace cinnabar::postgres
