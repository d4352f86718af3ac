#include "nodes/load.hpp"

#include <algorithm>
#include <functional>
#include <set>

#include "force/environment.hpp"
#include "force/place.hpp"
#include "nodes/rig.hpp"
#include "nodes/scratch_keys.hpp"
#include "nodes/waiting.hpp"

namespace cinnabar::bench {

namespace {

// A lone client spends about this time on two calls between its commits.
constexpr std::chrono::microseconds kIdlePause{400};

// The samples of one row, one for each round, and of what the row is compared with.
struct RowSamples {
    LoadRow row;
    std::vector<Sample> plain = {}, in_log = {}, in_etcd = {};
    std::vector<double> cas_us = {};
};

// The samples for one number of clients and of servers.
struct CaseSamples {
    uint32_t clients = 1;
    uint32_t servers = 1;
    std::vector<RowSamples> rows = {};
    std::vector<Sample> read = {}, read_and_vote = {}, forced = {};
    std::vector<double> decisions_in_cas = {};
};

std::vector<double> values_of(const std::vector<Sample>& samples, double Sample::*field) {
    std::vector<double> values(samples.size());
    std::ranges::transform(samples, values.begin(), std::mem_fn(field));
    return values;
}

Quartiles spread_of(const std::vector<Sample>& samples, double Sample::*field) {
    return quartiles(values_of(samples, field));
}

LoadRow summarise(const RowSamples& samples, const std::vector<Sample>& own) {
    LoadRow row = samples.row;
    row.commit_p50_us = spread_of(own, &Sample::commit_p50_us);
    row.commits_per_s = spread_of(own, &Sample::per_s);
    row.ratio_to_plain_calls =
        ratio_quartiles(values_of(own, &Sample::per_s), values_of(samples.plain, &Sample::per_s));
    row.cpu_us = spread_of(own, &Sample::cpu_us);
    row.messages = spread_of(own, &Sample::messages).median;
    row.forces = spread_of(own, &Sample::forces).median;
    return row;
}

LoadRow summarise_etcd(const RowSamples& samples) {
    std::vector<double> added, rate;
    for (size_t round = 0; round < samples.in_etcd.size(); ++round) {
        const Sample& own = samples.in_etcd[round];
        const double cas_us = samples.cas_us[round];
        added.push_back((own.commit_p50_us - samples.in_log[round].commit_p50_us) / cas_us);
        rate.push_back(own.per_s * cas_us / 1e6);
    }
    LoadRow row = summarise(samples, samples.in_etcd);
    row.uses_etcd = true;
    row.added_in_cas = quartiles(added);
    row.ratio_to_cas_rate = quartiles(rate);
    return row;
}

ProcessorTimes processor_times_of(const CaseSamples& samples) {
    std::vector<double> plain_us, call_us, message_us, force_us;
    for (size_t round = 0; round < samples.read.size(); ++round) {
        const double calls_us = samples.read_and_vote[round].cpu_us;
        plain_us.push_back(samples.rows.front().plain[round].cpu_us / samples.servers);
        call_us.push_back(calls_us / samples.servers);
        message_us.push_back((samples.read[round].cpu_us - calls_us) / (2 * samples.servers));
        force_us.push_back(samples.forced[round].cpu_us - calls_us);
    }
    return {.clients = samples.clients,
            .servers = samples.servers,
            .plain_call_us = quartiles(plain_us),
            .call_us = quartiles(call_us),
            .message_us = quartiles(message_us),
            .force_us = quartiles(force_us)};
}

class LoadRun {
  public:
    LoadRun(const std::string& folder, const LoadOptions& load, bool quick,
            const StopBySignal& stop)
        : quick_(quick),
          keys_(load.etcd.empty() ? nullptr : std::make_unique<ScratchKeys>(load.etcd)),
          rig_(folder + "/log", {}, stop) {
        std::set<uint32_t> counts(load.clients.begin(), load.clients.end());
        counts.insert(1);
        for (const uint32_t clients : counts)
            for (uint32_t servers = 1; servers <= (quick ? 2 : Rig::kServerCount); servers *= 2)
                samples_.push_back(
                    {clients, servers, {{{clients, servers, false}}, {{clients, servers, true}}}});
        const Workload warm_up{&Stub::Write, Rig::kServerCount};
        if (keys_) {
            etcd_rig_.emplace(folder + "/etcd", keys_->options(), stop);
            etcd_rig_->run(warm_up, *counts.rbegin(), 5);
        }
        rig_.run(warm_up, *counts.rbegin(), 5);
    }

    const MediumInfo& medium() { return rig_.medium(); }

