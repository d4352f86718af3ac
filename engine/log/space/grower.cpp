#include "log/space/grower.hpp"

#include <algorithm>

#include "base/refused_resource.hpp"
#include "format/codec.hpp"
#include "os/thread.hpp"
#include "pool/file/growth.hpp"

namespace cinnabar::log {

namespace {

// A step adds a quarter of the pool, within these bounds.
constexpr uint64_t kStepBytesMin = uint64_t{8} << 20;
constexpr uint64_t kStepBytesMax = uint64_t{256} << 20;

uint64_t segments_of(const format::Superblock& superblock) {
    uint64_t count = 0;
    for (uint32_t i = 0; i < superblock.extent_count; ++i)
        count += superblock.extents[i].segment_count;
    return count;
}

}  // namespace

void Grower::stop() {
    std::unique_lock lock(mutex_);
    is_stopped_ = true;
    std::thread last = std::move(thread_);
    lock.unlock();
    if (last.joinable()) last.join();
}

Result<void> Grower::grow_to(uint64_t pool_bytes) {
    const std::lock_guard lock(growing_);
    return grow_locked(pool_bytes);
}

// A growth that was interrupted may have left a longer file without its segments, so the same size
// is not always a request for nothing.
Result<void> Grower::grow_locked(uint64_t pool_bytes) {
    return catch_refusal("grow the pool", [&]() -> Result<void> {
        const auto bytes =
            pool_.check_content().and_then([&] { return pool_.check_growth(pool_bytes); });
        if (!bytes) return fail(bytes.error());
        const auto space = target_->space();
        const uint64_t segments = segments_of(pool::with_extents_for(pool_.superblock(), *bytes));
        const bool has_grown = (format::superblock_of(*space->catalogue).incompatible_features &
                                format::kGrownFeature) != 0;
        if (*bytes == pool_.file_bytes() && (!has_grown || segments <= space->segments.size()))
            return {};
        if (auto prepared = target_->prepare_growth(); !prepared) return prepared;
        const auto grown = pool_.grow(*space, *bytes);
        if (!grown) return fail(grown.error());
        if (on_mapped_) on_mapped_(*grown);
        return target_->add_segments(*grown);
    });
}

// The caller holds growing_. Returns true if `needed` segments can be had now, or more than before.
bool Grower::step(uint64_t needed) {
    const auto space = target_->space();
    const uint64_t total = space->segments.size();
    const uint64_t present = pool_.file_bytes();
    const uint64_t most =
        segments_of(pool::with_extents_for(pool_.superblock(), std::max(max_bytes_, present)));
    const uint64_t lacking =
        std::max<uint64_t>(needed - std::min<uint64_t>(needed, target_->segments_open()), 1);
    is_at_max_ = most <= total;
    if (total + lacking > most) return false;

    // The margin covers the alignment of a new extent, and libpmemobj's headers before it.
    const uint64_t least =
        lacking * space->segment_bytes + lacking * space->segment_bytes / 1024 + kStepBytesMin / 2;
    const auto grow_by = [&](uint64_t bytes) {
        return grow_locked(std::max(present, std::min(present + bytes, max_bytes_)));
    };
    auto done = grow_by(std::max(least, std::clamp(present / 4, kStepBytesMin, kStepBytesMax)));
    if (!done && done.error().code == Errc::disk_full) done = grow_by(least);
    const std::lock_guard lock(mutex_);
    failure_ = done ? "" : done.error().message;
    return done && pool_.file_bytes() + target_->space()->segments.size() > present + total;
}

bool Grower::make_room(uint32_t total, uint64_t needed) {
    const std::lock_guard lock(growing_);
    return target_->space()->segments.size() > total || step(needed);
}

// The default threshold of on_low_space is higher, so releasing comes before growing.
bool Grower::is_short() const {
    const auto space = target_->space();
    const uint64_t wanted =
        std::min<uint64_t>(space->segments.size() / 5, kStepBytesMax / space->segment_bytes);
    return target_->segments_open() < std::max<uint64_t>(wanted, 1);
}

// If the system refuses the thread, the pool grows when an append needs it.
void Grower::look_ahead() {
    if (is_at_max_ || !is_short()) return;
    const std::lock_guard lock(mutex_);
    if (is_stopped_ || is_thread_busy_) return;
    if (thread_.joinable()) thread_.join();
    auto started = os::start_thread([this] {
        (void)catch_refusal("grow the pool", [this]() -> Result<void> {
            const std::lock_guard growing(growing_);
            if (is_short()) step(1);
            return {};
        });
        const std::lock_guard finished(mutex_);
        is_thread_busy_ = false;
    });
    is_thread_busy_ = started.has_value();
    if (started) thread_ = std::move(*started);
}

std::string Grower::why_not() const {
    const std::lock_guard lock(mutex_);
    if (!failure_.empty()) return "; the pool could not grow: " + failure_;
    return "; the pool grows by itself up to " + size_text(max_bytes_);
}

}  // namespace cinnabar::log
