"""The chain, the recovered end and the check of a stream: FORMAT.md, sections 7.1 to 7.3 and 8."""
from catalogue import LINE, Damage
from segments import FRAMES_AT, GAP, RUN

END_OF_SEGMENT = "end of segment"


def _fits(before, segment):
    """§7.1, step 4"""
    return segment.predecessor == (before.number, before.generation)


class Stream:
    """Steps 6 to 8 of §1 for one stream row."""

    def __init__(self, pool, row):
        self.row, self.number, self.name, self.span = row, row.number, row.name, pool.span
        self.mark = pool.lowest_mark(row)
        self.kept = []          # The retained segments, oldest first.
        self.testified = 0      # T
        self.stop = 0           # X
        self.cut = 0            # E
        self.end_verdict = END_OF_SEGMENT
        self._find_chain(pool)
        if row.truncating:      # §6.6
            for segment in self.kept:
                segment.truncating = range(row.truncating, row.durable)
        self._apply_runs(self._scan())
        self.damage = self._judge_end()

    def segment_of(self, lsn):
        return self.kept[(lsn - self.begin) // self.span]

    def _find_chain(self, pool):
        """§7.1"""
        collected = {}
        for segment in pool.segments:
            if segment.stream != self.number:
                continue
            known = collected.get(segment.ordinal)
            if known is None or segment.generation > known.generation:
                collected[segment.ordinal] = segment
        if self.mark is None:   # §3.6
            self.mark = self.row.kept_from
            if collected and not pool.all_marks_known:
                first = max(collected)
                while first - 1 in collected and _fits(collected[first - 1], collected[first]):
                    first -= 1
                self.mark = first * self.span
        greatest = max(collected, default=-1)
        first = self.mark // self.span
        if collected and (greatest + 1) * self.span == self.mark:
            first = greatest
        ordinal = first
        while ordinal in collected:
            if self.kept and not _fits(self.kept[-1], collected[ordinal]):
                break
            self.kept.append(collected[ordinal])
            ordinal += 1
        self.broken = greatest >= ordinal
        self.begin = first * self.span
        self.end = self.begin + len(self.kept) * self.span

    def _recorded_before_scan(self):
        """§7.2, steps 1 and 2. Returns T and verified_from."""
        by_links = [segment.link.testimony for segment in self.kept]
        by_line = max(self.row.durable - (2 << 20), 0) // self.span * self.span
        start = min(max([self.begin, by_line] + by_links), self.end)
        if self.kept and start + (2 << 20) < self.kept[-1].base:
            last = self.kept[-1]
            recorded = max(frame.testimony for frame in last.frames_in_place(FRAMES_AT))
            start = max(start, min(recorded, last.base))
        return max([self.row.durable] + by_links), start

    def _scan(self):
        """§7.2, steps 3 to 5. Returns the run frames before X."""
        durable, verified_from = self._recorded_before_scan()
        self.stop, runs = self.end, []
        for segment in self.kept:
            if segment.base + self.span <= verified_from:
                continue
            first = FRAMES_AT + max(verified_from - segment.base, 0)
            for offset, verdict, frame in segment.walk(first, below=False):
                if frame:
                    durable = max(durable, frame.testimony)
                    if frame.type == RUN and frame.lsn < self.stop:
                        runs.append(frame)
                    continue
                if segment.lsn_at(offset) < self.stop:
                    self.stop, self.end_verdict = segment.lsn_at(offset), verdict
                for dead in segment.frames_in_place(offset + LINE):
                    durable = max(durable, dead.testimony)
        self.testified = max(durable, self.mark)
        return runs

    def _apply_runs(self, runs):
        """§7.2, step 6"""
        self.cut = self.stop
        run = next((frame for frame in runs if frame.run_end > self.stop), None)
        if run and self.testified > run.lsn:
            self.testified = max(self.testified, run.run_end)
        elif run:
            self.cut, self.end_verdict = run.lsn, "torn"

    def _judge_end(self):
        """§7.3: the corruption at the end of the log, or None."""
        if self.stop < self.end:
            segment = self.segment_of(self.stop)
            offset = FRAMES_AT + self.stop - segment.base
            verdict, _ = segment.look(offset, below=self.stop < self.testified)
            if verdict.startswith("corrupt_"):
                return self._frame_damage(segment, offset, verdict)
        if self.broken or self.cut < self.testified:
            return Damage(self.name, "missing_segment", self.cut, 0, 0)
        return None

    def _frame_damage(self, segment, offset, verdict):
        at = segment.at + offset
        following = next(segment.frames_in_place(offset + LINE), None)
        end = following.at if following else segment.at + segment.size
        return Damage(self.name, verdict, segment.lsn_at(offset), at, end - at)

    def check(self):
        """§8: yields the findings in this stream and its segments."""
        if self.damage:
            yield self.damage
        for segment in self.kept:
            if segment.one_copy and segment.base <= self.cut:
                yield Damage(None, "one_header_copy", None, segment.at, FRAMES_AT)
            offset = FRAMES_AT
            while offset < segment.size and segment.lsn_at(offset) < self.cut:
                verdict, frame = segment.look(offset, below=True)
                if frame is None:
                    damage = self._frame_damage(segment, offset, verdict)
                    yield damage
                    offset += damage.length_bytes
                    continue
                if frame.type == GAP:
                    yield Damage(self.name, "gap", frame.lsn, frame.at, frame.bytes)
                offset += frame.bytes
