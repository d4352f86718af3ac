// Writes runs: large records, and batches that are longer than the largest frame.
//
// A run is written after the tail, in segments that the ring does not list yet. Its thread has
// claimed the tail, so other writers wait. It does not hold the lock, so readers and releases go
// on. A run ends in one of two ways:
//   - It is committed. The tail and the frontiers move over it in one step, so no frame ever
//     records a durable LSN within it.
//   - It is abandoned. Its frames are erased as recovery would erase them, and its LSNs, which were
//     never durable, are used again.
// If the stream has failed or closed, nothing is erased, and the tail stays claimed. A writer that
// found the stream usable a moment ago would otherwise mix its frames with those of the run.
// A large record is a run frame and pieces. The run frame holds the length, so it is stored last.
#pragma once

#include "log/write/frame_buffer.hpp"
#include "log/write/tail.hpp"

namespace cinnabar::log {

struct Batch {
    std::span<const Bytes> records;
    const BatchOptions& options;
    std::span<Lsn> lsns;
    bool has_run_frame = false;  // The batch is atomic, and has more than one record.

    NewFrame frame_of(size_t index) const {
        NewFrame frame = NewFrame::record(records[index].size(), options);
        if (options.labels.empty()) return frame;
        frame.service = options.labels[index].service.value;
        frame.kind = options.labels[index].kind;
        return frame;
    }
};

Error too_large(uint64_t record_bytes);

template <World W>
class RunWriter {
  public:
    using M = typename W::Medium;

    RunWriter(StreamContext<W>& stream, FrameWriter<W>& frames, Tail<W>& tail)
        : stream_(stream), frames_(frames), tail_(tail) {}

    // `prefix` is empty, or the CarriedPrefix of a relocated record.
    Result<Lsn> append_large(std::span<const Bytes> parts, NewFrame frame,
                             std::optional<Lsn> previous, Bytes prefix = {}) {
        const OnMemoryShortage waits(OnMemoryShortage::wait);
        const bool is_copy = !prefix.empty();
        const uint64_t head_lines = is_copy ? 2 : 1;
        if (auto begun = begin(head_lines,
                               [&](Fit& fit) { fit_large(fit, head_lines, frame.payload_bytes); });
            !begun)
            return fail(std::move(begun.error()));
        auto lsn = lines_back_to(previous, run_.begin).and_then([&](uint32_t lines) {
            frame.back_lines = lines;
            return write_large(parts, frame, prefix);
        });
        if (!lsn) return abandon(std::move(lsn.error()));
        if (!is_copy) count_record(frame.payload_bytes);
        run_.has_crossed &= !is_copy;  // A relocation knows that space is low.
        return commit(frame.forced && !is_copy, *lsn);
    }

    Result<Lsn> append_batch(const Batch& batch) {
        const OnMemoryShortage waits(OnMemoryShortage::wait);
        const uint64_t first = batch.records.front().size();
        const auto begun =
            begin(batch.has_run_frame || is_large(first) ? 1 : lines_for(first), [&](Fit& fit) {
                if (batch.has_run_frame) fit_frame(fit, 1);
                for (const Bytes& record : batch.records)
                    is_large(record.size()) ? fit_large(fit, 1, record.size())
                                            : fit_frame(fit, lines_for(record.size()));
            });
        if (!begun) return fail(begun.error());
        auto last = write_batch(batch);
        if (!last) return abandon(std::move(last.error()));
        return commit(batch.options.durability == Durability::forced, *last);
    }

    // These three write a record in several calls, which may come from different threads.
    Result<void> begin_record(const NewFrame& frame, std::optional<Lsn> previous) {
        const OnMemoryShortage waits(OnMemoryShortage::wait);
        if (auto begun = begin(1, [&](Fit& fit) { fit_frame(fit, 1); }); !begun) return begun;
        run_.frame = frame;
        auto head = lines_back_to(previous, run_.begin).and_then([&](uint32_t lines) {
            run_.frame.back_lines = lines;
            return place_run_frame(1);
        });
        if (!head) return abandon(std::move(head.error()));
        run_.head = *head;
        return {};
    }

    Result<void> continue_record(Bytes bytes) {
        const OnMemoryShortage waits(OnMemoryShortage::wait);
        Result<void> done = stream_.writable();
        run_.frame.payload_bytes += bytes.size();
        if (done && run_.frame.payload_bytes > kLargeRecordBytesMax)
            done = fail(too_large(run_.frame.payload_bytes));
        if (!done) return abandon(std::move(done.error()));
        tail_.take_over();
        done = write_pieces({&bytes, 1}, bytes.size());
        buffer_.flush();
        // Only this thread's fence covers its stores.
        if (!stream_.is_page_domain && !M::mutant(Mutant::pieces_not_fenced)) {
            stream_.medium.raw().fence(Site::run_fence);
            ++run_.work.fences;
        }
        return done ? done : abandon(std::move(done.error()));
    }

