#include "nodes/load.hpp"

#include <algorithm>
#include <functional>
#include <set>

#include "force/environment.hpp"
#include "force/place.hpp"
#include "nodes/rig.hpp"
#include "nodes/waiting.hpp"

namespace cinnabar::bench {

namespace {

// The samples of one row, one for each round, and of what the row is compared with.
struct RowSamples {
    LoadRow row;
    std::vector<Sample> own = {}, plain = {};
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

LoadRow summarise(const RowSamples& samples) {
    LoadRow row = samples.row;
    row.commit_p50_us = spread_of(samples.own, &Sample::commit_p50_us);
    row.commits_per_s = spread_of(samples.own, &Sample::per_s);
    row.ratio_to_plain_calls = ratio_quartiles(values_of(samples.own, &Sample::per_s),
                                               values_of(samples.plain, &Sample::per_s));
    row.cpu_us = spread_of(samples.own, &Sample::cpu_us);
    row.messages = spread_of(samples.own, &Sample::messages).median;
    row.forces = spread_of(samples.own, &Sample::forces).median;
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
        : quick_(quick), rig_(folder, stop) {
        std::set<uint32_t> counts(load.clients.begin(), load.clients.end());
        counts.insert(1);
        for (const uint32_t clients : counts) {
            ClientSamples& samples = samples_.emplace_back(ClientSamples{clients});
            for (uint32_t servers = 1; servers <= (quick ? 2 : Rig::kServerCount); servers *= 2)
                for (const bool on_reply : {false, true})
                    samples.rows.push_back({{clients, servers, on_reply}});
        }
        run({&Stub::Write, Rig::kServerCount}, *counts.rbegin());  // This warms the nodes up.
    }

    const MediumInfo& medium() { return rig_.medium(); }

    void measure_round() {
        local_.push_back(run({&Stub::Write, 0}, 1));
        for (ClientSamples& samples : samples_) {
            samples.read.push_back(run({&Stub::Read}, samples.clients));
            samples.read_and_vote.push_back(run({&Stub::ReadAndVote}, samples.clients));
            for (RowSamples& row : samples.rows) measure(row);
        }
    }

    void report_to(LoadReport& report) const {
        for (const ClientSamples& samples : samples_) {
            for (const RowSamples& row : samples.rows) report.rows.push_back(summarise(row));
            report.processor_times.push_back(processor_times_of(samples));
        }
        report.force_us = spread_of(local_, &Sample::commit_p50_us);
        report.round_trip_us = spread_of(samples_.front().read, &Sample::commit_p50_us);
    }

  private:
    // The outcomes of each client's last transaction are delivered after the timed interval. So
    // each client runs enough transactions for that to be a small part.
    Sample run(const Workload& workload, uint32_t clients) {
        return rig_.run(workload, clients,
                        quick_ ? std::max(50 / clients, 5U) : std::max(200 / clients, 25U));
    }

    void measure(RowSamples& samples) {
        const LoadRow& row = samples.row;
        const Method method = row.votes_on_reply ? &Stub::WriteAndVote : &Stub::Write;
        samples.plain.push_back(run({&Stub::Empty, row.servers}, row.clients));
        samples.own.push_back(run({method, row.servers}, row.clients));
    }

    const bool quick_;
    Rig rig_;
    std::vector<ClientSamples> samples_;
    std::vector<Sample> local_;
};

}  // namespace

Result<LoadReport> run_load_bench(const NodesBenchOptions& options, const LoadOptions& load,
                                  Progress& progress) {
    return run_until_signal([&](const StopBySignal& stop) {
        const double began = now_us();
        LoadReport report;
        report.environment = find_environment(Clock::calibrated());
        report.rounds = options.round_count();
        const MediumPlace place = or_throw(place_for_pools(options, Rig::kServerCount + 1));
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
