// The run: starts a worker for each engine, gives them slices in turns, and collects their rows.
#include <algorithm>
#include <cmath>
#include <deque>

#include "base/crc32c_path.hpp"
#include "force/dax_device.hpp"
#include "force/plan.hpp"
#include "force/wire.hpp"
#include "harness/child.hpp"

namespace cinnabar::bench {

namespace {

std::string text_of(const Cell& cell) {
    return (cell.record_bytes == 0 ? "trace" : std::to_string(cell.record_bytes) + " B") + ", " +
           counted(cell.threads, "thread") + ", " + std::to_string(cell.records_per_force) +
           " per force" + (cell.segments == Segments::recycled ? ", recycled" : "");
}

std::string text_of_seconds(double seconds) {
    if (seconds < 90) return std::to_string(std::lround(std::max(seconds, 1.0))) + " s";
    const long halves = std::lround(seconds / 30);
    return std::to_string(halves / 2) + (halves % 2 == 0 ? " min" : ".5 min");
}

// An engine in its worker. A failure costs it one cell: the next one starts a new worker.
class Competitor {
  public:
    Competitor(const EngineInfo& engine, std::string path, const MediumPlace& place, Order opening)
        : info(engine), path_(std::move(path)), file_system_(place.file_system), opening_(opening) {
        opening_.area_bytes = place.area_bytes;
        open();
    }

    // Returns why the engine has no room for the cell, if that is so.
    std::optional<std::string> begin_cell(const Order& order) {
        row = Row{.engine = info.name, .cell = order.cell, .file_system = file_system_};
        try {
            if (!worker_) open();
            row->taken = call(order).taken;
        } catch (const Error& error) {
            if (!worker_ || (error.code != Errc::disk_full && error.code != Errc::full)) {
                fail_cell(error);
                return {};
            }
            row.reset();
            return error.message;
        }
        return {};
    }

    // Runs a slice for the mean, which it returns, and one of half the length for the percentiles.
    double run_slices(uint64_t length_ns, bool counts) {
        try {
            if (row->error) return 0;
            const Reply mean = call({.verb = Verb::slice, .slice = {length_ns, false}});
            if (!counts) return 0;
            row->work += mean.work;
            row->force_ns.merge(
                call({.verb = Verb::slice, .slice = {length_ns / 2, true}}).force_ns);
            return mean.thread_ns / static_cast<double>(mean.work.records);
        } catch (const Error& error) {
            fail_cell(error);
            return 0;
        }
    }

    void verify() {
        try {
            call({.verb = Verb::verify});
            row->verified = true;
        } catch (const Error& error) {
            row->verify_message = error.message;
            worker_.reset();
        }
    }

    const EngineInfo& info;
    Taken opened;
    std::optional<Row> row;  // It is that of the current cell.
    bool has_hung = false;   // Then it is left out, since each attempt would cost a minute.

  private:
    void open() {
        std::error_code ignored;
        if (!is_dax_device(path_)) std::filesystem::remove(path_, ignored);
        worker_.emplace(std::vector<std::string>{kWorkerVerb, info.name, path_});
        try {
            opened = call(opening_).taken;
        } catch (const Error&) {
            worker_.reset();
            throw;
        }
    }

    Reply call(const Order& order) const {
        worker_->send(order);
        const auto reply = worker_->receive<Reply>();
        if (reply.error) throw_error(*reply.error, worker_->receive_text());
        return reply;
    }

    void fail_cell(const Error& error) {
        throw_if_stopped();
        row = Row{
            .engine = info.name, .cell = row->cell, .taken = opened, .file_system = file_system_};
        row->error = error;
        has_hung = error.code == Errc::timed_out;
        worker_.reset();
    }

    const std::string path_, file_system_;
    Order opening_;
    std::optional<Child> worker_;
};

class Conductor {
  public:
    Conductor(Run& run, const ForceBenchOptions& options, Progress& progress)
        : run_(run),
          options_(options),
          plan_(value_of(make_plan(options, cores_allowed()))),
          progress_(progress),
          environment_(run.environment()) {
        if (!options.trace.empty()) trace_sizes_ = value_of(read_trace(options.trace));
        environment_.pinned = true;
        environment_.modelled = options.modelled;
    }

