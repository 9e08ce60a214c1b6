"""Formats figures, and renders the results of `bench-peers` as tables."""

import math
import statistics

from .figures import Row, rows


def number(value: float | None) -> str:
    if value is None:
        return ""
    if value == 0:
        return "0"
    if abs(value) >= 10_000:
        return f"{value:,.0f}"
    digits = max(0, 2 - math.floor(math.log10(abs(value))))
    return f"{value:.{min(digits, 3)}f}"


def format_median_and_range(values: list[float]) -> str:
    """Formats the median of the rounds, with the minimum and maximum in parentheses."""
    spread = f" ({number(min(values))} to {number(max(values))})" if len(values) > 1 else ""
    return number(statistics.median(values)) + spread


def named(title: str, results: dict) -> str:
    sizes = results["sizes"]
    return title.format(killed=sizes["killed"] // 10**9, partitions=f"{sizes['partitions']:,}")


def headline(results: dict) -> str:
    """Renders the summary table."""
    lines = [f"Beside Apache Kafka {results['versions'].get('kafka', '')}, or what the row names:", "",
             "| | Leat | peer | times better |", "|---|--:|--:|--:|"]
    for row in rows():
        if row.headline:
            title, unit = row.headline
            cells = [f"{number(value)} {unit}".strip() if value is not None else "" for value in (row.ours(results), row.theirs(results))]
            lines.append(f"| {named(title, results)} | {' | '.join(cells)} | {times_better(row, results)} |")
    return "\n".join([*lines, ""])


def times_better(row: Row, results: dict) -> str:
    """Formats the ratio of the medians, with the minimum and maximum of the rounds."""
    spread = f" ({' to '.join(map(number, found))})" if (found := row.spread(results)) else ""
    return number(row.ratio(results)) + spread


def details(results: dict) -> str:
    machine = results["machine"]
    rounds = results["rounds"]
    kind = "a quick run" if results.get("quick") else "a full run"
    lines = [
        f"Apache Kafka {results['versions'].get('kafka', '-')} and Leat {results['versions'].get('leat', '-')}, "
        f"{kind} of {rounds} interleaved round{'s' if rounds != 1 else ''}: "
        f"{machine['cpu']}, {machine['cores']} cores, {machine['memory_gb']} GB, Linux {machine['kernel']}. "
        f"{placement(machine)}, 8 partitions, page-cache durability unless stated; medians.",
        "",
        "| figure | unit | peer | floor | Leat | times better |",
        "|---|---|--:|--:|--:|--:|",
    ]
    for row in rows():
        theirs, floor, ours = row.theirs(results), row.floor(results), row.ours(results)
        lines.append(f"| {named(row.title, results)} | {row.unit} | {number(theirs)} | {number(floor)} | {number(ours)} | "
                     f"{times_better(row, results)} |")
    return "\n".join([*lines, ""])


def placement(machine: dict) -> str:
    return "Broker on one core, client on another" if machine["cores"] > 1 else "Broker and client on the one core"
