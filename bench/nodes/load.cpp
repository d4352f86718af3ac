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

// The samples of one row, one for each round, and of what the row is compared with.
struct RowSamples {
    LoadRow row;
    std::vector<Sample> plain = {}, in_log = {}, in_etcd = {};
    std::vector<double> cas_us = {};
};

// The samples for one number of clients.
struct ClientSamples {
    uint32_t clients = 1;
    std::vector<RowSamples> rows = {};
    std::vector<Sample> read = {}, read_and_vote = {};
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

ProcessorTimes processor_times_of(const ClientSamples& samples) {
    std::vector<double> message_us(samples.read.size());
    for (size_t round = 0; round < message_us.size(); ++round)
        message_us[round] = (samples.read[round].cpu_us - samples.read_and_vote[round].cpu_us) / 2;
    return {.clients = samples.clients,
            .plain_call_us = spread_of(samples.rows.front().plain, &Sample::cpu_us),
            .call_us = spread_of(samples.read_and_vote, &Sample::cpu_us),
            .message_us = quartiles(message_us)};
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
        for (const uint32_t clients : counts) {
            ClientSamples& samples = samples_.emplace_back(ClientSamples{clients});
            for (uint32_t servers = 1; servers <= (quick ? 2 : Rig::kServerCount); servers *= 2)
                for (const bool on_reply : {false, true})
                    samples.rows.push_back({{clients, servers, on_reply}});
        }
        const Workload warm_up{&Stub::Write, Rig::kServerCount};
        if (keys_) {
            etcd_rig_.emplace(folder + "/etcd", keys_->options(), stop);
            etcd_rig_->run(warm_up, *counts.rbegin(), 5);
        }
        rig_.run(warm_up, *counts.rbegin(), 5);
    }

    const MediumInfo& medium() { return rig_.medium(); }

    void measure_round() {
        local_.push_back(run(rig_, {&Stub::Write, 0}, 1));
        for (ClientSamples& samples : samples_) {
            samples.read.push_back(run(rig_, {&Stub::Read}, samples.clients));
            samples.read_and_vote.push_back(run(rig_, {&Stub::ReadAndVote}, samples.clients));
            for (RowSamples& row : samples.rows) measure(row);
        }
        if (!etcd_rig_) return;
        constexpr uint32_t kKeys = 50;
        operation_us_.push_back((cas_us(kKeys) - cas_us(1)) / (kKeys - 1));
        killed_ms_.push_back(etcd_rig_->blocked_ms(SIGKILL));
        // This takes seconds, and varies little.
        if (stopped_ms_.size() < (quick_ ? 1 : 3))
            stopped_ms_.push_back(etcd_rig_->blocked_ms(SIGSTOP));
    }

    void report_to(LoadReport& report) const {
        for (const ClientSamples& samples : samples_) {
            for (const RowSamples& row : samples.rows) {
                report.rows.push_back(summarise(row, row.in_log));
                if (etcd_rig_) report.rows.push_back(summarise_etcd(row));
            }
            report.processor_times.push_back(processor_times_of(samples));
        }
        report.force_us = spread_of(local_, &Sample::commit_p50_us);
        report.force_cpu_us = spread_of(local_, &Sample::cpu_us);
        report.round_trip_us = spread_of(samples_.front().read, &Sample::commit_p50_us);
        if (etcd_rig_)
            report.etcd = {quartiles(cas_us_), quartiles(operation_us_), quartiles(killed_ms_),
                           quartiles(stopped_ms_)};
    }

  private:
    // The outcomes of each client's last transaction are delivered after the timed interval. So
    // each client runs enough transactions for that to be a small part.
    Sample run(Rig& rig, const Workload& workload, uint32_t clients) const {
        return rig.run(workload, clients,
                       quick_ ? std::max(50 / clients, 5U) : std::max(200 / clients, 25U));
    }

    double cas_us(uint32_t keys) {
        std::vector<double> times(quick_ ? 5 : 25);
        std::ranges::generate(times, [&] { return keys_->compare_and_set(keys); });
        return quartiles(times).median;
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
    std::vector<ClientSamples> samples_;
    std::vector<Sample> local_;
    std::vector<double> cas_us_, operation_us_, killed_ms_, stopped_ms_;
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
