#include "postgres/ledger.hpp"

#include <algorithm>
#include <sstream>
#include <utility>

#include "postgres/names.hpp"

namespace cinnabar::postgres {

namespace {

constexpr int kFormat = 1;
constexpr uint16_t kBranchRecord = 1;
constexpr uint64_t kBranchesBetweenCheckpoints = 1024;

std::string line_of(const Entry& entry) {
    return std::to_string(entry.xid) + " " + entry.server + " " + entry.gid + "\n";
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
    if (!(in >> format >> identity_ >> reconciled_) || format != kFormat) return foreign_records();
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
        Entry entry;
        std::istringstream in = stream_of(record->payload);
        if (record->kind != kBranchRecord || !read_line(in, entry)) return foreign_records();
        if (record->outcome == Outcome::undecided) {
            undecided_.emplace(record->tid, entry);
            continue;
        }
        entry.state = record->outcome == Outcome::committed ? Entry::State::committed
                                                            : Entry::State::presumed_aborted;
        decided_.emplace(entry.gid, entry);
    }
}

Result<void> Ledger::add(const Question& question, Entry entry) {
    const std::string record = line_of(entry);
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
    decided_.emplace(found.mapped().gid, found.mapped());
}

void Ledger::hand_over(Entry entry) {
    entry.has_session = false;
    std::lock_guard lock(mutex_);
    decided_.insert_or_assign(entry.gid, entry);
}

void Ledger::forget(const std::string& gid) {
    std::lock_guard lock(mutex_);
    forgotten_since_checkpoint_ += decided_.erase(gid);
}

std::vector<Entry> Ledger::detached() const {
    std::vector<Entry> entries;
    std::lock_guard lock(mutex_);
    for (const auto& [tid, entry] : undecided_)
        if (!entry.has_session) entries.push_back(entry);
    for (const auto& [gid, entry] : decided_)
        if (!entry.has_session) entries.push_back(entry);
    return entries;
}

bool Ledger::has_branch_outside(const std::string& server) const {
    const auto is_outside = [&](const auto& pair) { return pair.second.server != server; };
    std::lock_guard lock(mutex_);
    return std::ranges::any_of(undecided_, is_outside) || std::ranges::any_of(decided_, is_outside);
}

uint32_t Ledger::reconciled() const {
    std::lock_guard lock(mutex_);
    return reconciled_;
}

void Ledger::set_reconciled(uint32_t incarnation) {
    std::lock_guard lock(mutex_);
    reconciled_ = incarnation;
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
    std::string state =
        std::to_string(kFormat) + " " + identity_ + " " + std::to_string(reconciled_) + "\n";
    for (const auto& [gid, entry] : decided_)
        state.append({static_cast<char>(entry.state), ' '}).append(line_of(entry));
    std::vector<Tid> open;
    open.reserve(undecided_.size());
    for (const auto& [tid, entry] : undecided_) open.push_back(tid);
    return write_(std::as_bytes(std::span(state)), open);
}

}  // namespace cinnabar::postgres
