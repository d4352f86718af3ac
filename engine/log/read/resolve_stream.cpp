#include "log/read/resolve_stream.hpp"

#include "base/shared_word.hpp"
#include "log/parallel.hpp"

namespace cinnabar::log {

namespace {

using format::kLineBytes;
using format::Verdict;

class Resolver {
  public:
    Resolver(const StreamFacts& facts, Policy policy)
        : facts_(facts), policy_(policy), span_(facts.span), found_{facts.stored} {}

    ResolvedStream run() && {
        if (policy_ == Policy::follow) return follow();
        select_segments();
        if (!has_summaries()) return std::move(found_);
        raise_durable_lsn(found_.mark);  // A mark is never above the durable LSN.
        for (const auto& [ordinal, summary] : facts_.summaries)
            raise_durable_lsn(summary.durable_lsn);
        // A stream never had more segments than the pool, whatever a mark or a frame claims.
        if (policy_ == Policy::salvage &&
            segments_below(found_.durable_lsn) > facts_.pool_segments + 1)
            found_.durable_lsn = base_of(facts_.pool_segments);
        find_end();
        for (; found_.segments.size() > segments_below(found_.end); found_.segments.pop_back())
            found_.dead.push_back(found_.segments.back());
        return std::move(found_);
    }

  private:
    uint64_t base_of(size_t index) const { return (found_.first_ordinal + index) * span_; }
    size_t segments_below(uint64_t lsn) const { return (lsn - base_of(0) + span_ - 1) / span_; }
    void raise_durable_lsn(uint64_t lsn) { found_.durable_lsn = std::max(found_.durable_lsn, lsn); }

    ResolvedStream follow() {
        found_.end = found_.durable_lsn;
        const format::LsnRange ordinals = retained_ordinals(found_.mark, found_.end, span_);
        found_.first_ordinal = ordinals.begin;
        for (uint64_t ordinal = ordinals.begin; ordinal < ordinals.end; ++ordinal) {
            const auto head = facts_.chain.find(ordinal);
            found_.segments.push_back(head == facts_.chain.end() ? SegmentId() : head->second.id());
            if (found_.segments.back().is_missing()) {
                found_.holes.push_back({{ordinal * span_}});
                break;
            }
        }
        return std::move(found_);
    }

    // A segment is attached only after its predecessor's link is durable, and recovery renews dead
    // segments newest first. So a chain with a missing link has lost a segment, which was durable.
    void select_segments() {
        const Chain& chain = facts_.chain;
        found_.first_ordinal = first_ordinal_of(found_.mark, chain, span_);
        const SegmentHead* before = nullptr;
        for (auto at = chain.lower_bound(found_.first_ordinal); at != chain.end(); ++at) {
            const SegmentHead& head = at->second;
            const size_t index = at->first - found_.first_ordinal;
            const bool is_next = index == found_.segments.size();
            is_broken_ = policy_ == Policy::recover &&
                         (!is_next || (before != nullptr && !head.follows(*before)));
            if (is_broken_) return;
            raise_durable_lsn(std::max(head.durable_lsn, is_next ? 0 : base_of(index)));
            durable_by_links_ = std::max(durable_by_links_, head.durable_lsn);
            found_.segments.resize(index);
            found_.segments.push_back(head.id());
            before = &head;
        }
    }

    // Returns the summary of a segment from `lsn` on, or asks for it.
    const SegmentSummary* summary_from(uint64_t lsn) {
        const auto known = facts_.summaries.find(lsn / span_);
        if (known != facts_.summaries.end()) return &known->second;
        found_.wanted.push_back({lsn, (lsn / span_ + 1) * span_});
        return nullptr;
    }

    bool has_summaries() {
        const size_t count = found_.segments.size();
        uint64_t from = base_of(0);
        if (policy_ == Policy::recover && count != 0) {
            from = std::max({from, durable_by_links_, facts_.verified_to,
                             pool::oldest_reverified(facts_.stored.durable_lsn, span_)});
            from = std::min(from, base_of(count));
            // The links of a long stretch of lazy records all record the same old LSN. The frames
            // that were written after its force know better, and they are in the last segment.
            if (const uint64_t last = base_of(count - 1); from + pool::kReverifiedBytesMax < last) {
                const SegmentSummary* const summary = summary_from(last);
                if (summary == nullptr) return false;
                from = std::clamp(summary->durable_lsn, from, last);
            }
        }
        found_.verified_from = from;
        // A salvage makes the links anew, so it does not need them.
        const uint64_t skipped = policy_ == Policy::salvage ? kLineBytes : 0;
        for (size_t i = (from - base_of(0)) / span_; i < count; ++i)
            if (!found_.segments[i].is_missing())
                summary_from(std::max(from, base_of(i) + skipped));
        return found_.wanted.empty();
    }

