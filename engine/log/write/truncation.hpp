// Discards the end of a stream in place. Each line of the range becomes a close frame, so the LSNs
// stay in use and readers pass over them.
//
// Overwriting durable frames is not atomic. So the range is first recorded in the stream's line of
// the catalogue, and recovery finishes a truncation that it finds there.
#pragma once

#include "log/read/segment_source.hpp"
#include "log/write/pool_medium.hpp"

namespace cinnabar::log {

template <World W>
class Truncation {
  public:
    Truncation(PoolMedium<W>& medium, uint32_t stream, format::LsnRange range,
               Maintenance& maintenance)
        : medium_(medium),
          stream_(stream),
          line_(*medium.space().line_of(stream)),
          range_(range),
          maintenance_(maintenance) {}

    // The whole range must be durable. It counts as discarded once this returns.
    Result<void> begin() {
        if (auto done = medium_.use_feature(format::kTruncationFeature); !done) return done;
        store(line_.durable, format::register_slot(medium_.id(), stream_, range_.end));
        store(line_.truncating, format::register_slot(medium_.id(), ~stream_, range_.begin));
        return count_and_persist();
    }

    // Overwrites what the segment holds of the range, except its link.
    Result<void> overwrite(SegmentId id, uint64_t base_lsn) {
        const auto life = life_of(*medium_.present_space(), id.segment, id.generation, base_lsn);
        const uint64_t begin = std::max(range_.begin, life.base_lsn + format::kLineBytes);
        const uint64_t end = std::min(range_.end, life.end_lsn());
        if (begin >= end) return {};
        std::byte* const first = const_cast<std::byte*>(life.base) + life.offset_of(begin);
        for (uint64_t lsn = begin; lsn < end; lsn += format::kLineBytes) {
            const FrameWords words{format::words_of(format::discarded_line(life.generation, lsn))};
            medium_.raw().store_frame(Site::discard_store, first + (lsn - begin), words, {},
                                      life.seed, StoreKind::cached);
        }
        maintenance_.bytes += end - begin;
        return medium_.persist({Site::discard_flush, Site::discard_fence}, first, end - begin,
                               maintenance_);
    }

    Result<void> finish() {
        store(line_.truncating, {});
        return count_and_persist();
    }

  private:
    void store(format::RegisterSlot& to, const format::RegisterSlot& slot) {
        medium_.raw().store8(Site::intent_store, &to.value, slot.value);
        medium_.raw().store8(Site::intent_store, &to.sum, slot.sum);
    }

    Result<void> count_and_persist() {
        medium_.raw().store8(Site::intent_store, &line_.truncations, line_.truncations + 1);
        return medium_.persist({Site::intent_flush, Site::intent_fence}, &line_, sizeof line_,
                               maintenance_);
    }

    PoolMedium<W>& medium_;
    const uint32_t stream_;
    format::StreamLine& line_;
    const format::LsnRange range_;
    Maintenance& maintenance_;
};

}  // namespace cinnabar::log
