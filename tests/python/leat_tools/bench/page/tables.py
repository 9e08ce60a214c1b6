"""Renders saved results as Markdown. A figure that is missing or invalid is never estimated: its
cell names the reason, and so does every ratio and mean that depends on it."""

import statistics
import textwrap
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass
from typing import Any

from ..nexmark.query import Query
from ..report import number
from ..steal import STEAL_MAX

# A figure, or the reason why there is none.
Cell = float | str
NOT_MEASURED, NOISY = "not measured", "host too noisy"


@dataclass(frozen=True)
class Row:
    """A figure that all brokers have."""

    title: str
    unit: str
    section: str
    measurement: str
    figure: str
    is_higher_better: bool = False
    # Whether README.md and the chart have it too.
    is_headline: bool = False


BROKER_ROWS = [
    Row("produce 1 KB records", "CPU s/GB", "log", "produce", "cpu_s_per_gb", is_headline=True),
    Row("produce, synced before every response", "MB/s", "log", "synced", "mb_per_s", is_higher_better=True, is_headline=True),
    Row("fetch", "CPU s/GB", "log", "fetch", "cpu_s_per_gb", is_headline=True),
    Row("one-record requests", "per CPU s", "log", "requests", "records_per_cpu_s", is_higher_better=True, is_headline=True),
    Row("three replicas, synced", "CPU s/GB", "log", "replicas", "CPU s/GB", is_headline=True),
    Row("end-to-end latency, p50", "us", "log", "latency", "p50_us"),
    Row("end-to-end latency, p99", "us", "log", "latency", "p99_us", is_headline=True),
    Row("start to the first acknowledged record", "ms", "log", "start", "ms", is_headline=True),
    Row("idle memory, RSS", "MiB", "log", "idle", "rss_mib", is_headline=True),
    Row("idle memory, without mapped files", "MiB", "log", "idle", "anonymous_mib"),
    Row("compaction", "MB/s", "compaction", "compaction", "mb_per_s", is_higher_better=True, is_headline=True),
    Row("compaction", "CPU s/GB", "compaction", "compaction", "cpu_s_per_gb"),
    Row("synced produce without compaction, p99", "us", "compaction", "alone", "p99_us"),
    Row("synced produce beside compaction, p99", "us", "compaction", "beside", "p99_us"),
]


def combine(function: Callable[[list[float]], float], cells: Iterable[Cell]) -> Cell:
    figures = []
    for cell in cells:
        if isinstance(cell, str):
            return cell
        figures.append(cell)
    return function(figures) if figures else NOT_MEASURED


def ratio(dividend: Cell, divisor: Cell) -> Cell:
    return combine(lambda pair: pair[0] / pair[1], (dividend, divisor))


def text(cell: Cell) -> str:
    return cell if isinstance(cell, str) else number(cell)


def table(header: Sequence[str], rows: Iterable[Sequence[Cell]]) -> str:
    lines = [f"| {' | '.join(map(text, row))} |" for row in (header, *rows)]
    return "\n".join([lines[0], "|---|" + "--:|" * (len(header) - 1), *lines[1:]])


def paragraph(prose: str) -> str:
    return textwrap.fill(prose, 120, break_on_hyphens=False)