    Result<Lsn> finish_record() {
        const OnMemoryShortage waits(OnMemoryShortage::wait);
        if (auto ok = stream_.forceable(); !ok) return abandon(std::move(ok.error()));
        store_run_frame(run_.head, run_.frame, {});
        count_record(run_.frame.payload_bytes);
        return commit(run_.frame.forced, Lsn{run_.begin});
    }

    // Takes the run back, and returns the error that the caller reports.
    tl::unexpected<Error> abandon(Error error) {
        const OnMemoryShortage waits(OnMemoryShortage::wait);
        if (!stream_.is_alive()) return fail(std::move(error));
        const uint64_t written = run_.end - run_.begin;
        std::unique_lock lock(stream_.mutex);
        // Frames that were not erased could be recovered after later ones.
        const bool is_clean = !stream_.usable() || erase();
        if (!is_clean) stream_.close();
        frames_.pages().rewind();
        take_back(run_.tail);
        lock.unlock();
        if (!is_clean) frames_.frontiers().give_up(stream_.usable().error());
        frames_.frontiers().wake();
        if (error.code != Errc::full) return fail(std::move(error));
        return fail(tail_.full("the record was abandoned after " + std::to_string(written) +
                               " bytes of the log, because no further segment is available"));
    }

  private:
    // Counts the new segments that frames need.
    struct Fit {
        uint64_t room = 0;  // The lines that are left in the present segment.
        uint64_t segments = 0;
    };

    struct Run {
        uint64_t tail = 0;  // The tail word to restore if the run is abandoned.
        uint64_t begin = 0;
        uint64_t end = 0;
        std::deque<LiveSegment> segments;  // The ring's last one, and then the new ones.
        uint32_t promised = 0;             // Further segments that the run may take.
        bool has_crossed = false;
        CounterStripes::Work work;
        Place head;  // This and the next describe a record that is written in several calls.
        NewFrame frame;
    };

    bool is_large(uint64_t bytes) const { return bytes > stream_.record_bytes_max; }
    uint64_t room() const {
        return (run_.segments.back().base_lsn + stream_.span - run_.end) / format::kLineBytes;
    }
    // The payload of the next piece, if `left` bytes remain and the segment has `lines` lines.
    uint64_t piece_bytes(uint64_t left, uint64_t lines) const {
        const uint64_t most = std::min(left, stream_.record_bytes_max);
        return lines == 0 ? most
                          : std::min(most, lines * format::kLineBytes - format::kHeaderBytes);
    }
    void fit_frame(Fit& fit, uint64_t lines) const {
        // The link takes one line of a new segment.
        if (lines > fit.room) fit = {stream_.span / format::kLineBytes - 1, fit.segments + 1};
        fit.room -= lines;
    }
    void fit_large(Fit& fit, uint64_t head_lines, uint64_t size) const {
        fit_frame(fit, head_lines);
        for (uint64_t bytes = 0; size != 0; size -= bytes) {
            bytes = piece_bytes(size, fit.room);
            fit_frame(fit, lines_for(bytes));
        }
    }
    void count_record(uint64_t bytes) {
        ++run_.work.records;
        run_.work.payload_bytes += bytes;
    }

    // Obtains the segments that `frames` counts, and room for the first frame. After an error there
    // is no run. The tail stays claimed if the stream has ended, as after a failure of the pool.
    Result<void> begin(uint64_t first_lines, const std::function<void(Fit&)>& frames) {
        for (;;) {
            if (auto over = tail_.await_unclaimed(); !over) return over;
            const uint32_t total = stream_.segments.total();
            std::unique_lock lock(stream_.mutex);
            if (tail_.is_claimed()) continue;
            const uint64_t tail = tail_.guard();
            Fit fit{tail_.lines_left(tail)};
            frames(fit);
            auto begun = claim(tail, first_lines, fit.segments);
            if (begun) return begun;
            if (begun.error().code != Errc::full) {
                take_back(tail);
                return begun;
            }
            end(tail);
            lock.unlock();
            if (stream_.host.grow(total, fit.segments)) continue;
            const std::string needs =
                "the append needs " + std::to_string(fit.segments) +
                " more segments, which are not available (a smaller one may fit): ";
            return fail(tail_.full((fit.segments == 0 ? "" : needs) + stream_.segments.why_none()));
        }
    }

