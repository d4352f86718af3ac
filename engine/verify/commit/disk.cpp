#include "verify/commit/disk.hpp"

#include <algorithm>
#include <utility>

#include "base/check.hpp"
#include "crashkit/sim/sim_world.hpp"
#include "log/engine.hpp"
#include "log/log_core.hpp"

namespace cinnabar::cluster {

namespace {

constexpr uint64_t kSegmentBytes = 32 << 10;

pool::Space first_segments(const pool::Space& all, size_t segments) {
    pool::Space space = all;
    space.segments.resize(segments);
    return space;
}

std::span<std::byte> span_of(const pool::Space& space) {
    auto* const begin = reinterpret_cast<std::byte*>(space.catalogue);
    std::byte* const end = space.segments.back() + space.segment_bytes;
    CNB_CHECK(begin < space.segments.front());
    return {begin, end};
}

log::EngineOptions engine_options() {
    log::EngineOptions options;
    options.spares_max = 2;
    options.parallel_for = sim::run_serially;
    return options;
}

}  // namespace

class SimCore final : public LogCore {
  public:
    SimCore(pool::Pool pool, size_t segments, std::span<const std::byte> left)
        : LogCore(std::move(pool)),
          space_(first_segments(pool_->space(), segments)),
          medium_(restored(span_of(space_), left), pool_->medium().domain) {
        auto engine = log::Engine<sim::SimWorld>::open(space_, medium_, engine_options(), report_);
        CNB_CHECK(engine.has_value());
        CNB_CHECK(start(std::move(*engine)).has_value());
    }

    sim::CrashMedium& medium() { return medium_; }
    // Once it is closed: for the next life. Opening a pool takes longer than a simulated life.
    pool::Pool take_pool() { return std::move(*pool_); }

  private:
    Result<void> unmap() override { return {}; }
    static std::span<std::byte> restored(std::span<std::byte> live,
                                         std::span<const std::byte> left) {
        // With g++ 12, std::ranges::copy would move one byte at a time.
        std::copy_n(left.data(), std::min(live.size(), left.size()), live.data());
        return live;
    }

    const pool::Space space_;
    sim::CrashMedium medium_;
};

Disk::Disk(const std::filesystem::path& file, Domain domain) : file_(file) {
    std::filesystem::remove(file_);
    const auto made = pool::create_pool(
        file_, {.pool_bytes = pool::pool_bytes_min(kSegmentBytes), .segment_bytes = kSegmentBytes});
    CNB_CHECK(made.has_value());
    const Emulate emulate = domain == Domain::page ? Emulate::no : Emulate::cache_line;
    pool_.emplace(pool::Pool::open(file_, {.emulate = emulate}).value());
    const std::span<std::byte> bytes = span_of(first_segments(pool_->space(), kSegmentsMax));
    blank_.assign(bytes.begin(), bytes.end());
}

Disk::~Disk() {
    core_.reset();
    std::error_code ignored;
    std::filesystem::remove(file_, ignored);
}

Log Disk::open() {
    if (core_ != nullptr) {
        CNB_CHECK(core_.use_count() == 1);  // the Log of the last life is gone
        pool_.emplace(core_->take_pool());
    }
    core_ = std::make_shared<SimCore>(std::move(*pool_), segments_,
                                      is_wiped_ && left_.empty() ? blank_ : left_);
    is_wiped_ = false;
    left_ = Copy();
    return LogCore::as_log(core_);
}

void Disk::on_fence(std::function<void()> call) {
    core_->medium().on_crash_point([call = std::move(call)](Site) { call(); });
}

void Disk::fail_next_sync() {
    core_->medium().fail_next_sync();
}

void Disk::lose_power(std::mt19937_64& random) {
    left_ = core_->medium().image_of_power_loss(random);
}

Disk::Copy Disk::copy(std::mt19937_64& random) const {
    return core_->medium().image_of_power_loss(random);
}

void Disk::wipe(size_t segments) {
    segments_ = segments;
    is_wiped_ = true;
    left_ = Copy();
}

}  // namespace cinnabar::cluster