    void measure_round() {
        for (CaseSamples& samples : samples_) measure(samples);
        if (!etcd_rig_) return;
        constexpr uint32_t kKeys = 50;
        operation_us_.push_back((cas_us(kKeys) - cas_us(1)) / (kKeys - 1));
        idle_cas_us_.push_back(cas_us(1, kIdlePause));
        killed_ms_.push_back(etcd_rig_->blocked_ms(SIGKILL));
        // This takes seconds, and varies little.
        if (stopped_ms_.size() < (quick_ ? 1 : 3))
            stopped_ms_.push_back(etcd_rig_->blocked_ms(SIGSTOP));
    }

    void report_to(LoadReport& report) const {
        for (const CaseSamples& samples : samples_) {
            for (const RowSamples& row : samples.rows) {
                report.rows.push_back(summarise(row, row.in_log));
                if (etcd_rig_) report.rows.push_back(summarise_etcd(row));
            }
            report.processor_times.push_back(processor_times_of(samples));
        }
        report.force_us = spread_of(samples_.front().forced, &Sample::commit_p50_us);
        report.round_trip_us = spread_of(samples_.front().read, &Sample::commit_p50_us);
        if (!etcd_rig_) return;
        report.etcd = {quartiles(cas_us_),    quartiles(idle_cas_us_), quartiles(operation_us_),
                       quartiles(killed_ms_), quartiles(stopped_ms_),  {}};
        for (const CaseSamples& samples : samples_)
            if (samples.servers == 1)
                report.etcd->decisions_in_cas[samples.clients] =
                    quartiles(samples.decisions_in_cas);
    }

  private:
    // The outcomes of each client's last transaction are delivered after the timed interval. So
    // each client runs enough transactions for that to be a small part.
    Sample run(Rig& rig, const Workload& workload, uint32_t clients) const {
        return rig.run(workload, clients,
                       quick_ ? std::max(50 / clients, 5U) : std::max(200 / clients, 25U));
    }

    double cas_us(uint32_t keys, std::chrono::microseconds pause = {}) {
        std::vector<double> times(quick_ ? 5 : 25);
        for (double& time : times) {
            std::this_thread::sleep_for(pause);
            time = keys_->compare_and_set(keys);
        }
        return quartiles(times).median;
    }

    void measure(CaseSamples& samples) {
        const uint32_t clients = samples.clients, servers = samples.servers;
        samples.read.push_back(run(rig_, {&Stub::Read, servers}, clients));
        samples.read_and_vote.push_back(run(rig_, {&Stub::ReadAndVote, servers}, clients));
        const Workload forced{
            .method = &Stub::ReadAndVote, .servers = servers, .writes_at_coordinator = true};
        samples.forced.push_back(run(rig_, forced, clients));
        for (RowSamples& row : samples.rows) measure(row);
        if (!etcd_rig_ || servers > 1) return;
        const Workload commits{.method = &Stub::WriteAndVote, .times_only_commits = true};
        const double per_s = run(*etcd_rig_, commits, clients).per_s;
        samples.decisions_in_cas.push_back(per_s * cas_us(1) / 1e6);
    }

    void measure(RowSamples& samples) {
        const LoadRow& row = samples.row;
        const Workload writes{row.votes_on_reply ? &Stub::WriteAndVote : &Stub::Write, row.servers};
        samples.plain.push_back(run(rig_, {&Stub::Empty, row.servers}, row.clients));
        samples.in_log.push_back(run(rig_, writes, row.clients));
        if (!etcd_rig_) return;
        samples.cas_us.push_back(cas_us_.emplace_back(cas_us(1)));
        samples.in_etcd.push_back(run(*etcd_rig_, writes, row.clients));
    }

    const bool quick_;
    const std::unique_ptr<ScratchKeys> keys_;  // It outlives the nodes that use it.
    Rig rig_;
    std::optional<Rig> etcd_rig_;
    std::vector<CaseSamples> samples_;
    std::vector<double> cas_us_, idle_cas_us_, operation_us_, killed_ms_, stopped_ms_;
};

}  // namespace

Result<LoadReport> run_load_bench(const NodesBenchOptions& options, const LoadOptions& load,
                                  Progress& progress) {
    return run_until_signal([&](const StopBySignal& stop) {
        const double began = now_us();
        LoadReport report;
        report.environment = find_environment(Clock::calibrated());
        report.rounds = options.round_count();
        const unsigned pools = (load.etcd.empty() ? 1 : 2) * (Rig::kServerCount + 2);
        const MediumPlace place = or_throw(place_for_pools(options, pools));
        const auto scratch = or_throw(ScratchDirectory::make(place.directory));
        LoadRun run(scratch.path(), load, options.quick, stop);
        note_medium(report.environment, place, Emulate::cache_line, run.medium());
        report.medium = run.medium().sentence();
        for (uint32_t round = 0; round < report.rounds; ++round) {
            progress.at(static_cast<double>(round) / report.rounds, "commits");
            run.measure_round();
        }
        run.report_to(report);
        report.environment.seconds = (now_us() - began) / 1e6;
        return report;
    });
}

}  // namespace cinnabar::bench
