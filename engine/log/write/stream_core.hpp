// A stream of a pool that is open for writing, as its readers and its engine see it.
#pragma once

#include "log/space/holder.hpp"
#include "log/write/stream_writer.hpp"

namespace cinnabar::log {

template <World W>
class StreamCore final : public ReadableStream {
  public:
    // `start` is the result of recovery, or an empty stream. The other arguments outlive this.
    StreamCore(PoolMedium<W>& medium, SegmentPool<W>& segments, StreamHost& host,
               const WriteOptions& options, const ResolvedStream& start)
        : ReadableStream(start.entry, medium.space().segment_bytes),
          parts_(medium, segments, host, options, start) {
        set_writer(parts_);
        medium.watch_failure(this, [this] { frontiers_.give_up(stream_.medium.failure()); });
    }
    ~StreamCore() override {
        if (stream_.is_alive()) stream_.medium.unwatch_failure(this);
    }

    Result<void> usable() const override { return stream_.usable(); }
    std::shared_ptr<const pool::Space> space() const override {
        return stream_.medium.present_space();
    }
    uint64_t durable() const override { return frames_.durable(); }
    uint64_t published() const override { return frontiers_.published(); }
    uint64_t appended() const override { return tail_.lsn(); }
    uint64_t low_water() const override { return frames_.ring().mark(); }
    uint64_t known_durable() const override { return UINT64_MAX; }
    uint64_t oldest_end() const override {
        if (!stream_.is_alive()) return low_water();
        const std::lock_guard lock(stream_.mutex);
        return (frames_.ring().first() + 1) * span();
    }

    Result<void> wait_durable(Lsn lsn, std::optional<std::chrono::nanoseconds> timeout) override {
        if (auto ok = usable(); !ok) return ok;
        if (lsn.value >= appended()) return fail(never_appended(name(), lsn, appended()));
        if (!frontiers_.wait([&] { return durable() > lsn.value || stream_.has_ended(); }, timeout))
            return fail(Errc::timed_out,
                        "LSN " + std::to_string(lsn.value) + " of stream '" + name() +
                            "' is not durable yet: no thread forced it before the timeout");
        return durable() > lsn.value ? Result<void>() : usable();
    }

    Result<void> on_durable(Lsn lsn, std::function<void(Result<Lsn>)> call) override {
        if (auto ok = usable(); !ok) return ok;
        if (!call) return fail(Errc::invalid_argument, "on_durable: the callback is empty");
        if (lsn.value >= appended()) return fail(never_appended(name(), lsn, appended()));
        announce_at(lsn.value, Frontier::durable, std::move(call));
        return {};
    }

    bool on_frontier_above(uint64_t lsn, Frontier frontier, const Announcement& call) override {
        announce_at(lsn, frontier, call);
        return true;
    }

    void wait_above(uint64_t lsn, Frontier frontier, std::chrono::nanoseconds timeout) override {
        const auto is_over = [&] {
            return (frontier == Frontier::durable ? durable() : published()) > lsn ||
                   stream_.has_ended();
        };
        frontiers_.wait(is_over, timeout);
    }

    Result<Segment> pin(uint64_t lsn) override {
        if (auto ok = stream_.readable(); !ok) return fail(std::move(ok.error()));
        const uint64_t ordinal = lsn / span();
        std::unique_lock lock(stream_.mutex);
        if (ordinal < frames_.ring().first())
            return fail(about_lsn(Errc::below_low_water, lsn, name(),
                                  "was released; read from the low-water mark " +
                                      std::to_string(low_water()) + " on"));
        frames_.ring().pin(ordinal);
        const SegmentId id = frames_.ring().at(ordinal).id;
        lock.unlock();
        std::shared_ptr<const void> held(this, [this, ordinal](const void*) {
            if (stream_.is_alive()) with_ring([&](SegmentRing<W>& ring) { ring.unpin(ordinal); });
        });
        Segment segment = SegmentSource(*space()).in_pool(id, ordinal * span());
        segment.pin = std::move(held);
        return segment;
    }

    // The following are for the engine.
    StreamWriter<W>& parts() { return parts_; }
    template <class Change>
    void with_ring(const Change& change) {
        const OnMemoryShortage waits(OnMemoryShortage::wait);
        const std::lock_guard lock(stream_.mutex);
        change(frames_.ring());
    }
    void release_below(uint64_t mark) {
        with_ring([&](SegmentRing<W>& ring) { ring.release_below(mark); });
    }
    void forget_checkpoint(ServiceId service) {
        const std::lock_guard lock(stream_.mutex);
        tail_.reservations().forget_checkpoint(service);
    }
    // Call it before a mark rises, so that readers in other processes never find a mark above the
    // frontier that they know.
    void share_durable() { frontiers_.share_durable(); }
    // It lacks the service's name, which the stream does not know.
    Holding holding() const {
        const std::lock_guard lock(stream_.mutex);
        const SegmentRing<W>& ring = frames_.ring();
        return {name(), static_cast<uint32_t>(ring.next() - ring.first()), ring.first() * span(),
                (ring.first() + 1) * span(), ring.mark()};
    }
    // No call succeeds afterwards.
    void close() {
        stream_.close();
        frontiers_.give_up(usable().error());
    }

  private:
    void announce_at(uint64_t lsn, Frontier frontier, Announcement call) {
        frontiers_.announce_at(lsn, frontier == Frontier::durable, std::move(call));
        // A thread that failed or closed the stream meanwhile may have missed the callback.
        if (auto ok = usable(); !ok) frontiers_.give_up(ok.error());
    }

    StreamWriter<W> parts_;
    StreamContext<W>& stream_ = parts_.context();
    FrameWriter<W>& frames_ = parts_.frames();
    Frontiers<W>& frontiers_ = frames_.frontiers();
    Tail<W>& tail_ = parts_.tail();
};

}  // namespace cinnabar::log
