// The run of the benchmark between processes.
#include <algorithm>
#include <deque>

#include "force/environment.hpp"
#include "force/place.hpp"
#include "force/stop.hpp"
#include "nodes/actor.hpp"
#include "nodes/nodes_bench.hpp"
#include "nodes/process.hpp"
#include "nodes/waiting.hpp"

namespace cinnabar::bench {

namespace {

constexpr uint32_t kServers = 8, kDepthMax = 4;
constexpr size_t kTagBytes = 76;  // between nodes without a log
constexpr const char* kSteps[] = {"send prepare", "sent prepare", "force",
                                  "forced",       "send ended",   "sent ended"};

std::vector<NodesRow> rows_of(bool quick) {
    std::vector<NodesRow> rows;
    for (const bool on_reply : {false, true}) {
        for (uint32_t width = 1; width <= kServers; ++width)
            if (!quick || width == 1 || width % 4 == 0) rows.push_back({width, 1, on_reply});
        for (uint32_t depth = quick ? kDepthMax : 2; depth <= kDepthMax; ++depth)
            for (const bool is_relayed : {false, true})
                rows.push_back({1, depth, on_reply, is_relayed});
    }
    return rows;
}

class NodesRun {
  public:
    // Each server can call the one behind it.
    NodesRun(std::string folder, uint32_t rounds, uint32_t slice, const StopBySignal& stop)
        : folder_(std::move(folder)), rounds_(rounds), slice_(slice), stop_(stop) {
        for (uint32_t id = kServers; id > 0; --id) {
            std::vector<std::string> words = {"serve", folder_, std::to_string(id)};
            if (id < kDepthMax) words.push_back(addresses_.front());
            addresses_.insert(addresses_.begin(), servers_.emplace_back(words).line());
        }
        owner_.emplace(folder_, NodeId{kServers + 1}, addresses_);
        owner_->wait_for_peers();
        far_owner_.emplace(folder_, NodeId{kServers + 3}, std::vector{addresses_.front()});
        far_owner_->wait_for_peers();
        transact({.depth = kDepthMax, .is_relayed = true});  // it meets the others
    }

    const MediumInfo& medium() { return owner_->node().log()->medium(); }

    void measure(NodesRow& row) {
        std::vector<double> all, p50, bare, per_s;
        const stage::Counted before = settle(kServers);
        stage::Counted after;
        for (uint32_t round = 0; round < rounds_; ++round) {
            const double began = now_us();
            const std::vector<double> commits = slice([&] { return transact(row); });
            per_s.push_back(slice_ * 1e6 / (now_us() - began));
            p50.push_back(quartiles(commits).median);
            all.insert(all.end(), commits.begin(), commits.end());
            after = settle(kServers);
            bare.push_back(quartiles(slice([&] { return call_all(row.participants()); })).median);
        }
        std::ranges::sort(all);
        row.p50_us = quartiles(p50);
        row.p99_us = all[all.size() * 99 / 100];
        row.ratio_to_round = ratio_quartiles(p50, bare);
        row.commits_per_s = quartiles(per_s);
        row.messages =
            static_cast<double>(after.messages() - before.messages()) / (rounds_ * slice_);
        row.forces = static_cast<double>(after.forces() - before.forces()) / (rounds_ * slice_);
    }

    // The difference is small beside the noise: many short turns, each in another order.
    void measure_tag(NodesBenchReport& report) const {
        Actor server(folder_, {}, {});
        Actor client(folder_, {}, {server.serve()});
        client.wait_for_peers();
        enum Kind { untagged, tagged, with_metadata, kKinds };
        const auto call = [&](int kind) {
            if (kind != with_metadata) return client.call(0, &Stub::Empty);
            grpc::ClientContext context;
            context.AddMetadata("standing-call-bin", std::string(kTagBytes, 'x'));
            stage::Depth reply;
            return client.peer(0).Echo(&context, {}, &reply);
        };
        std::vector<double> bare, tag, metadata;
        for (uint32_t turn = 0; turn < 20 * rounds_; ++turn) {
            or_throw(stop_.go_on());
            double took[kKinds] = {};
            for (uint32_t next = turn; next < turn + kKinds; ++next) {
                const auto kind = static_cast<Kind>(next % kKinds);
                const Transaction transaction = client.node().begin();
                const Attachment attached(kind == tagged ? transaction.tid() : Tid{});
                const double began = now_us(CLOCK_PROCESS_CPUTIME_ID);
                for (uint32_t i = 0; i < slice_; ++i) or_throw(call(kind));
                took[kind] = (now_us(CLOCK_PROCESS_CPUTIME_ID) - began) / slice_;
            }
            bare.push_back(took[untagged]);
            tag.push_back(took[tagged] - took[untagged]);
            metadata.push_back(took[with_metadata] - took[untagged]);
        }
        report.untagged_cpu_us = quartiles(bare);
        report.tag_cpu_us = quartiles(tag);
        report.metadata_cpu_us = quartiles(metadata);
    }