    // Returns the hole at which the log ends, or an empty one after the last segment. Its run is
    // the stream's last one before it.
    Hole last_hole() {
        const uint64_t durable = found_.durable_lsn;
        found_.holes.clear();
        found_.frames_verified = 0;
        if (policy_ == Policy::salvage && segments_below(durable) > found_.segments.size())
            found_.segments.resize(segments_below(durable));
        LastRun run;
        for (size_t i = (found_.verified_from - base_of(0)) / span_; i < found_.segments.size();
             ++i) {
            const Hole all{{base_of(i) + kLineBytes, base_of(i + 1)}, Verdict::corrupt_unwritten};
            const SegmentSummary missing{{all}};
            const SegmentSummary& summary =
                found_.segments[i].is_missing() ? missing : facts_.summaries.at(base_of(i) / span_);
            found_.frames_verified += summary.frames;
            for (Hole hole : summary.holes) {
                if (hole.is_gap()) continue;
                if (policy_ == Policy::salvage && hole.begin < durable) {
                    Hole& lost = found_.holes.emplace_back(hole);
                    hole.begin = lost.end = std::min(hole.end, durable);
                    lost.bytes.length_bytes =
                        std::min(lost.bytes.length_bytes, lost.end - lost.begin);
                    if (hole.begin == hole.end) continue;
                }
                run.see(hole.run);
                hole.run = run;
                return hole;
            }
            run.see(summary.run);
        }
        return {{base_of(found_.segments.size())}, Verdict::valid, Verdict::valid, {}, run};
    }

    // The durable LSN moves over a run at once. So a run that reaches beyond the end is either
    // torn, and is discarded whole, or it was durable, and has lost frames.
    void find_end() {
        const Hole hole = last_hole();
        found_.end = hole.begin;
        found_.end_verdict = hole.verdict_at_tail;
        const LastRun& run = hole.run;
        if (run.contains(found_.end) && !facts_.keeps_torn_runs) {
            if (found_.durable_lsn <= run.begin) {
                found_.end = run.begin;
                found_.end_verdict = Verdict::torn;
            } else if (policy_ == Policy::recover) {
                raise_durable_lsn(run.end);
            } else if (run.end % kLineBytes == 0 && run.end < base_of(facts_.pool_segments + 1)) {
                raise_durable_lsn(run.end);
                return find_end();
            }
        }
        if (policy_ != Policy::recover) return;
        if (is_corrupt(hole.begin < found_.durable_lsn ? hole.verdict : hole.verdict_at_tail))
            found_.holes.push_back(hole);
        else if (is_broken_ || found_.end < found_.durable_lsn)
            found_.holes.push_back({{found_.end}});
    }

    const StreamFacts& facts_;
    const Policy policy_;
    const uint64_t span_;
    ResolvedStream found_;
    uint64_t durable_by_links_ = 0;
    bool is_broken_ = false;  // The chain goes on after a missing link.
};

}  // namespace

std::map<uint32_t, Chain> chains_of(std::span<const SegmentHead> heads, uint64_t span) {
    std::map<uint32_t, Chain> chains;
    for (const SegmentHead& head : heads) {
        if (!head.linked) continue;
        SegmentHead& place = chains[head.link.stream][head.base_lsn / span];
        if (place.header.generation < head.header.generation) place = head;
    }
    return chains;
}

format::LsnRange retained_ordinals(uint64_t mark, uint64_t end, uint64_t span) {
    const uint64_t first = (mark == end && mark != 0 ? mark - 1 : mark) / span;
    return {first, std::max(first, (end + span - 1) / span)};
}

uint64_t first_ordinal_of(uint64_t mark, const Chain& chain, uint64_t span) {
    return retained_ordinals(mark, chain.empty() ? 0 : (chain.rbegin()->first + 1) * span, span)
        .begin;
}

StoredStream stored_stream(const pool::Space& space, uint32_t row, const format::StreamRow& entry,
                           uint64_t mark) {
    const format::StreamLine* const line = space.line_of(entry.stream);
    return {row, entry, mark, pool::recorded_durable_lsn(space, entry.stream),
            line == nullptr ? 0 : load_shared(line->truncations)};
}

ResolvedStream resolve_stream(const StreamFacts& facts, Policy policy) {
    return Resolver(facts, policy).run();
}

Result<std::vector<ResolvedStream>> resolve_streams(const pool::Space& space,
                                                    std::vector<StreamFacts> streams, Policy policy,
                                                    const BulkRunner& runner) {
    for (;;) {
        std::vector<ResolvedStream> resolved;
        std::vector<std::pair<StreamFacts*, format::LsnRange>> wanted;
        for (StreamFacts& facts : streams)
            for (const format::LsnRange& range :
                 resolved.emplace_back(resolve_stream(facts, policy)).wanted)
                wanted.emplace_back(&facts, range);
        if (wanted.empty()) return resolved;
        const auto done = run_in_order(
            runner, "verifying", wanted.size(),
            [&](size_t i) {
                const auto& [facts, range] = wanted[i];
                const SegmentId id = facts->chain.at(range.begin / facts->span).id();
                const uint64_t base_lsn = range.end - facts->span;
                return summarize(SegmentSource(space).watched(facts->stored.number(), id, base_lsn),
                                 range);
            },
            [&](size_t i, SegmentSummary& summary) {
                const auto& [facts, range] = wanted[i];
                facts->summaries[range.begin / facts->span] = std::move(summary);
                return true;
            });
        if (!done) return fail(done.error());
    }
}

}  // namespace cinnabar::log
