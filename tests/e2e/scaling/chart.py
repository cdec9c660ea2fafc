"""Draws a run of the autoscaler as SVG: reads, writes, lag and replicas over a shared time axis."""

import itertools
import math

WIDTH, LEFT, RIGHT, TOP = 770, 150, 756, 46
PANEL_HEIGHT, GAP = 46, 16
STYLE = """<style>
  .page { fill: #ffffff; }
  text { fill: #1f2328; font: 13px system-ui, sans-serif; }
  .name { font-weight: 600; }
  .scale { fill: #57606a; font-size: 11px; }
  .axis { stroke: #afb8c1; }
  .band { fill: #6e7781; opacity: 0.13; }
  polyline { fill: none; stroke-width: 2; stroke-linejoin: round; }
  .load { stroke: #6e7781; }
  .lag { stroke: #d1571a; }
  .replicas { stroke: #2f81f7; }
  @media (prefers-color-scheme: dark) {
    .page { fill: #0d1117; }
    text { fill: #e6edf3; }
    .scale { fill: #9198a1; }
    .axis { stroke: #3d444d; }
  }
</style>"""


PANELS = (
    ("Reads a second", "reads_per_second", "load"),
    ("Writes a second", "writes_per_second", "load"),
    ("Lag in seconds", "lag_seconds", "lag"),
    ("Replicas", "replicas", "replicas"),
)
BOTTOM = TOP + len(PANELS) * (PANEL_HEIGHT + GAP) - GAP
BANDS = (
    ("reads_per_second", "Too many reads", "the operator adds replicas"),
    ("writes_per_second", "Too many writes", "replicas can't help, so it adds none"),
)


def draw_chart(samples):
    """Return the SVG document for the samples of a `Timeline`."""

    def x_of(seconds):
        return LEFT + (RIGHT - LEFT) * seconds / samples[-1].seconds

    parts = [
        f'<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 {WIDTH} {BOTTOM + 26}" role="img">',
        "<title>The autoscaler under too many reads, and under too many writes</title>",
        STYLE,
        '<rect class="page" width="100%" height="100%"/>',
    ]
    for field, cause, answer in BANDS:
        parts += _draw_band(*map(x_of, _find_surge(samples, field)), cause, answer)
    for number, (name, field, style) in enumerate(PANELS):
        points = [(x_of(sample.seconds), getattr(sample, field)) for sample in samples]
        parts += _draw_panel(name, style, _as_steps(points) if field == "replicas" else points, number)
    for minute in range(int(samples[-1].seconds // 60) + 1):
        position = f'x="{x_of(60 * minute):.0f}" y="{BOTTOM + 17}"'
        parts.append(f'<text class="scale" {position} text-anchor="middle">{minute} min</text>')
    return "\n".join([*parts, "</svg>\n"])


def _find_surge(samples, field):
    """Return the first and the last second at which a load is above a tenth of its peak."""
    peak = max(getattr(sample, field) for sample in samples)
    high = [sample.seconds for sample in samples if getattr(sample, field) > peak / 10]
    return high[0], high[-1]


def _draw_band(left, right, cause, answer):
    middle = f'x="{(left + right) / 2:.0f}" text-anchor="middle"'
    return [
        f'<rect class="band" x="{left:.0f}" y="{TOP - 6}" width="{right - left:.0f}" height="{BOTTOM - TOP + 6}"/>',
        f'<text class="name" {middle} y="16">{cause}:</text>',
        f'<text {middle} y="32">{answer}</text>',
    ]


def _draw_panel(name, style, points, number):
    top = TOP + number * (PANEL_HEIGHT + GAP)
    bottom = top + PANEL_HEIGHT
    limit = _round_up(max(value for _, value in points))
    line = " ".join(f"{x:.0f},{bottom - PANEL_HEIGHT * value / limit:.1f}" for x, value in points)
    return [
        f'<text class="name" x="4" y="{top + PANEL_HEIGHT // 2 + 5}">{name}</text>',
        f'<text class="scale" x="{LEFT - 5}" y="{top + 5}" text-anchor="end">{limit:,}</text>',
        f'<text class="scale" x="{LEFT - 5}" y="{bottom + 2}" text-anchor="end">0</text>',
        f'<path class="axis" fill="none" d="M{LEFT} {top}V{bottom}H{RIGHT}"/>',
        f'<polyline class="{style}" points="{line}"/>',
    ]


def _as_steps(points):
    corners = [((x, before), (x, value)) for (_, before), (x, value) in itertools.pairwise(points) if value != before]
    return [points[0], *itertools.chain.from_iterable(corners), points[-1]]


def _round_up(value):
    """Return the next whole number with one significant digit."""
    step = 10 ** max(0, math.floor(math.log10(max(value, 1))))
    return max(1, math.ceil(value / step)) * step
