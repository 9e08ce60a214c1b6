"""Draws one bar per ratio on a logarithmic axis: to the right if Leat is better, else to the left."""

import math
from html import escape

from .figure import number

WIDTH, LEFT, RIGHT, TOP, ROW = 900, 380, 60, 56, 22


def chart(bars: list[tuple[str, float]]) -> str:
    powers = [math.log2(ratio) for _, ratio in bars]
    # The margin on the left holds the label of the worst ratio.
    low, high = min([0.0, *powers]) - 1, max([1.0, *powers])
    height = TOP + ROW * len(bars) + 16

    def x(power: float) -> float:
        return LEFT + (power - low) * (WIDTH - LEFT - RIGHT) / (high - low)

    lines = [
        f'<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 {WIDTH} {height}" font-family="system-ui, sans-serif" font-size="12">',
        f'<rect width="{WIDTH}" height="{height}" fill="#ffffff"/>',
        '<text x="16" y="24" font-size="15" font-weight="600" fill="#1f2933">Leat against its peers: times better</text>',
    ]
    for tick in range(math.ceil(low), math.floor(high) + 1):
        label, color = f"{2**tick}x" if tick >= 0 else f"1/{2**-tick}", "#e4e7eb" if tick else "#52606d"
        lines.append(f'<line x1="{x(tick):.1f}" y1="{TOP - 8}" x2="{x(tick):.1f}" y2="{height - 8}" stroke="{color}"/>')
        lines.append(f'<text x="{x(tick):.1f}" y="{TOP - 14}" text-anchor="middle" fill="#7b8794">{label}</text>')
    for index, ((title, ratio), power) in enumerate(zip(bars, powers, strict=True)):
        y, (start, end) = TOP + index * ROW, sorted((x(0), x(power)))
        color, label_x, anchor = ("#0b7285", end + 5, "start") if ratio >= 1 else ("#c92a2a", start - 5, "end")
        lines.append(f'<text x="{LEFT - 12}" y="{y + 14}" text-anchor="end" fill="#323f4b">{escape(title)}</text>')
        lines.append(f'<rect x="{start:.1f}" y="{y + 3}" width="{max(end - start, 1):.1f}" height="{ROW - 8}" rx="2" fill="{color}"/>')
        lines.append(f'<text x="{label_x:.1f}" y="{y + 14}" text-anchor="{anchor}" fill="#323f4b">{number(ratio)}</text>')
    return "\n".join([*lines, "</svg>", ""])
