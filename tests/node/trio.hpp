// Seeded transactions of three nodes, with a trace of all that can be observed of them.
#pragma once

#include <deque>
#include <random>
#include <sstream>

#include "actor.hpp"
#include "commit/describe.hpp"
#include "node/opening.hpp"

namespace cinnabar::node::parts_test {

using Trace = std::vector<std::string>;

// An owner and two servers, which all run in the calling thread.
class Trio {
  public:
    explicit Trio(const std::array<std::filesystem::path, 3>& pools) {
        for (const auto& pool : pools) open(sites_.emplace_back(*this), pool);
        for (const Site& one : sites_)
            for (const Site& other : sites_)
                if (&one != &other) one.manager->remote().peer_found(other.manager->life());
    }

    // Runs one transaction, and promotes it at every node from this event on.
    Trace run(uint64_t seed, int promoted_at) {
        random_.seed(seed);
        events = 0;
        promoted_at_ = promoted_at;
        has_met_machine = has_requested_vote = has_parallel_calls = has_unlogged_commit = false;
        Manager& owner = *sites_[0].manager;
        Branch& branch = owner.begin(kDeadline);
        tid_ = branch.tid;
        note("begins");
        work(sites_[0]);
        for (uint64_t calls = 1 + random_() % 4; calls > 0; --calls) {
            call(sites_[1 + random_() % 2]);
            if (calls == 1 || !one_in(4)) deliver_all();
        }
        std::string result;
        must(owner.finish(branch, !one_in(12), [&](const End& end) {
            // The owner may learn of an abort before or after the others.
            if (end.outcome == Outcome::committed) trace_.emplace_back("the owner learns it");
            has_unlogged_commit = end.outcome == Outcome::committed && end.cost.forces() == 0 &&
                                  end.cost.outcome.messages > 0;
            result = std::string(name_of(end.outcome)) + " " + text_of(end.cause) + " " +
                     std::to_string(end.cost.forces()) + " " + std::to_string(end.cost.messages());
        }));
        note("has finished");
        deliver_all();
        executor_.advance(AckQueue::kDelay);
        deliver_all();
        trace_.push_back(result);
        for (Site& site : sites_) note_results(site);
        trace_.push_back(std::to_string(std::exchange(alarms_, 0)) + " alarms");
        return std::exchange(trace_, {});
    }

    bool reads_mostly = false;  // Set it before run().
    int events = 0;
    bool has_unlogged_commit = false;
    bool has_met_machine = false, has_requested_vote = false, has_parallel_calls = false;

  private:
    struct Site final : Transport {
        explicit Site(Trio& owner) : trio(owner) {}

        void send(NodeId to, const commit::Message& message, uint64_t key) override {
            trio.has_requested_vote |= std::holds_alternative<commit::Prepare>(message);
            trio.note(describe(message) + " to " + text_of(to) + " key " + std::to_string(key));
            trio.packets_.emplace_back([this, to, message] {
                trio.sites_[to.value - 1].manager->remote().receive(manager->life(), message,
                                                                    Services::elsewhere);
            });
        }
        void reply(const commit::CallTag& call, const commit::ReplyTag& tag) override {
            trio.note(describe(call) + ": " + describe(tag));
            for (const commit::Report& report : tag.reports) {
                EXPECT_GE(report.serial, last_serial);
                last_serial = report.serial;
                trio.trace_.emplace_back(report.told ? "needs the outcome" : "");
            }
            trio.packets_.emplace_back(
                [this, call, tag] { trio.sites_[0].manager->remote().call_returned(call, tag); });
        }

        Trio& trio;
        std::deque<Actor> actors;
        std::unique_ptr<Manager> manager;
        Lsn unread;
        uint32_t last_serial = 0;
        int handlers = 0;
        NodeCounters counted;
    };

    void open(Site& site, const std::filesystem::path& pool) {
        NodeOptions options{.id = {sites_.size()},
                            .on_alarm = [this](const std::string&) { ++alarms_; }};
        options.log.emulate = Emulate::cache_line;
        for (size_t index = 0; index < kRoles.size(); ++index) {
            Actor& actor = site.actors.emplace_back(index);
            actor.on_vote = [this, &actor](const Question& asked) { return vote(actor, asked); };
            actor.on_end = [this, &actor](Ending how) {
                note(actor.name() + " " + std::string(name_of(how)));
            };
            options.services.push_back(&actor);
        }
        site.manager =
            must(open_manager(pool, options, {.executor = &executor_, .transport = &site}));
        site.unread = site.manager->node_log().appended();
    }