    ForceBenchReport measure() {
        choose_medium();
        choose_disk();
        const MediumPlace& medium = environment_.medium;
        progress_.begins(counted(plan_.cells.size(), "cell") + " of " +
                         counted(plan_.engines.size(), "engine") + ", on " + medium.file_system +
                         " at " + medium.directory + ": about " +
                         text_of_seconds(estimated_s(plan_, medium.area_bytes)));
        if (!medium.remark.empty()) progress_.begins(medium.remark);
        for (const std::string& name : plan_.engines) open_engine(engine_named(name));
        run_.expect_comparisons(plan_.cells.size());
        for (size_t done = 0; done < plan_.cells.size(); ++done) {
            // A quick run gives each cell its share of the time that is left.
            const double now = run_.seconds(),
                         left = plan_.budget_s == 0 ? INFINITY : plan_.budget_s - now;
            if (left <= 0 && done > 0)
                report_.skipped.push_back(
                    {"all", "the quick run ran out of time", plan_.cells[done]});
            else
                measure(plan_.cells[done],
                        now + left / static_cast<double>(plan_.cells.size() - done));
        }
        environment_.seconds = run_.seconds();
        report_.environment = environment_;
        report_.noise = floor_noise_.spread();
        report_.quick = options_.quick;
        report_.slice_ms = plan_.slice_ms;
        report_.trace = options_.trace;
        return std::move(report_);
    }

  private:
    // Returns how many engines run on the disk or beside it, and the areas that they should have.
    std::pair<unsigned, AreaWish> wish_of(bool on_disk) const {
        AreaWish wish{.exactly = options_.area_bytes != 0};
        if (options_.quick) wish = {128 << 20, 16 << 20, wish.exactly};
        if (wish.exactly) wish.memory_bytes = wish.disk_bytes = options_.area_bytes;
        unsigned engines = 0;
        for (const std::string& name : plan_.engines) {
            if (engine_named(name).on_disk != on_disk) continue;
            ++engines;
            wish.beside_bytes += uint64_t{engine_named(name).beside_mib} << 20;
        }
        return {engines, wish};
    }

    void choose_medium() {
        const auto [engines, wish] = wish_of(false);
        if (is_dax_device(options_.directory))
            device_ =
                value_of(ScratchDevice::claim(options_.directory, wish, options_.overwrite_device));
        else
            scratch_.emplace(
                value_of(choose_place(usual_directories(options_.directory), engines, wish)));
        environment_.medium = device_ ? device_->place() : scratch_->place();
    }

    // A machine without a disk that has room still gets its other rows.
    void choose_disk() {
        const auto [engines, wish] = wish_of(true);
        if (engines == 0) return;
        std::vector<std::string> disks = usual_disk_directories(options_.disk_directory);
        if (options_.disk_directory.empty() && scratch_ &&
            !is_memory(scratch_->place().file_system))
            disks.insert(disks.begin(), scratch_->place().directory);
        const auto place = choose_place(disks, engines, wish);
        if (place || !options_.disk_directory.empty())
            environment_.disk = disk_.emplace(value_of(place)).place();
        else
            no_disk_ = disks.empty() ? "no disk here, only memory" : place.error().message;
    }

    std::string reason_to_skip(const EngineInfo& info) const {
        if (info.absent != nullptr) return info.absent;
        if (info.on_disk && !disk_) return no_disk_;
        if (device_ && !info.on_disk && (!info.ours || competitors_.size() >= 2))
            return "a DAX device holds only the floor and one cinnabar engine; see --only";
        if (options_.modelled.any() && !info.models) return "cannot add modelled latency";
        return "";
    }

    // The floor comes first and emulates nothing, so it finds out what the medium is.
    void open_engine(const EngineInfo& info) {
        throw_if_stopped();
        progress_.at(0, std::string("preparing ") + info.name);
        if (const std::string reason = reason_to_skip(info); !reason.empty())
            return report_.skipped.push_back({info.name, reason, {}});
        const std::optional<Scratch>& folder = info.on_disk ? disk_ : scratch_;
        try {
            competitors_.emplace_back(
                info, folder ? *folder / info.name : options_.directory,
                folder ? folder->place() : device_->place(),
                Order{.emulate = info.on_disk ? Emulate::no : environment_.emulate,
                      .modelled = options_.modelled});
        } catch (const Error& error) {
            if (info.ours) throw;
            return report_.skipped.push_back({info.name, error.message, {}});
        }
        if (competitors_.size() > 1) return;
        environment_.floor = competitors_[0].opened.kind();
        if (environment_.floor.emulated && scratch_)
            environment_.emulate = scratch_->emulate(options_.emulate);
    }

