#include "verify/raft/simulated_pool.hpp"

#include <algorithm>

#include "log/log_core.hpp"
#include "verify/log/life.hpp"

namespace cinnabar::raft_crash {

// It borrows the open file, because opening one takes longer than checking an image.
class SimulatedPool::Core final : public LogCore {
  public:
    explicit Core(SimulatedPool& owner) : LogCore(std::move(owner.pool_.value())), owner_(owner) {
        owner.pool_.reset();
    }
    ~Core() override { owner_.pool_ = std::move(pool_); }

    Result<void> recover() {
        log::EngineOptions options;
        options.spares_max = 2;
        options.parallel_for = sim::run_serially;
        options.wake_forcer = [] { return Result<void>(); };
        auto engine =
            log::Engine<sim::SimWorld>::open(owner_.space_, owner_.medium(), options, report_);
        if (!engine) return fail(std::move(engine.error()));
        owner_.run_requested_forces_ = [opened = engine->get()] {
            opened->force_due(log::Due::requested);
        };
        return start(std::move(*engine));
    }

  private:
    Result<void> unmap() override { return {}; }

    SimulatedPool& owner_;
};

SimulatedPool::SimulatedPool(Domain domain, uint64_t segment_bytes, uint32_t segments)
    : domain_(domain) {
    const std::filesystem::path file = folder_.path() / "pool";
    must(Log::create(file, {pool::pool_bytes_min(segment_bytes, segments), segment_bytes}));
    space_ = pool_.emplace(must(pool::Pool::open(file, {.emulate = Emulate::cache_line}))).space();
    space_.segments.resize(segments);
    memory_ = {reinterpret_cast<std::byte*>(space_.catalogue),
               space_.segments.back() + segment_bytes};
    medium_.emplace(memory_, domain_);
}

Result<Log> SimulatedPool::open() {
    const auto core = std::make_shared<Core>(*this);
    return core->recover().map([&] { return LogCore::as_log(core); });
}

void SimulatedPool::restart_after_power_failure(std::span<const std::byte> image) {
    std::copy_n(image.data(), image.size(), memory_.data());
    medium_.emplace(memory_, domain_);
}

void SimulatedPool::restart_after_kill(const Moment& moment) {
    std::copy_n(moment.bytes.data(), moment.bytes.size(), memory_.data());
    medium_.emplace(memory_, moment.medium).reload();
}

}  // namespace cinnabar::raft_crash
