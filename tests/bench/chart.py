"""Draws results as an SVG bar chart: a panel per workload, a bar per side."""

import statistics
from html import escape
from typing import NamedTuple

from figures import number

WIDTH, BARS_X, BARS_WIDTH, ROW = 760, 210, 460, 20

# The chart has its own background, as a page's theme may differ from the browser's.
STYLE = """
text { font: 13px system-ui, sans-serif; fill: #1f2328 } .title { font-weight: 600 }
.page { fill: #fff } .weir { fill: #218bff } .other { fill: #afb8c1 } path { stroke: #1f2328 }
@media (prefers-color-scheme: dark) {
  text { fill: #e6edf3 } .page { fill: #0d1117 } .weir { fill: #1f6feb } .other { fill: #57606a } path { stroke: #e6edf3 }
}
"""


class Panel(NamedTuple):
    title: str
    # Each side's values. The first side is highlighted.
    bars: dict[str, list[float]]


def draw(panels: list[Panel]) -> str:
    parts, y = [], 26
    for panel in panels:
        parts.append(f'<text class="title" x="12" y="{y}">{escape(panel.title)}</text>')
        scale = BARS_WIDTH / (max(max(values) for values in panel.bars.values()) or 1)
        for index, (label, values) in enumerate(panel.bars.items()):
            y += ROW
            median, kind = statistics.median(values), "other" if index else "weir"
            low, high = (round(BARS_X + value * scale) for value in (min(values), max(values)))
            parts.append(
                f'<text x="{BARS_X - 8}" y="{y}" text-anchor="end">{escape(label)}</text>'
                f'<rect class="{kind}" x="{BARS_X}" y="{y - 12}" width="{median * scale:.0f}" height="15"/>'
                f'<text x="{high + 8}" y="{y}">{number(median)}</text>'
            )
            if len(values) > 1:
                parts.append(f'<path d="M{low} {y - 8}v7M{low} {y - 4.5}H{high}M{high} {y - 8}v7"/>')
        y += ROW + 12
    return "\n".join(
        [
            f'<svg xmlns="http://www.w3.org/2000/svg" width="{WIDTH}" viewBox="0 0 {WIDTH} {y + 14}" role="img">',
            f"<title>Benchmark results</title><style>{STYLE}</style>",
            '<rect class="page" width="100%" height="100%" rx="6"/>',
            *parts,
            f'<text x="12" y="{y}">Bars are medians, whiskers the range. Each panel has its own scale from zero.</text>',
            "</svg>\n",
        ]
    )
