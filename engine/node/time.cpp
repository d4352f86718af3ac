// Deadlines, what the protocol asks again, and acknowledgements that wait for the log.
#include <algorithm>
#include <utility>

#include "node/manager.hpp"

namespace cinnabar::node {

namespace {

constexpr std::chrono::milliseconds kLookMin{10};  // from one look to the next
// After which the protocol asks again: at first, and at most.
constexpr std::chrono::milliseconds kRetryMin{100};
constexpr std::chrono::milliseconds kRetryMax{10'000};
// An outcome is told again later than that: a session loses nothing unnoticed, and a node that is
// only slow is sent nothing twice.
constexpr uint32_t kTellDoublings = 4;
// So long an acknowledgement waits for somebody else to force the log.
constexpr std::chrono::milliseconds kAcknowledge{10};

}  // namespace

// Later each time.
void Manager::retry(Branch& branch) {
    if (!find(branch.tid)->owed().empty())
        branch.retries = std::max(branch.retries, kTellDoublings);
    const auto wait = std::min(kRetryMin * (1 << std::min(branch.retries++, 16U)), kRetryMax);
    branch.retry = executor_.now() + wait;
    look_at(branch.retry);
}

// One look for all that is due. An earlier one than was planned takes its place.
void Manager::look_at(Time when) {
    if (when >= next_look_) return;
    next_look_ = when;
    executor_.run_at(when, [this, when] { look(when); });
}

// What services are told is done for each transaction by itself: one that blocks may be why its
// time is over. All else, which may be much after a restart, at once.
void Manager::look(Time planned) {
    std::lock_guard lock(mutex_);
    if (planned != next_look_) return;
    const Time now = executor_.now();
    std::vector<commit::Event> due;
    Time next = Time::max();
    for (auto& [tid, branch] : branches_) {
        if (branch.deadline <= now) {
            due.emplace_back(commit::DeadlinePassed{tid});
            branch.deadline = Time::max();
        }
        if (branch.retry <= now) {
            due.emplace_back(commit::RetryDue{tid});
            branch.retry = Time::max();
        }
        next = std::min({next, branch.deadline, branch.retry});
    }
    next_look_ = Time::max();
    if (next != Time::max()) look_at(std::max(next, now + kLookMin));
    Duties messages;
    for (const commit::Event& event : due) {
        Duties duties;
        step(event, duties);
        if (const auto* passed = std::get_if<commit::DeadlinePassed>(&event))
            drop_questions(passed->tid, duties);
        if (duties.has_messages_alone())
            messages.add(std::move(duties));
        else
            leave_to_others(std::move(duties));
    }
    leave_to_others(std::move(messages));
}

// Those that nobody has put to the services yet: whoever should is held up by the first of them.
void Manager::drop_questions(const Tid& tid, Duties& duties) {
    const auto branch = branches_.find(tid);
    if (branch == branches_.end()) return;
    std::vector<commit::VoteGiven> dropped;
    for (Participation& part : branch->second.participations)
        if (const uint32_t question = std::exchange(part.unasked, 0); question != 0)
            dropped.push_back({tid, part.service, question, Vote::none, true});
    for (const commit::VoteGiven& one : dropped) step(one, duties);
}

void Manager::acknowledge(NodeId to, commit::Message message, Lsn after) {
    acknowledgements_.push_back({after, {to, std::move(message)}});
    if (std::exchange(will_acknowledge_, true)) return;
    executor_.run_at(executor_.now() + kAcknowledge, [this] { force_acknowledgements(); });
}

void Manager::force_acknowledgements() {
    Lsn last;
    {
        std::lock_guard lock(mutex_);
        will_acknowledge_ = false;  // those that come from now on have a time of their own
        for (const Acknowledgement& one : acknowledgements_) last = std::max(last, one.after);
    }
    if (last.value == 0 || stream_->force(last)) send_acknowledgements();
}

// Those that wait for nothing any more.
void Manager::send_acknowledgements() {
    std::vector<Duties::Send> sends;
    {
        std::lock_guard lock(mutex_);
        if (acknowledgements_.empty()) return;
        const Lsn durable = stream_ ? stream_->durable() : Lsn{};
        std::erase_if(acknowledgements_, [&](Acknowledgement& one) {
            if (one.after >= durable && one.after.value != 0) return false;
            sends.push_back(std::move(one.send));
            return true;
        });
    }
    for (const Duties::Send& send : sends) transport_.send(send.to, send.message, send.key);
}

}  // namespace cinnabar::node
