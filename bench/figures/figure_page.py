"""The Markdown tables that tools/figures owns. Each follows a line `<!-- figures: NAME -->`."""
import re
from collections.abc import Mapping

Table = list[list[str]]  # The first row has the headings, and the first column the rows' names.
MARKED = re.compile(r"^(<!-- figures: (\w+) -->\n)((?:\|.*\n)+)", re.MULTILINE)
NOT_MEASURED = "not measured"


def times(ratio: float) -> str:
    return f"{ratio:.2f} ×"


def tables_in(page: str) -> dict[str, Table]:
    return {name: [[cell.strip() for cell in line.split("|")[1:-1]]
                   for line in lines.splitlines() if not line.startswith("|-")]
            for _, name, lines in MARKED.findall(page)}


def rewritten(page: str, tables: Mapping[str, Table]) -> str:
    def markdown(match: re.Match[str]) -> str:
        if match[2] not in tables:
            return match[0]
        table = tables[match[2]]
        headings, *rows = ("| " + " | ".join(row) + " |\n" for row in table)
        return match[1] + headings + "|---" * len(table[0]) + "|\n" + "".join(rows)

    return MARKED.sub(markdown, page)


def beside(measured: Table, published: Table) -> str:
    """Returns aligned text. A cell that differs from the published one has that in parentheses."""
    def keyed(table: Table) -> list[tuple[tuple[str, int], list[str]]]:
        """Rows of one name are told apart by their order."""
        names = [row[0] for row in table]
        return [((row[0], names[:at].count(row[0])), row) for at, row in enumerate(table)]

    before = {(key, heading): cell for key, row in keyed(published)
              for heading, cell in zip(published[0], row)}

    def both(cell: str, old: str) -> str:
        return cell if cell == old else f"{cell} ({old})"

    rows = [measured[0]] + [
        [name, *(both(cell, before.get((key, heading), "none"))
                 for heading, cell in zip(measured[0][1:], cells))]
        for key, (name, *cells) in keyed(measured)[1:]]
    widths = [max(map(len, column)) for column in zip(*rows)]
    return "\n".join("  " + "  ".join(map(str.ljust, row, widths)).rstrip() for row in rows)
