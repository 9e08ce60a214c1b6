"""Renders the sections' tables as the results in bench/README.md, and as the headline of README.md."""

import math
import statistics
import textwrap
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, replace
from typing import Any

from .figure import Cell, Figure
from .tables import Row, Table

# The README has these rows, and the one in which Leat is furthest behind.
README_ROWS = (
    "100 partitions, highest rate (records/s)", "produce, synced before every response (MB/s)", "end-to-end latency, p99 (us)",
    "Nexmark, geometric mean (CPU s per million events)",
)


@dataclass(frozen=True)
class Part:
    """A section that has been measured."""

    name: str
    title: str
    saved: dict[str, Any]
    tables: list[Table]


def grid(header: Sequence[str], rows: Iterable[Sequence[Cell]]) -> str:
    lines = [f"| {' | '.join(map(str, row))} |" for row in (header, *rows)]
    return "\n".join([lines[0], "|---|" + "--:|" * (len(header) - 1), *lines[1:]])


def paragraph(prose: str, indent: str = "") -> str:
    return textwrap.fill(prose, 120, break_on_hyphens=False, subsequent_indent=indent)


def without_range(cell: Cell) -> str:
    return cell if isinstance(cell, str) else str(replace(cell, rounds=[cell.value]))


def is_behind(table: Table, row: Row) -> bool:
    return table.has_peer and isinstance(times := row.ratio, Figure) and times.value < 1


def render(table: Table) -> str:
    rows = ([row.title, row.first, row.second, f"**{row.ratio}**" if is_behind(table, row) else row.ratio] for row in table.rows)
    return grid([table.title, table.first, table.second, "times better" if table.has_peer else "ratio"], rows)


def provenance(part: Part, usual_machine: str) -> str:
    saved = part.saved
    machine = "" if machines([part]) == usual_machine else f" The machine: {machines([part])}."
    failures = f" Failed: {'; '.join(dict.fromkeys(failure.split(':')[0] for failure in saved['failures']))}." if saved["failures"] else ""
    return paragraph(
        f"`just bench-page --only {part.name}`: Leat {saved['versions']['leat']} on {saved['date']}, in {saved['seconds']:.0f} s, with "
        f"{100 * saved['stolen']:.1f} % steal time. Other processes used {saved['other_cores']:.1f} cores.{machine}{failures}")


def machines(parts: list[Part]) -> str:
    return "; ".join(sorted({"{cpu}, {cores} cores, {memory_gb} GB, Linux {kernel}".format(**part.saved["machine"]) for part in parts}))


def behind(parts: list[Part]) -> Iterator[str]:
    for part in parts:
        for table in part.tables:
            rows = [row for row in table.rows if is_behind(table, row) and not row.title.startswith("worst query")]
            if ratios := "; ".join(f"{row.title}: {without_range(row.ratio)}" for row in rows):
                yield paragraph(f"- **{part.title}**, against {table.first}. {ratios}.", "  ")


def body(parts: list[Part]) -> str:
    usual_machine = statistics.mode(machines([part]) for part in parts)
    blocks = [paragraph(f"Unless a section names another machine: {usual_machine}."), "![Leat against its peers](peers.svg)"]
    if items := list(behind(parts)):
        blocks += ["### Where Leat is behind", "\n".join(items)]
    for part in parts:
        blocks += [f"### {part.title}", provenance(part, usual_machine), *map(render, part.tables)]
    return "\n\n".join(blocks)


def headline_rows(parts: list[Part]) -> list[tuple[str, Row]]:
    return [(table.first, row) for part in parts for table in part.tables for row in table.rows if row.headline]


def headline(parts: list[Part]) -> str:
    def times_better(entry: tuple[str, Row]) -> float:
        return times.value if isinstance(times := entry[1].ratio, Figure) else math.inf

    candidates = headline_rows(parts)
    shown = [entry for title in README_ROWS for entry in candidates if entry[1].headline == title] + [min(candidates, key=times_better)]
    parts = [part for part in parts if any(entry in shown for entry in headline_rows([part]))]
    dates = ", ".join(sorted({part.saved["date"] for part in parts}))
    rows = ([row.headline, peer, *map(without_range, (row.first, row.second, row.ratio))] for peer, row in shown)
    intro = paragraph(f"Measured on {dates}: {machines(parts)}. Below 1, Leat is behind.")
    return f"{intro}\n\n{grid(['', 'peer', 'its figure', 'Leat', 'times better'], rows)}"


def bars(parts: list[Part]) -> list[tuple[str, float]]:
    return [
        (f"{row.headline.rpartition(' (')[0]} ({peer})", times.value)
        for peer, row in headline_rows(parts) if isinstance(times := row.ratio, Figure) and not times.is_noisy]
