// Transactions between processes under load, with decisions in the log and in etcd.
#include <algorithm>
#include <set>
#include <thread>

#include "nodes/nodes_bench.hpp"
#include "nodes/scratch_keys.hpp"
#include "nodes/workloads.hpp"

namespace cinnabar::bench {

namespace {

struct Load {
    uint32_t clients = 1, servers = 1;

    std::string operator/(const std::string& what) const {
        return formatted("%u/%u/%s", clients, servers, what.c_str());
    }
};

// These are the words of `cinnabar simulate scale`.
constexpr std::array<std::pair<const char*, Method>, 2> kVotes = {
    {{"requested", &Stub::Write}, {"reply", &Stub::WriteAndVote}}};

class LoadRun {
  public:
    LoadRun(const Scratch& scratch, bool quick, std::set<uint32_t> clients, const std::string& etcd,
            const Link& link)
        : quick_(quick),
          keys_(etcd.empty() ? nullptr : std::make_unique<ScratchKeys>(etcd)),
          rig_(scratch / "log", {.link = link}) {
        if (keys_)
            etcd_rig_.emplace(scratch / "etcd", RigSetup{.etcd = keys_->options(), .link = link});
        clients.insert(1);
        const Workload warm_up{&Stub::Write, RigSetup().servers};
        rig_.run(warm_up, *clients.rbegin(), 5);
        if (keys_) etcd_rig_->run(warm_up, *clients.rbegin(), 5);
        for (const uint32_t count : clients)
            for (uint32_t servers = 1; servers <= (quick ? 2 : warm_up.servers); servers *= 2)
                add_cases(loads_.emplace_back(Load{count, servers}));
    }

    const MediumInfo& medium() { return rig_.medium(); }

    // Each round runs every workload once.
    Json measure(Run& run, uint32_t rounds) {
        samples_ = run.interleave("commits", cases_, {rounds});
        // The first only forces the coordinator's log, and the second only asks for a vote.
        Json json = {
            {"rounds", rounds},
            {"medium", medium().sentence()},
            {"force_us", quartiles(samples_.of(Load() / "forced", "commit_p50_us"))},
            {"message_round_trip_us", quartiles(samples_.of(Load() / "read", "commit_p50_us"))},
            {"etcd", keys_ ? measure_etcd(run, rounds) : Json()}};
        for (const Load& load : loads_) {
            for (const auto& [votes, method] : kVotes) {
                json["results"].push_back(row_of(load, votes, "log"));
                if (keys_) json["results"].push_back(row_of(load, votes, "etcd"));
            }
            json["processor_times"].push_back(processor_times_of(load));
        }
        return json;
    }

  private:
    // The outcomes of each client's last transaction are delivered after the timed interval. So
    // each client runs enough transactions for that to be a small part.
    void add_cases(const Load& load) {
        const uint32_t operations =
            quick_ ? std::max(50 / load.clients, 5U) : std::max(200 / load.clients, 25U);
        const auto add = [&](const std::string& name, Workloads& rig, const Workload& workload) {
            cases_.push_back(
                {load / name, [=, &rig] { return rig.run(workload, load.clients, operations); }});
        };
        add("plain", rig_, {&Stub::Empty, load.servers});
        add("read", rig_, {&Stub::Read, load.servers});
        add("read and vote", rig_, {&Stub::ReadAndVote, load.servers});
        add("forced", rig_, {&Stub::ReadAndVote, load.servers, true});
        for (const auto& [votes, method] : kVotes) {
            add(std::string(votes) + "log", rig_, {method, load.servers});
            if (keys_) add(std::string(votes) + "etcd", *etcd_rig_, {method, load.servers});
        }
        if (!keys_) return;
        cases_.push_back({load / "cas", [this] { return cas_us(1); }});
        if (load.servers == 1)
            add("decisions", *etcd_rig_,
                {.method = &Stub::WriteAndVote, .times_only_commits = true});
    }

