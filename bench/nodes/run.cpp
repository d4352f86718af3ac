// One transaction at a time between processes, and failures.
#include <algorithm>

#include "nodes/nodes_bench.hpp"
#include "nodes/workloads.hpp"

namespace cinnabar::bench {

namespace {

constexpr uint32_t kServers = 8, kDepthMax = 4;
constexpr std::array kSteps = {"send prepare", "sent prepare", "force",
                               "forced",       "send ended",   "sent ended"};

struct CallTree {
    uint32_t width = 1;  // The owner calls so many servers, one after the other.
    uint32_t depth = 1;
    bool votes_on_reply = false;
    bool is_relayed = false;  // The owner has a connection only with the first server.
};

std::vector<CallTree> call_trees(bool quick) {
    std::vector<CallTree> trees;
    for (const bool on_reply : {false, true}) {
        for (uint32_t width = 1; width <= kServers; ++width)
            if (!quick || width == 1 || width % 4 == 0) trees.push_back({width, 1, on_reply});
        for (uint32_t depth = quick ? kDepthMax : 2; depth <= kDepthMax; ++depth)
            for (const bool is_relayed : {false, true})
                trees.push_back({1, depth, on_reply, is_relayed});
    }
    return trees;
}

class NodesRun {
  public:
    NodesRun(Run& run, const Options& options, const Scratch& scratch, const Link& link)
        : run_(run),
          rounds_(options.round_count()),
          slice_(options.quick ? 50 : 200),
          link_(link),
          rig_(scratch / "nodes", {kServers, kDepthMax, {}, link}),
          far_owner_({rig_.folder(), NodeId{kServers + 3}, {rig_.first_address()}, {}, link}) {
        run.environment().note_medium(scratch, rig_.medium());
        far_owner_.wait_for_peers();
        transact({.depth = kDepthMax, .is_relayed = true});  // It meets the other servers.
    }

    // The times run from the last reply until the owner knows the outcome.
    Json measure(const CallTree& tree) {
        const uint32_t servers = tree.width * tree.depth;
        const stage::Counted before = rig_.settle(kServers, &far_owner_);
        stage::Counted after;
        std::vector<double> all;
        const auto commits = [&]() -> Sample {
            const double took_us = time_us([&] {
                std::generate_n(std::back_inserter(all), slice_, [&] { return transact(tree); });
            });
            after = rig_.settle(kServers, &far_owner_);
            return {quartiles(std::span(all).last(slice_)).median,
                    {{"per_s", slice_ * 1e6 / took_us}}};
        };
        const auto bare = [&] {
            std::vector<double> times(slice_);
            std::ranges::generate(
                times, [&] { return time_us([&] { rig_.owner().call_at_once(servers); }); });
            return quartiles(times).median;
        };
        const Samples samples =
            run_.interleave("commits", {{"commit", commits}, {"bare", bare}}, {rounds_});
        std::ranges::sort(all);
        const auto count = static_cast<double>(all.size());
        return {
            {"votes", tree.votes_on_reply ? "on reply" : "asked"},
            {"participants", servers},
            {"depth", tree.depth},
            {"way", tree.is_relayed ? "tree" : "flat"},
            {"p50_us", quartiles(samples.of("commit"))},
            {"p99_us", all[all.size() * 99 / 100]},
            {"ratio_to_bare_round", samples.ratio("commit", "bare")},
            {"commits_per_s", quartiles(samples.of("commit", "per_s"))},
            {"messages_per_commit",
             static_cast<double>(after.messages() - before.messages()) / count},
            {"messages_budget", (tree.votes_on_reply ? 2 : 4) * servers},
            {"forces_per_commit", static_cast<double>(after.forces() - before.forces()) / count},
            {"forces_budget", servers + 1}};
    }

    // Both ends are in this process. The differences are small, so there are many rounds.
    Json measure_tag() const {
        constexpr size_t kTagBytes = 76;  // This is so between nodes without a log.
        Actor server({.folder = rig_.folder(), .link = link_});
        Actor client({.folder = rig_.folder(), .peers = {server.serve()}, .link = link_});
        client.wait_for_peers();
        const auto call_with_metadata = [&] {
            grpc::ClientContext context;
            stage::Depth reply;
            context.AddMetadata("standing-call-bin", std::string(kTagBytes, 'x'));
            return client.peer(0).Echo(&context, {}, &reply);
        };
        const auto cpu_us = [&](bool is_tagged, bool has_metadata) {
            const Transaction transaction = client.node().begin();
            const Attachment attached(is_tagged ? transaction.tid() : Tid{});
            const double began = now_us(CLOCK_PROCESS_CPUTIME_ID);
            for (uint32_t i = 0; i < slice_; ++i)
                value_of(has_metadata ? call_with_metadata() : client.call(0, &Stub::Empty));
            return (now_us(CLOCK_PROCESS_CPUTIME_ID) - began) / slice_;
        };
        std::vector<Case> cases = {{"bare", [&] { return cpu_us(false, false); }},
                                   {"tag", [&] { return cpu_us(true, false); }}};
        if (!link_.is_direct()) cases.push_back({"metadata", [&] { return cpu_us(false, true); }});
        const Samples samples = run_.interleave("tags", cases, {20 * rounds_});
        const auto added_by = [&](const char* name) {
            return Json(quartiles(samples.of(name) - samples.of("bare")));
        };
        return {{"untagged_call_cpu_us", quartiles(samples.of("bare"))},
                {"tag_cpu_us", added_by("tag")},
                {"metadata_cpu_us", link_.is_direct() ? Json() : added_by("metadata")}};
    }