    void measure(const Cell& cell, double deadline_s) {
        const auto sizes = cell.record_bytes == 0 ? trace_sizes_ : fixed_sizes(cell.record_bytes);
        Order order{.verb = Verb::configure,
                    .cell = cell,
                    .size_count = static_cast<uint32_t>(sizes.size())};
        std::ranges::copy(sizes, order.sizes.begin());
        std::vector<Case> cases;
        for (Competitor& one : competitors_) {
            if (one.has_hung || !plan_.measures(one.info.name, cell)) continue;
            if (const auto no_room = one.begin_cell(order)) {
                report_.skipped.push_back({one.info.name, *no_room, cell});
                continue;
            }
            const uint64_t slice_ns = uint64_t{plan_.slice_ms_of(one.info.name, cell)} * 1'000'000;
            one.run_slices(slice_ns / 4, false);
            cases.push_back(
                {one.info.name, [&one, slice_ns] { return one.run_slices(slice_ns, true); }});
        }
        bool is_first = true;
        const auto has_time = [&] {
            return std::exchange(is_first, false) || run_.seconds() < deadline_s;
        };
        const Samples samples =
            run_.interleave(text_of(cell), cases, {plan_.rounds, false, has_time});
        const size_t first = report_.rows.size();
        for (Competitor& one : competitors_)
            if (one.row) finish_row(one, samples);
        for (Row& row : std::span(report_.rows).subspan(first))
            for (const Baseline& baseline : kBaselines)
                if (const Row* other = report_.find(baseline.engine, cell);
                    other != nullptr && !other->error && !row.error)
                    row.*baseline.ratio = samples.ratio(row.engine, other->engine);
    }

    void finish_row(Competitor& one, const Samples& samples) {
        Row& row = *one.row;
        if (one.has_hung)
            report_.skipped.push_back(
                {row.engine,
                 "it hung at " + text_of(row.cell) + " and was skipped from then on",
                 {}});
        if (!row.error) {
            one.verify();
            row.round_record_ns = samples.of(row.engine);
            row.record_ns_mean = median(row.round_record_ns);
            row.records_per_s = 1e9 * row.cell.threads / row.record_ns_mean;
            row.bytes_mean =
                static_cast<double>(row.work.bytes) / static_cast<double>(row.work.records);
            if (row.engine == "floor") floor_noise_.add(row.round_record_ns);
        }
        report_.rows.push_back(*std::exchange(one.row, std::nullopt));
    }

    Run& run_;
    const ForceBenchOptions& options_;
    const Plan plan_;
    Progress& progress_;
    Environment& environment_;
    ForceBenchReport report_;
    Noise floor_noise_;
    std::vector<uint32_t> trace_sizes_;
    // These three outlive the workers, whose files they hold.
    std::unique_ptr<ScratchDevice> device_;
    std::optional<Scratch> scratch_, disk_;
    std::string no_disk_;
    std::deque<Competitor> competitors_;
};

std::optional<double> quotient(uint64_t amount, uint64_t count, bool is_known) {
    if (!is_known || amount == 0 || count == 0) return std::nullopt;
    return static_cast<double>(amount) / static_cast<double>(count);
}

}  // namespace

Result<ForceBenchReport> run_force_bench(const ForceBenchOptions& options, Progress& progress) {
    return run_benchmark(progress, [&](Run& run) {
        value_of(check_crc32c_path());
        ForceBenchReport report = Conductor(run, options, progress).measure();
        throw_if_stopped();
        return report;
    });
}

std::optional<double> Row::bytes_written_per_force() const {
    return quotient(work.kernel_bytes, work.forces, taken.domain == Domain::page);
}

std::optional<double> Row::records_per_sync() const {
    return quotient(work.records, work.fences, taken.domain == Domain::page);
}

std::optional<double> Row::processor_ns_per_record() const {
    return quotient(work.processor_ns, work.records, true);
}

bool ForceBenchReport::all_verified() const {
    return std::ranges::all_of(rows, [](const Row& row) { return row.verified || row.error; });
}

const Row* ForceBenchReport::first_failed() const {
    const auto found =
        std::ranges::find_if(rows, [](const Row& row) { return row.error.has_value(); });
    return found == rows.end() ? nullptr : &*found;
}

const Row* ForceBenchReport::find(std::string_view engine, const Cell& cell) const {
    const auto found = std::ranges::find_if(
        rows, [&](const Row& row) { return row.engine == engine && row.cell == cell; });
    return found == rows.end() ? nullptr : &*found;
}

}  // namespace cinnabar::bench