    BlockedRow measure_blocked(const std::string& step) {
        std::vector<double> restart, blocked;
        for (uint32_t round = 0; round < rounds_; ++round) {
            ActorProcess(client_words("commit", kServers + 2), step).wait_for_death();
            const double dead = now_us();
            const ActorProcess again(client_words("restart", kServers + 2));
            again.line();
            const double open = now_us();
            settle(2);
            restart.push_back((open - dead) / 1000);
            blocked.push_back((now_us() - open) / 1000);
            // Its next life is to die in a new transaction, not in telling of this one.
            again.line();
        }
        return {step, quartiles(restart), quartiles(blocked)};
    }

    Quartiles measure_reclaimed() {
        const std::string held = folder_ + "/held";
        std::filesystem::create_directory(held);
        std::vector<double> times;
        for (uint32_t round = 0; round < rounds_; ++round) {
            const ActorProcess client(client_words("hold", 0));
            client.line();
            wait_until(stop_, [&] {
                return std::distance(std::filesystem::directory_iterator(held), {}) == 2;
            });
            const double killed = now_us();
            client.kill();
            wait_until(stop_, [&] { return std::filesystem::is_empty(held); });
            times.push_back((now_us() - killed) / 1000);
        }
        return quartiles(times);
    }

  private:
    std::vector<std::string> client_words(const char* role, uint32_t id) const {
        return {role, folder_, std::to_string(id), addresses_[0], addresses_[1]};
    }

    template <class Timed>
    std::vector<double> slice(const Timed& timed) const {
        std::vector<double> times(slice_);
        std::ranges::generate(times, timed);
        return times;
    }

    // Waits until the owners and so many servers have no transaction, and adds up their counts.
    stage::Counted settle(uint32_t servers) {
        stage::Counted sum;
        for (Actor* owner : {&*owner_, &*far_owner_})
            add_when_idle(stop_, sum, [&] { return owner->count(); });
        for (uint32_t server = 0; server < servers; ++server)
            add_when_idle(stop_, sum, [&] { return owner_->count_at(server); });
        return sum;
    }

    double transact(const NodesRow& row) {
        Actor& owner = row.is_relayed ? *far_owner_ : *owner_;
        Transaction transaction = owner.node().begin();
        const Attachment attached(transaction.tid());
        for (uint32_t server = 0; server < row.width; ++server)
            or_throw(owner.call(server, row.votes_on_reply ? &Stub::WriteAndVote : &Stub::Write,
                                row.depth - 1));
        const double began = now_us();
        or_throw(transaction.commit());
        return now_us() - began;
    }

    // By a queue that this thread polls, the fastest way that gRPC has.
    double call_all(uint32_t servers) {
        struct Call {
            grpc::ClientContext context;
            stage::Depth reply;
            grpc::Status status;
        };
        std::vector<Call> calls(servers);
        const double began = now_us();
        for (uint32_t i = 0; i < servers; ++i)
            owner_->peer(i)
                .AsyncEmpty(&calls[i].context, {}, &queue_)
                ->Finish(&calls[i].reply, &calls[i].status, this);
        void* tag = nullptr;
        bool ok = false;
        for (uint32_t i = 0; i < servers; ++i) queue_.Next(&tag, &ok);
        const double took = now_us() - began;
        for (const Call& call : calls) or_throw(call.status);
        return took;
    }

    const std::string folder_;
    const uint32_t rounds_, slice_;
    const StopBySignal& stop_;
    std::deque<ActorProcess> servers_;
    std::vector<std::string> addresses_;
    std::optional<Actor> owner_, far_owner_;
    grpc::CompletionQueue queue_;
};

NodesBenchReport measure_all(const NodesBenchOptions& options, const StopBySignal& stop,
                             Progress& progress) {
    const double began = now_us();
    NodesBenchReport report;
    report.environment = find_environment(Clock::calibrated());
    report.rounds = options.round_count();
    const MediumPlace place = or_throw(place_for_pools(options, kServers + 3));
    const auto scratch = or_throw(ScratchDirectory::make(place.directory));
    NodesRun run(scratch.path(), report.rounds, options.quick ? 50 : 200, stop);
    note_medium(report.environment, place, Emulate::cache_line, run.medium());
    report.medium = run.medium().sentence();
    const std::vector<NodesRow> rows = rows_of(options.quick);
    for (NodesRow row : rows) {
        progress.at(
            0.8 * static_cast<double>(report.rows.size()) / static_cast<double>(rows.size()),
            "commits");
        run.measure(row);
        report.rows.push_back(row);
    }
    progress.at(0.8, "tags and failures");
    run.measure_tag(report);
    for (const char* step : kSteps) report.blocked.push_back(run.measure_blocked(step));
    report.reclaimed_ms = run.measure_reclaimed();
    report.environment.seconds = (now_us() - began) / 1e6;
    return report;
}

}  // namespace

Result<MediumPlace> place_for_pools(const NodesBenchOptions& options, unsigned pools) {
    return choose_place(
        options.directory.empty() ? usual_directories() : std::vector{options.directory}, pools,
        {kActorPoolBytes, kActorPoolBytes, true, 0, ""});
}

Result<NodesBenchReport> run_nodes_bench(const NodesBenchOptions& options, Progress& progress) {
    return run_until_signal(
        [&](const StopBySignal& stop) { return measure_all(options, stop, progress); });
}

}  // namespace cinnabar::bench