    // The caller holds the lock, and has guarded the tail.
    Result<void> claim(uint64_t tail, uint64_t first_lines, uint64_t segments) {
        CNB_CHECK(run_.segments.empty() && run_.promised == 0, {"promised", run_.promised});
        const auto wanted = static_cast<uint32_t>(std::min<uint64_t>(segments, INT32_MAX));
        if (frames_.ring().next() + segments > Tail<W>::kOrdinalsMax ||
            !tail_.reservations().give_up_room(wanted))
            return fail(Errc::full, "");
        run_.promised = wanted;
        // A reader in another process may pass this pad and link, so they are never taken back.
        if (first_lines > tail_.lines_left(tail)) {
            auto opened = take_segment().and_then(
                [&](SegmentId id) { return tail_.open_next(id, tail, Tail<W>::kGuard); });
            if (!opened) return opened;
        }
        run_.begin = run_.end = tail_.lsn();
        run_.tail = tail_.word_for(run_.begin);
        run_.segments.push_back(frames_.ring().at(frames_.ring().next() - 1));
        tail_.claim(0);
        return {};
    }

    // The caller holds the lock.
    Result<SegmentId> take_segment() {
        const uint32_t promised = std::min(run_.promised, 1U);
        auto id = stream_.segments.take(promised != 0 ? Reach::kept_back : Reach::open, promised, 0,
                                        stream_.maintenance);
        if (id) run_.promised -= promised;
        run_.has_crossed = true;
        return id;
    }

    // After an error of this or the next methods, the caller must abandon the run.
    Result<Place> place(uint64_t lines) {
        while (lines > room()) {
            buffer_.flush();
            frames_.pages().write_behind({frames_.durable(), run_.end}, &run_.segments);
            const uint32_t total = stream_.segments.total();
            auto crossed = cross();
            if (!crossed && (crossed.error().code != Errc::full || !stream_.host.grow(total, 1)))
                return fail(std::move(crossed.error()));
        }
        const Place taken{&run_.segments.back(), run_.end, lines};
        run_.end = taken.end();
        run_.work.bytes += taken.size();
        return taken;
    }

    Result<void> cross() {
        const std::lock_guard lock(stream_.mutex);
        if (frames_.ring().next() + run_.segments.size() > Tail<W>::kOrdinalsMax)
            return fail(Errc::full, "");
        const auto id = take_segment();
        if (!id) return fail(id.error());
        const LiveSegment& last = run_.segments.back();
        const Place pad{&last, run_.end, room()};
        const LiveSegment& next =
            run_.segments.emplace_back(frames_.ring().describe(*id, pad.end()));
        run_.end = next.base_lsn + format::kLineBytes;
        return frames_.attach(last.id, pad, next);
    }

    Result<Place> place_run_frame(uint64_t lines) {
        buffer_.flush();
        return stream_.medium.use_feature(format::kRunsFeature).and_then([&] {
            return place(lines);
        });
    }
    // `frame` describes a large record. Its length is 0 for an atomic batch.
    void store_run_frame(const Place& head, NewFrame frame, Bytes prefix) {
        buffer_.flush();
        const format::RunPayload payload{run_.end, frame.payload_bytes};
        const Bytes parts[] = {std::as_bytes(std::span(&payload, 1)), prefix};
        frame.type = format::FrameType::run;
        frame.payload_bytes = sizeof payload + prefix.size();
        frames_.store(head, frame, parts, Site::run_store, StoreKind::non_temporal);
    }
    Result<Lsn> write_frame(const NewFrame& frame, std::span<const Bytes> parts) {
        // On a disk, the small records of a long batch must not take a system call each.
        const StoreKind kind = stream_.is_page_domain ? StoreKind::cached : StoreKind::non_temporal;
        return place(lines_for(frame.payload_bytes)).map([&](const Place& taken) {
            buffer_.store(taken, frame, parts, kind);
            return Lsn{taken.lsn};
        });
    }

    // `size` is the sum of the parts.
    Result<void> write_pieces(std::span<const Bytes> parts, uint64_t size) {
        std::vector<Bytes> of_piece;
        Bytes rest;
        for (auto part = parts.begin(); size != 0;) {
            const NewFrame frame{format::FrameType::piece, piece_bytes(size, room())};
            of_piece.clear();
            for (uint64_t missing = frame.payload_bytes; missing != 0;) {
                while (rest.empty()) rest = *part++;
                of_piece.push_back(rest.first(std::min<uint64_t>(missing, rest.size())));
                rest = rest.subspan(of_piece.back().size());
                missing -= of_piece.back().size();
            }
            if (auto lsn = write_frame(frame, of_piece); !lsn) return fail(std::move(lsn.error()));
            size -= frame.payload_bytes;
        }
        return {};
    }

