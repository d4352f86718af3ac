"""Draws the chart of a force's cost as SVG. The same bars always give the same bytes."""
from dataclasses import dataclass
from html import escape

from figure_page import times

TITLE = "Time per durable record of 256 B"
SUBTITLE = "relative to cinnabar in each group; shorter is faster"
WIDTH, MARGIN, LINE = 640, 16, 20
BARS_LEFT, BAR_LENGTH_MAX, BAR_HEIGHT = 196, 370, 14

# The picture has a background of its own, because a page's theme may differ from the colour scheme
# that the browser reports.
STYLE = """<style>
text { font: 13px sans-serif; fill: #1f2328 }
.bold { font-weight: bold }
.card { fill: #ffffff; stroke: #d0d7de }
.peer { fill: #8c959f }
.ours { fill: #d1342b }
@media (prefers-color-scheme: dark) {
text { fill: #e6edf3 }
.card { fill: #0d1117; stroke: #3d444d }
.peer { fill: #6e7681 }
.ours { fill: #f8645a }
}
</style>"""


@dataclass(frozen=True)
class Bar:
    name: str
    value: float
    is_ours: bool = False


@dataclass(frozen=True)
class Group:
    title: str
    bars: list[Bar]


def text(x: int, y: int, words: str, is_bold: bool = False, anchor: str = "start") -> str:
    weight = ' class="bold"' if is_bold else ""
    return f'<text x="{x}" y="{y}" text-anchor="{anchor}"{weight}>{escape(words)}</text>'


def svg(groups: list[Group]) -> str:
    """All bars start at zero and have one scale."""
    longest = max(bar.value for group in groups for bar in group.bars)
    y = MARGIN + BAR_HEIGHT
    shapes = [text(MARGIN, y, TITLE, is_bold=True), text(MARGIN, y + LINE, SUBTITLE)]
    y += LINE
    for group in groups:
        y += LINE * 3 // 2
        shapes.append(text(MARGIN, y, group.title, is_bold=True))
        for bar in group.bars:
            y += LINE
            length = round(BAR_LENGTH_MAX * bar.value / longest)
            shapes += [text(BARS_LEFT - 8, y, bar.name, bar.is_ours, anchor="end"),
                       f'<rect class="{"ours" if bar.is_ours else "peer"}" x="{BARS_LEFT}" '
                       f'y="{y - BAR_HEIGHT + 2}" width="{length}" height="{BAR_HEIGHT}"/>',
                       text(BARS_LEFT + length + 6, y, times(bar.value), bar.is_ours)]
    height = y + MARGIN
    return "\n".join([
        f'<svg xmlns="http://www.w3.org/2000/svg" width="{WIDTH}" height="{height}" '
        f'viewBox="0 0 {WIDTH} {height}" role="img">',
        "<!-- tools/figures draws this from the tables of BENCHMARKS.md. -->",
        f"<title>{TITLE}, {SUBTITLE}</title>", STYLE,
        f'<rect class="card" x="0.5" y="0.5" width="{WIDTH - 1}" height="{height - 1}" rx="6"/>',
        *shapes, "</svg>\n"])