    bool one_in(uint64_t cases) { return random_() % cases == 0; }
    void note(std::string event) {
        trace_.push_back(std::move(event));
        count_event();
    }
    void count_event() {
        for (const Site& site : sites_) {
            Driver& driver = site.manager->driver();
            if (events == promoted_at_) promote_and_compare_status(site);
            if (events > promoted_at_) driver.promotion().promote(tid_);
            has_met_machine |= driver.targets().table.find(tid_) != nullptr;
        }
        ++events;
    }
    void promote_and_compare_status(const Site& site) const {
        Driver& driver = site.manager->driver();
        const bool is_short = driver.targets().table.find_short(tid_) != nullptr;
        const std::string before = status_at(site);
        EXPECT_EQ(driver.targets().table.find_short(tid_) != nullptr, is_short);
        driver.promotion().promote(tid_);
        EXPECT_EQ(before, status_at(site)) << "after " << trace_.back();
    }
    static std::string status_at(const Site& site) {
        std::ostringstream text;
        for (const auto& [state, count] : site.manager->operations().counters().transactions)
            if (count != 0) text << count << ' ' << state << ';';
        for (const TransactionStatus& one : site.manager->operations().transactions()) {
            text << name_of(one.state) << ' ' << name_of(one.outcome) << ' ' << text_of(one.cause)
                 << " roles " << one.owner.value << one.coordinator.value << one.client.value;
            for (const TransactionStatus::Member& member : one.members) {
                text << " member " << member.node.value << ' ' << name_of(member.vote);
                for (const NodeId caller : member.callers) text << " from " << caller.value;
                for (const NodeId callee : member.callees) text << " to " << callee.value;
            }
            for (const auto& [node, is_reachable] : one.awaited)
                text << " awaits " << node.value << is_reachable;
            for (const std::string& name : one.busy_services) text << " busy " << name;
        }
        return text.str();
    }
    void deliver_all() {
        for (; executor_.advance({}), !packets_.empty(); packets_.pop_front()) {
            packets_.front()();
            count_event();  // Its effects may have been left to a job.
            executor_.advance({});
            note("delivered");
        }
    }

    void call(Site& callee) {
        const Call made =
            must(sites_[0].manager->remote().make_call(tid_, callee.manager->life(), true));
        note(describe(made.tag));
        packets_.emplace_back([this, &callee, made] {
            must(callee.manager->remote().admit(made));
            has_parallel_calls |= ++callee.handlers > 1;
            note("admitted");
            work(callee);
            packets_.emplace_back([this, &callee, made] {
                --callee.handlers;
                callee.manager->remote().leave(made.tag,
                                               one_in(3) ? EarlyVote::off : EarlyVote::leaf);
            });
        });
    }
    void work(Site& site) {
        for (uint64_t count = random_() % 4; count > 0; --count) {
            Actor& actor = site.actors[random_() % (one_in(4) ? kRoles.size() : kWithRecords)];
            Work entered = must(actor.enter(tid_));
            if (actor.keeps_records && (reads_mostly ? one_in(20) : !one_in(6)))
                must(entered.append(bytes_of(actor.pending[tid_] += "w")));
            if (one_in(80)) entered.doom();
            note(actor.name() + " works");
        }
    }
    std::optional<Vote> vote(Actor& actor, const Question& question) {
        note(actor.name() + (question.is_early() ? " votes early" : " votes"));
        if (question.is_early() && one_in(10)) return Vote::none;
        if (actor.keeps_records && one_in(reads_mostly ? 40 : 2)) {
            const std::array records = {bytes_of(actor.pending[tid_] += "a")};
            must(question.attach(records));
            note("has attached");
        }
        Vote given = one_in(2) ? Vote::read_only : Vote::volatile_state;
        if (reads_mostly && !one_in(8)) given = Vote::only_locks;
        if (actor.pending.contains(tid_)) given = Vote::recoverable;
        if (one_in(40)) given = static_cast<Vote>(random_() % 5);
        if (!one_in(20)) return given;
        if (one_in(2))
            question.answer(given);
        else
            packets_.emplace_back([question, given] { question.answer(given); });
        return {};
    }

    void note_results(Site& site) {
        EXPECT_TRUE(site.manager->operations().transactions().empty());
        NodeCounters before = std::exchange(site.counted, site.manager->operations().counters());
        for (const auto count :
             {&NodeCounters::committed, &NodeCounters::aborted, &NodeCounters::forces})
            trace_.push_back(std::to_string(site.counted.*count - before.*count));
        for (const auto& [kind, count] : site.counted.messages_sent)
            if (count != before.messages_sent[kind])
                trace_.push_back(kind + " " + std::to_string(count - before.messages_sent[kind]));
        trace_.emplace_back(name_of(site.manager->outcome(tid_).value_or(Outcome::undecided)));
        note_records(site);
        for (size_t index = 0; index < kWithRecords; ++index) {
            trace_.push_back(std::exchange(site.actors[index].state, {}));
            site.actors[index].pending.clear();
            if (tid_.sequence % 50 == 0) site.actors[index].write_checkpoint();
        }
        site.unread = site.manager->node_log().appended();
        site.last_serial = 0;
    }
    void note_records(const Site& site) {
        NodePool& pool = site.manager->node_log().pool();
        Reader reader = must(pool.stream().read(site.unread, Frontier::published));
        while (const auto record = must(reader.next())) {
            if (record->service != pool.manager_id()) {
                trace_.push_back(text_in(record->payload.subspan(kTidBytes)));
                continue;
            }
            if (record->origin != record->lsn) continue;  // A release has relocated it.
            commit::Record own = decode(record->kind, record->payload).value();
            if (auto* prepared = std::get_if<commit::Prepared>(&own)) prepared->report.serial = 0;
            trace_.push_back(describe(own) + text_in(encode(own)).substr(kTidBytes));
        }
    }

    std::mt19937_64 random_{1};  // NOLINT(bugprone-random-generator-seed): run() seeds it.
    int promoted_at_ = 0;
    int alarms_ = 0;  // Their place among the callbacks may differ.
    Tid tid_;
    Trace trace_;
    std::deque<std::function<void()>> packets_;
    ManualExecutor executor_;
    std::deque<Site> sites_;
};

}  // namespace cinnabar::node::parts_test
