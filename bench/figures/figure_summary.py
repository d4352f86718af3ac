"""The headline figures and the chart's bars. They are computed from the published tables.

Nothing here reads a benchmark's output, so a headline cannot disagree with its row. Each figure is
cinnabar's rate over that of a peer. That is also the peer's time over cinnabar's.
"""
from collections.abc import Mapping
from dataclasses import dataclass

from figure_chart import Bar, Group
from figure_page import NOT_MEASURED, Table, times

Tables = Mapping[str, Table]


class MissingCell(Exception):
    """A table lacks a row, a column or a number that a headline needs."""


@dataclass(frozen=True)
class Cell:
    table: str
    row: tuple[str, ...]  # The row's first cells.
    column: str

    def value(self, tables: Tables) -> float | None:
        """Returns the number without its unit, or None if it was not measured."""
        try:
            headings, *rows = tables[self.table]
            (row,) = (row for row in rows if tuple(row[:len(self.row)]) == self.row)
            text = row[headings.index(self.column)]
            return None if text == NOT_MEASURED else float(text.split()[0].replace(",", ""))
        except (KeyError, IndexError, ValueError):
            raise MissingCell(f"the table {self.table} has no number in the row "
                              f"'{' | '.join(self.row)}' under '{self.column}'") from None


@dataclass(frozen=True)
class Ratio:
    """The quotient of two cells. A cell that is left out counts as 1."""
    numerator: Cell | None = None
    denominator: Cell | None = None

    def value(self, tables: Tables) -> float | None:
        above, below = (cell.value(tables) if cell else 1.0
                        for cell in (self.numerator, self.denominator))
        return above / below if above and below else None


def emulated(engine: str) -> Cell:
    return Cell("force", ("256 B",), engine)


def disk(column: str) -> Ratio:
    return Ratio(Cell("disk", ("256 B",), column))


def group_commit(threads: str, peer: str) -> Ratio:
    return Ratio(Cell("group_commit", (f"256 B, {threads}",), peer))


def transaction(link: str) -> Ratio:
    return Ratio(Cell("links", ("transaction", "no", "1", "1"), f"{link} against gRPC"))


def transfer(link: str, clients: str, column: str) -> Cell:
    return Cell("transfers", (link, "emulated", clients), column)


AGAINST_FENCE = Ratio(denominator=emulated("cinnabar"))
AGAINST_LIBPMEMLOG = Ratio(emulated("libpmemlog"), emulated("cinnabar"))
AGAINST_FDATASYNC = disk("rate against `fdatasync`")

# The case, its peer, the ratio, and the heading of the section that has the cells.
HEADLINES = (
    ("forced appends on emulated persistent memory", "libpmemlog", AGAINST_LIBPMEMLOG,
     "A force on emulated persistent memory"),
    ("the same", "a bare copy and fence", AGAINST_FENCE, "A force on emulated persistent memory"),
    ("forced appends on a disk, 1 thread", "`pwrite` and `fdatasync`", AGAINST_FDATASYNC,
     "A force on a disk"),
    ("the same with 32 threads", "RocksDB's synced puts", group_commit("32 threads", "RocksDB"),
     "Group commit"),
    ("key-value transactions on a disk, 32 threads", "RocksDB's `TransactionDB`",
     Ratio(Cell("store", ("disk, four puts, 32 threads",), "against `TransactionDB`")),
     "A key-value store"),
    ("transactions between two processes, over TCP", "cinnabar over gRPC", transaction("TCP"),
     "Links"),
    ("the same over shared memory", "cinnabar over gRPC", transaction("UCX"), "Links"),
    ("transfers between two processes, over TCP", "a bare two-phase commit",
     Ratio(denominator=transfer("TCP", "1", "against the floor")), "Transfers"),
    ("the same with 64 in flight in an Asio loop", "a bare two-phase commit",
     Ratio(denominator=transfer("TCP", "64 in one loop", "against the floor")), "Transfers"),
    ("transfers of 16 clients over TCP with TLS", "cinnabar without TLS",
     Ratio(transfer("TCP", "16", "transfer"), transfer("TCP with TLS", "16", "transfer")),
     "Transfers"),
)

CHART = {
    "Emulated persistent memory, 1 thread": {
        "a bare copy and fence": AGAINST_FENCE,
        "libpmemlog": AGAINST_LIBPMEMLOG},
    "Disk, 1 thread": {
        "a bare direct write": disk("against the floor"),
        "pwrite and fdatasync": AGAINST_FDATASYNC,
        "Berkeley DB": group_commit("1 thread", "Berkeley DB"),
        "RocksDB, recycled WAL": group_commit("1 thread", "RocksDB, recycling"),
        "RocksDB": group_commit("1 thread", "RocksDB")},
    "Disk, 32 threads": {
        "Berkeley DB": group_commit("32 threads", "Berkeley DB"),
        "RocksDB, recycled WAL": group_commit("32 threads", "RocksDB, recycling"),
        "RocksDB": group_commit("32 threads", "RocksDB")},
}


def summaries(tables: Tables) -> dict[str, Table]:
    """Returns the table that opens BENCHMARKS.md, and the README's, which has no links."""
    summary = [["case", "compared with", "cinnabar's rate (larger is better)", "from"]]
    for case, peer, ratio, heading in HEADLINES:
        value = ratio.value(tables)
        summary.append([case, peer, NOT_MEASURED if value is None else times(value),
                        f"[{heading}](#{heading.lower().replace(' ', '-')})"])
    return {"summary": summary, "readme": [row[:-1] for row in summary]}


def force_costs(tables: Tables) -> list[Group]:
    """Each group has its shortest bar first. A peer that was not measured has no bar."""
    def bars(peers: dict[str, Ratio]) -> list[Bar]:
        return [Bar(name, value) for name, ratio in peers.items() if (value := ratio.value(tables))]

    return [Group(title, sorted([Bar("cinnabar", 1, is_ours=True), *bars(peers)],
                                key=lambda bar: bar.value)) for title, peers in CHART.items()]