    // The coordinator is killed at a step, and started again at once.
    Json measure_blocked(const char* step) {
        const auto kill_and_restart = [&]() -> Sample {
            rig_.start_client("commit", kServers + 2, step).expect_death();
            const double dead = now_us();
            const Child again = rig_.start_client("restart", kServers + 2);
            again.receive_text();
            const double open = now_us();
            const double blocked_us = time_us([&] { rig_.settle(2); });
            again.receive_text();  // It has drained, so the next one dies in a new transaction.
            return {(open - dead) / 1000, {{"blocked", blocked_us / 1000}}};
        };
        const Samples samples =
            run_.interleave("failures", {{"restart", kill_and_restart}}, {rounds_});
        return {{"step", step},
                {"restart_ms", quartiles(samples.of("restart"))},
                {"blocked_ms", quartiles(samples.of("restart", "blocked"))}};
    }

    // The time runs from a client's kill until its files at two servers are gone.
    Quartiles measure_reclaimed() {
        const std::string held = rig_.folder() + "/held";
        std::filesystem::create_directory(held);
        const auto kill_client = [&] {
            const Child client = rig_.start_client("hold", 0);
            client.receive_text();
            wait_until(
                [&] { return std::distance(std::filesystem::directory_iterator(held), {}) == 2; });
            const double killed = now_us();
            client.kill();
            wait_until([&] { return std::filesystem::is_empty(held); });
            return (now_us() - killed) / 1000;
        };
        return quartiles(
            run_.interleave("failures", {{"kill", kill_client}}, {rounds_}).of("kill"));
    }

  private:
    double transact(const CallTree& tree) {
        Actor& owner = tree.is_relayed ? far_owner_ : rig_.owner();
        Transaction transaction = owner.node().begin();
        const Attachment attached(transaction.tid());
        for (uint32_t server = 0; server < tree.width; ++server)
            value_of(owner.call(server, tree.votes_on_reply ? &Stub::WriteAndVote : &Stub::Write,
                                tree.depth - 1));
        return time_us([&] { value_of(transaction.commit()); });
    }

    Run& run_;
    const uint32_t rounds_, slice_;
    const Link link_;
    Workloads rig_;
    Actor far_owner_;
};

}  // namespace

Report measure_nodes(Run& run, const Options& options, const std::string& link) {
    const Scratch scratch(usual_directories(options.directory), kServers + 3, kSmallPoolBytes);
    NodesRun nodes(run, options, scratch, {link});
    const std::vector<CallTree> trees = call_trees(options.quick);
    run.expect_comparisons(trees.size() + kSteps.size() + 2);
    Json json = {{"rounds", options.round_count()}, {"link", link}};
    for (const CallTree& tree : trees) json["results"].push_back(nodes.measure(tree));
    json.update(nodes.measure_tag());
    for (const char* step : kSteps)
        json["coordinator_killed"].push_back(nodes.measure_blocked(step));
    json["client_reclaimed_ms"] = nodes.measure_reclaimed();
    return run.report(
        json,
        "The link is " + link +
            ". Times run from the last reply until the owner has the outcome. A round trip is an "
            "empty "
            "call to as many servers at once. On the route `tree`, messages are relayed along the "
            "calls.\n\n" +
            table(json["results"], {{"votes", "votes"},
                                    {"route", "way"},
                                    {"servers", "participants"},
                                    {"depth", "depth"},
                                    {"p50 us", "p50_us", as_spread},
                                    {"p99 us", "p99_us"},
                                    {"round trips", "ratio_to_bare_round"},
                                    {"commits/s", "commits_per_s"},
                                    {"messages", "messages_per_commit"},
                                    {"forces", "forces_per_commit"}}) +
            "\n" +
            listing(json, {{"us of CPU for an empty call, at both ends", "untagged_call_cpu_us"},
                           {"added by a transaction", "tag_cpu_us"},
                           {"added by as much metadata", "metadata_cpu_us"},
                           {"ms until a killed client's files are gone", "client_reclaimed_ms"}}) +
            "\n" +
            table(json["coordinator_killed"], {{"the coordinator is killed at", "step"},
                                               {"restart ms", "restart_ms", as_spread},
                                               {"then blocked ms", "blocked_ms", as_spread}}));
}

}  // namespace cinnabar::bench