    Json row_of(const Load& load, const std::string& votes, const std::string& decisions) const {
        const std::string own = load / (votes + decisions);
        Json row = {{"clients", load.clients},
                    {"participants", load.servers},
                    {"votes", votes},
                    {"decisions", decisions},
                    {"commit_p50_us", quartiles(samples_.of(own, "commit_p50_us"))},
                    {"commits_per_s", quartiles(samples_.of(own))},
                    {"ratio_to_plain_calls", samples_.ratio(own, load / "plain")},
                    {"cpu_us_per_commit", quartiles(samples_.of(own, "cpu_us"))},
                    {"messages_per_commit", median(samples_.of(own, "messages"))},
                    {"forces_per_commit", median(samples_.of(own, "forces"))}};
        if (decisions == "log") return row;
        const Series cas = samples_.of(load / "cas"),
                     in_log = samples_.of(load / (votes + "log"), "commit_p50_us");
        row["added_latency_in_cas"] = quartiles((samples_.of(own, "commit_p50_us") - in_log) / cas);
        row["ratio_to_cas_rate"] = quartiles(samples_.of(own) * cas / 1e6);
        return row;
    }

    // These count both ends. A message is half of what a requested vote adds to a call.
    Json processor_times_of(const Load& load) const {
        const auto cpu_us = [&](const char* name) { return samples_.of(load / name, "cpu_us"); };
        const Series calls = cpu_us("read and vote");
        const double servers = load.servers;
        return {{"clients", load.clients},
                {"participants", load.servers},
                {"plain_call_cpu_us", quartiles(cpu_us("plain") / servers)},
                {"call_cpu_us", quartiles(calls / servers)},
                {"message_cpu_us", quartiles((cpu_us("read") - calls) / (2 * servers))},
                {"force_cpu_us", quartiles(cpu_us("forced") - calls)}};
    }

    Json measure_etcd(Run& run, uint32_t rounds) {
        constexpr uint32_t kKeys = 50;
        // A lone client spends about this time on two calls between its commits.
        static constexpr std::chrono::microseconds kIdlePause{400};
        const Samples bare = run.interleave("etcd",
                                            {{"one", [&] { return cas_us(1); }},
                                             {"many", [&] { return cas_us(kKeys); }},
                                             {"idle", [&] { return cas_us(1, kIdlePause); }},
                                             {"killed", [&] { return blocked_ms(SIGKILL); }}},
                                            {rounds});
        // This takes seconds, and varies little.
        const Samples stopped =
            run.interleave("etcd", {{"stopped", [&] { return blocked_ms(SIGSTOP); }}},
                           {std::min(rounds, quick_ ? 1U : 3U)});
        Json json = {
            {"cas_us", quartiles(samples_.of(Load() / "cas"))},
            {"idle_cas_us", quartiles(bare.of("idle"))},
            {"operation_us", quartiles((bare.of("many") - bare.of("one")) / (kKeys - 1.0))},
            {"blocked_after_kill_ms", quartiles(bare.of("killed"))},
            {"blocked_after_stop_ms", quartiles(stopped.of("stopped"))}};
        for (const Load& load : loads_)
            if (load.servers == 1)
                json["decisions"].push_back(
                    {{"clients", load.clients},
                     {"ratio_to_cas_rate", quartiles(samples_.of(load / "decisions") *
                                                     samples_.of(load / "cas") / 1e6)}});
        return json;
    }

    double cas_us(uint32_t keys, std::chrono::microseconds pause = {}) {
        std::vector<double> times(quick_ ? 5 : 25);
        for (double& time : times) {
            std::this_thread::sleep_for(pause);
            time = keys_->compare_and_set(keys);
        }
        return quartiles(times).median;
    }