class Page:
    def __init__(self, results: dict[str, Any]) -> None:
        self.results, self.sizes, self.versions, self.queries = results, results["sizes"], results["versions"], results["queries"]
        self.flink = f"Flink {self.figures('nexmark').get('flink_version', 'SQL')}"
        self.duckdb = f"DuckDB {self.figures('batch').get('duckdb', '')}".strip()
        self.kafka = f"Apache Kafka {self.versions['kafka']}"

    def figures(self, section: str) -> dict[str, Any]:
        return dict(self.results["sections"].get(section, {}).get("figures", {}))

    def cell(self, section: str, subject: str, measurement: str, figure: str) -> Cell:
        """The median of the rounds."""
        rounds = self.figures(section).get(subject, {}).get(measurement, [])
        if any(one.get("stolen", 0) > STEAL_MAX for one in rounds):
            return NOISY
        return combine(statistics.median, (one.get(figure, NOT_MEASURED) for one in rounds))

    def broker(self, row: Row, name: str) -> Cell:
        return self.cell(row.section, name, row.measurement, row.figure)

    def times_better(self, row: Row, peer: str) -> Cell:
        ours, theirs = self.broker(row, "leat"), self.broker(row, peer)
        return ratio(ours, theirs) if row.is_higher_better else ratio(theirs, ours)

    def cpu(self, query: str, run: str) -> Cell:
        return self.cell("nexmark", query, run, "cpu_s_per_million")

    def mean_cpu(self, run: str) -> Cell:
        return combine(statistics.geometric_mean, (self.cpu(query, run) for query in self.queries))

    def worst_query(self) -> tuple[str, Cell, Cell]:
        """The title, and the CPU time in Flink and in Leat, of the query with the lowest ratio."""
        ratios = [ratio(self.cpu(query, "flink"), self.cpu(query, "json")) for query in self.queries]
        if isinstance(lowest := combine(min, ratios), str):
            return "worst query", lowest, lowest
        query = self.queries[ratios.index(lowest)]
        return f"worst query ({query})", self.cpu(query, "flink"), self.cpu(query, "json")

    def nexmark(self) -> str:
        def row(query: str) -> list[Cell]:
            flink, json, avro = (self.cpu(query, run) for run in ("flink", "json", "avro"))
            one, two = (self.cell("nexmark", query, run, "events_per_s") for run in ("json", "two_cores"))
            rates = ["", ""] if Query(query).has_processing_time_windows else [one, ratio(two, one)]
            return [flink, json, ratio(flink, json), avro, ratio(json, avro), *rates]

        rows = {query: row(query) for query in self.queries}
        means = [combine(statistics.geometric_mean, (cell for cell in column if cell != "")) for column in zip(*rows.values(), strict=True)]
        title, flink, leat = self.worst_query()
        header = ["query", self.flink, "Leat", "Flink / Leat", "Leat, Avro", "JSON / Avro", "events/s, one core", "two cores / one"]
        summary: list[list[Cell]] = [["**geometric mean**", *means], [f"**{title}**", flink, leat, ratio(flink, leat), "", "", "", ""]]
        few, many = self.sizes["nexmark_events"]
        intro = f"**Nexmark**, in CPU seconds per million events on one core, with JSON unless stated; {many:,} less {few:,} events."
        return f"{paragraph(intro)}\n\n{table(header, [*summary, *([query, *cells] for query, cells in rows.items())])}"

    def join(self) -> str:
        fits, spills = (self.cell("join", "leat", run, "cpu_s_per_million") for run in ("fits", "spills"))
        if isinstance(times := ratio(spills, fits), str):
            return f"**A join whose state is ten times its memory limit**: {times}."
        state_mb = text(ratio(self.cell("join", "leat", "fits", "state_bytes"), 1e6))
        return paragraph(
            f"**A join whose state is ten times its memory limit** takes {text(times)} times the CPU time of one that fits: {text(spills)} "
            f"against {text(fits)} seconds per million events, for {self.sizes['join_events']:,} events and {state_mb} MB of state.")

    def batch_cpu(self) -> dict[str, tuple[float, float]]:
        """The CPU seconds of DuckDB and of Leat."""
        return {query: (cpu["duckdb"], cpu["leat"]) for query, cpu in self.figures("batch").get("queries", {}).items()}

    def batch(self) -> str:
        if not self.batch_cpu():
            return f"**Batch queries**: {NOT_MEASURED}."
        intro = f"**Batch queries** over {self.sizes['batch_records']:,} JSON records of {self.figures('batch')['record_bytes']} bytes, in CPU seconds."
        rows: list[list[Cell]] = [[query, duckdb, leat, duckdb / leat] for query, (duckdb, leat) in self.batch_cpu().items()]
        if self.results["sections"]["batch"]["failures"]:
            rows.append(["the other queries", *3 * [NOT_MEASURED]])
        return f"{intro}\n\n{table(['query', self.duckdb, 'Leat', 'DuckDB / Leat'], rows)}"

    def brokers(self) -> str:
        peers = {"kafka": self.kafka} | ({"baseline": f"Leat {self.versions['baseline']}"} if "baseline" in self.versions else {})
        header = ["the log", *peers.values(), "Leat", *(f"times better than {title.replace(self.kafka, 'Kafka')}" for title in peers.values())]
        return table(header, (
            [f"{row.title} ({row.unit})", *(self.broker(row, name) for name in (*peers, "leat")), *(self.times_better(row, name) for name in peers)]
            for row in BROKER_ROWS))

    def run(self) -> str:
        machine, sections = self.results["machine"], self.results["sections"].values()
        seconds, stolen_s = (sum(section[key] for section in sections) for key in ("seconds", "stolen_s"))
        return (
            f"Leat {self.versions['leat']}, in one run of {seconds / 60:.0f} minutes on {self.results['date']}: {machine['cpu']}, "
            f"{machine['cores']} cores, {machine['memory_gb']} GB, Linux {machine['kernel']}, {100 * stolen_s / seconds:.1f} % steal time.")

    def body(self) -> str:
        """The results in bench/README.md."""
        parts = [paragraph(self.run()), "![Leat against its peers](peers.svg)", self.nexmark(), self.join(), self.batch(), self.brokers()]
        return "\n\n".join(parts)

    def comparisons(self) -> list[tuple[str, str, str, Cell, Cell, Cell]]:
        """The title, unit, peer, the peer's figure, Leat's figure and their ratio, for each headline row."""
        is_complete = not self.results["sections"].get("batch", {}).get("failures")
        batch = [combine(statistics.geometric_mean, (cpu[side] for cpu in self.batch_cpu().values() if is_complete)) for side in (0, 1)]
        worst, *worst_cpu = self.worst_query()
        sql = [
            (f"Nexmark, geometric mean of {len(self.queries)} queries", "CPU s per million events", self.flink, self.mean_cpu("flink"), self.mean_cpu("json")),
            (f"Nexmark, {worst}", "CPU s per million events", self.flink, worst_cpu[0], worst_cpu[1]),
            ("batch queries, geometric mean", "CPU s", self.duckdb, batch[0], batch[1]),
        ]
        return [(*row, ratio(row[3], row[4])) for row in sql] + [
            (row.title, row.unit, self.kafka, self.broker(row, "kafka"), self.broker(row, "leat"), self.times_better(row, "kafka"))
            for row in BROKER_ROWS if row.is_headline]

    def headline(self) -> str:
        rows = ([f"{title} ({unit})", *cells] for title, unit, *cells in self.comparisons())
        return f"{paragraph(self.run())}\n\n{table(['', 'peer', 'its figure', 'Leat', 'times better'], rows)}"

    def bars(self) -> list[tuple[str, float]]:
        return [(f"{title} ({peer})", times) for title, _, peer, _, _, times in self.comparisons() if not isinstance(times, str)]
