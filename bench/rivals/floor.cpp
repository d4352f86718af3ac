// The floor: what a force asks of the hardware. It stores the padded bytes of frames in sequence,
// with one fence for each force, and has no checksum, shared tail or recovery. Before each cell it
// times every copy that the processor has, and takes the fastest.
#include <libpmem.h>

#include "harness/statistics.hpp"
#include "os/dax.hpp"
#include "rivals/floor_copies.hpp"
#include "rivals/lane_engine.hpp"
#include "rivals/mapping.hpp"
#include "rivals/registry.hpp"

namespace cinnabar::bench {

namespace {

constexpr uint32_t kLine = kFrames.align_bytes;

class FloorWorker {
  public:
    FloorWorker(std::byte* area, Lane lane, ModelledLatency modelled, const Clock* clock,
                FloorCopy copy)
        : area_(area), lane_(lane), modelled_(modelled), clock_(clock), copy_(copy) {}

    void append(Bytes record, bool force) {
        const uint64_t bytes = kFrames.framed(record.size());
        std::byte* to = area_ + lane_.take(bytes);
        copy_.store(to, kHeader, record);
        bytes_ += bytes;
        if (!force) return;
        floor_fence();
        ++fences_;
        if (modelled_.any()) [[unlikely]]
            wait_modelled();
    }

    uint64_t fits(uint64_t bytes) const { return lane_.left() / kFrames.framed(bytes); }
    const std::optional<Error>& error() const { return error_; }
    Work work() const {
        Work work;
        work.fences = fences_;
        work.lines = bytes_ / kLine;
        work.medium_bytes = bytes_;
        return work;
    }
    Lane& lane() { return lane_; }

  private:
    static constexpr FloorHeader kHeader = {1, 2, 3, 4};

    void wait_modelled() {
        const uint64_t lines = (bytes_ - modelled_bytes_) / kLine;
        modelled_bytes_ = bytes_;
        const uint64_t wait =
            clock_->ticks_of(modelled_.fence_ns + lines * uint64_t{modelled_.line_ns});
        const uint64_t from = clock_->now();
        while (clock_->now() - from < wait) Clock::pause();
    }

    std::byte* area_;
    Lane lane_;
    ModelledLatency modelled_;
    const Clock* clock_;
    FloorCopy copy_;
    uint64_t bytes_ = 0;
    uint64_t modelled_bytes_ = 0;
    uint64_t fences_ = 0;
    std::optional<Error> error_;
};

class FloorEngine final : public LaneEngine<FloorWorker> {
  public:
    FloorEngine() : LaneEngine(kFrames) {}

    Result<Taken> open(const Setup& setup) override {
        file_.own(setup.path);
        if (auto made = mapping_.create(setup.path, setup.area_bytes); !made) {
            return fail(made.error());
        }
        area_bytes_ = setup.area_bytes;
        modelled_ = setup.modelled;
        clock_ = Clock::calibrated();
        Taken taken;
        taken.domain = pmem_has_auto_flush() == 1 ? Domain::byte : Domain::cache_line;
        taken.emulated = !mapping_.is_pmem();
        taken.may_be_volatile =
            mapping_.is_pmem() && !os::is_reported_persistent(os::File::open_quietly(setup.path));
        taken.counts = Counts::counted;
        taken.say(copy_.name);
        return taken;
    }
    void describe_cell(Taken& taken) const override { taken.say(copy_.name); }

  protected:
    Result<FloorWorker> make_worker(Lane lane) override {
        return FloorWorker(mapping_.data(), lane, modelled_, &clock_, copy_);
    }
    // One thread runs the copies in turns, each further on in the area.
    Result<void> start_area() override {
        constexpr int kRounds = 15;
        constexpr Slice kTurn = {.length_ns = 400'000};
        const uint64_t group = kFrames.framed(records_->bytes_max()) * cell_.records_per_force;
        auto lane = lane_of(area_bytes_, 0, 1, group);
        if (!lane) return fail(lane.error());
        const std::vector<FloorCopy> copies = floor_copies();
        std::vector<std::vector<double>> times(copies.size());
        Cursor cursor(*records_, 0);
        Histogram unused;
        for (int round = 0; round < kRounds; ++round)
            for (size_t i = 0; i < copies.size(); ++i) {
                lane->make_room();
                FloorWorker worker(mapping_.data(), *lane, {}, &clock_, copies[i]);
                const auto done = run_slice<false>(worker, cursor, kTurn, cell_, clock_, unused);
                times[i].push_back(done.thread_ns / static_cast<double>(done.work.records));
                *lane = worker.lane();
            }
        const auto fastest = std::ranges::min_element(
            times, {}, [](const auto& rounds) { return quartiles(std::span(rounds)).median; });
        copy_ = copies[static_cast<size_t>(fastest - times.begin())];
        return {};
    }
    Result<const std::byte*> reopen() override { return reopen_mapping(mapping_, file_.path()); }

  private:
    FileGuard file_;
    Mapping mapping_;
    ModelledLatency modelled_;
    Clock clock_;
    FloorCopy copy_ = floor_copies().front();
};

}  // namespace

std::unique_ptr<Engine> make_floor() {
    return std::make_unique<FloorEngine>();
}

}  // namespace cinnabar::bench