    Result<Lsn> write_large(std::span<const Bytes> parts, const NewFrame& frame, Bytes prefix) {
        const auto head = place_run_frame(prefix.empty() ? 1 : 2);
        if (!head) return fail(head.error());
        return write_pieces(parts, frame.payload_bytes).map([&] {
            store_run_frame(*head, frame, prefix);
            return Lsn{head->lsn};
        });
    }

    // Returns the LSN of the last record.
    Result<Lsn> write_batch(const Batch& batch) {
        const auto head = batch.has_run_frame ? place_run_frame(1) : Place();
        if (!head) return fail(head.error());
        Result<Lsn> lsn;
        NewFrame frame;
        for (size_t i = 0; i < batch.records.size(); ++i) {
            frame = batch.frame_of(i);
            lsn = is_large(frame.payload_bytes) ? write_large({&batch.records[i], 1}, frame, {})
                                                : write_frame(frame, {&batch.records[i], 1});
            if (!lsn) return lsn;
            if (!batch.lsns.empty()) batch.lsns[i] = *lsn;
            count_record(frame.payload_bytes);
        }
        buffer_.flush();
        frame.payload_bytes = 0;
        if (batch.has_run_frame) store_run_frame(*head, frame, {});
        return lsn;
    }

    // On persistent memory the run was stored past the caches, and is durable at return even if it
    // is lazy. It returns `lsn`.
    Result<Lsn> commit(bool forced, Lsn lsn) {
        Frontiers<W>& frontiers = frames_.frontiers();
        const uint64_t from = run_.begin, to = run_.end;
        CNB_CHECK(tail_.is_claimed() && from == tail_.lsn() && from < to, {"from", from},
                  {"to", to});
        const bool has_crossed = run_.has_crossed, is_fenced = !stream_.is_page_domain;
        CounterStripes::Work work = run_.work;
        work.forces = forced ? 1 : 0;
        frontiers.wait([&] { return frontiers.published() >= from; });
        if (is_fenced) {  // One fence covers the run and the lazy frames before it.
            work.lines += frames_.flush_range(Site::forcer_flush, frontiers.durable(), from);
            stream_.medium.raw().fence(Site::run_fence);
            ++work.fences;
            work.lines += work.bytes / format::kLineBytes;
            frontiers.raise_durable(from);
        }
        {
            const std::lock_guard lock(stream_.mutex);
            for (size_t i = 1; i < run_.segments.size(); ++i) frames_.ring().push(run_.segments[i]);
            end(tail_.word_for(to));
        }
        frontiers.publish(from, (to - from) / format::kLineBytes, is_fenced);
        if (is_fenced) frontiers.share(to);
        const bool must_sync = !is_fenced && (forced || stream_.has_failed_write());
        const Result<void> done = must_sync ? frames_.settle(to, work) : Result<void>();
        frames_.count(work);
        if (has_crossed) stream_.host.crossed(stream_.name);
        return done.map([lsn] { return lsn; });
    }

    // The caller holds the lock. The run frame has not been stored, so a crash at any point
    // discards the run too. Of a batch that is not atomic, the first records may survive it.
    Result<void> erase() {
        for (; run_.segments.size() > 1; run_.segments.pop_back()) {
            const uint32_t segment = run_.segments.back().id.segment;
            if (M::mutant(Mutant::abandoned_segments_kept))
                stream_.segments.give_back(segment);
            else if (auto done = stream_.segments.renew(segment, stream_.maintenance); !done)
                return done;
        }
        const LiveSegment& first = run_.segments.front();
        const uint64_t length = std::min(run_.end, first.base_lsn + stream_.span) - run_.begin;
        if (length == 0) return {};
        std::byte* const bytes = Place{&first, run_.begin}.bytes();
        stream_.medium.raw().zero(Site::abandon_store, bytes, length);
        return stream_.medium.persist({Site::abandon_flush, Site::abandon_fence}, bytes, length,
                                      stream_.maintenance);
    }

    // The caller of these three holds the lock.
    void take_back(uint64_t tail) {
        if (!stream_.has_ended()) return end(tail);
        if (!tail_.is_claimed()) tail_.claim(0);
        forget_run();
    }
    void end(uint64_t tail) {
        forget_run();
        tail_.reopen(tail);
    }
    void forget_run() {
        CNB_CHECK(buffer_.stored_below(run_.end) == run_.end, {"end", run_.end});
        if (run_.promised != 0) stream_.segments.promise(Reach::kept_back, run_.promised, 0);
        run_ = {};
    }

    StreamContext<W>& stream_;
    FrameWriter<W>& frames_;
    Tail<W>& tail_;
    // These belong to the thread that has claimed the tail. The buffer is empty between its calls.
    Run run_;
    FrameBuffer<W> buffer_{stream_, frames_, Site::run_store, true};
};

}  // namespace cinnabar::log