    // Another coordinator has two servers prepare, and gets this signal. Returns the time until
    // both have finished the transaction.
    double blocked_ms(int signal) {
        const Child coordinator = etcd_rig_->start_client("prepare", ++last_id_);
        coordinator.receive_text();
        if (etcd_rig_->owner().count_at(0).open() != 1 ||
            etcd_rig_->owner().count_at(1).open() != 1)
            throw_error(Errc::failed, "the servers gave up on a coordinator that was alive");
        const double began = now_us();
        coordinator.kill(signal);
        etcd_rig_->settle(2);
        const double blocked = (now_us() - began) / 1000;
        std::filesystem::remove(etcd_rig_->folder() + "/" + std::to_string(last_id_) + ".pool");
        return blocked;
    }

    const bool quick_;
    const std::unique_ptr<ScratchKeys> keys_;  // It outlives the nodes that use it.
    Workloads rig_;
    std::optional<Workloads> etcd_rig_;
    uint32_t last_id_ = RigSetup().servers + 1;
    std::vector<Load> loads_;
    std::vector<Case> cases_;
    Samples samples_;
};

std::string etcd_tables(const Json& json) {
    return "\n" +
           listing(json["etcd"],
                   {{"us for a bare compare-and-set (CAS) in etcd", "cas_us"},
                    {"the same after a pause", "idle_cas_us"},
                    {"us for each further key in its request", "operation_us"},
                    {"ms that SIGKILL of the coordinator blocks", "blocked_after_kill_ms"},
                    {"the same for SIGSTOP", "blocked_after_stop_ms"}}) +
           "\n" +
           table(json["results"],
                 {{"clients", "clients"},
                  {"servers", "participants"},
                  {"votes", "votes"},
                  {"p50 above the log, in CAS", "added_latency_in_cas", as_spread},
                  {"commits in the time of a CAS", "ratio_to_cas_rate", as_spread}}) +
           "\n" +
           table(json["etcd"]["decisions"], {{"clients", "clients"},
                                             {"the same, if one server has voted beforehand",
                                              "ratio_to_cas_rate", as_spread}});
}

}  // namespace

Report measure_load(Run& run, const Options& options, const std::vector<uint32_t>& clients,
                    const std::string& etcd, const std::string& link) {
    const Scratch scratch(usual_directories(options.directory),
                          (etcd.empty() ? 1 : 2) * (RigSetup().servers + 2), kSmallPoolBytes);
    LoadRun load(scratch, options.quick, {clients.begin(), clients.end()}, etcd, {link});
    run.environment().note_medium(scratch, load.medium());
    run.expect_comparisons(etcd.empty() ? 1 : 3);
    Json json = load.measure(run, options.round_count());
    json["link"] = link;
    return run.report(
        json, "The link is " + link +
                  ". p50 runs from the last reply until the client has the outcome. CPU, messages "
                  "and forces "
                  "are those of all nodes for each commit, without etcd's own.\n\n" +
                  table(json["results"], {{"clients", "clients"},
                                          {"servers", "participants"},
                                          {"votes", "votes"},
                                          {"decisions", "decisions"},
                                          {"p50 us", "commit_p50_us"},
                                          {"commits/s", "commits_per_s"},
                                          {"of plain calls", "ratio_to_plain_calls", as_spread},
                                          {"CPU us", "cpu_us_per_commit"},
                                          {"messages", "messages_per_commit"},
                                          {"forces", "forces_per_commit"}}) +
                  "\n" +
                  listing(json, {{"us for a commit with one force and no message", "force_us"},
                                 {"us for a message and its answer", "message_round_trip_us"}}) +
                  "\nus of CPU at both ends\n" +
                  table(json["processor_times"], {{"clients", "clients"},
                                                  {"servers", "participants"},
                                                  {"plain call", "plain_call_cpu_us", as_spread},
                                                  {"in a transaction", "call_cpu_us", as_spread},
                                                  {"message", "message_cpu_us", as_spread},
                                                  {"force", "force_cpu_us", as_spread}}) +
                  (etcd.empty() ? "" : etcd_tables(json)));
}

}  // namespace cinnabar::bench
