"""The tables of each section, from its saved rounds."""

from collections.abc import Iterator
from dataclasses import dataclass, replace
from typing import Any

from ..nexmark.query import PATTERNS, Query
from ..sections.client import RECORDS
from ..sections.http import COMMANDS
from ..sections.windows import WINDOWS
from .figure import Cell, Figure, combine, geometric_mean, median, ratio

PEERS = {
    "flink": "Flink", "duckdb": "DuckDB", "kafka": "Apache Kafka", "librdkafka": "librdkafka", "postgresql": "PostgreSQL",
    "debezium": "Debezium", "connect": "Kafka Connect with Iceberg", "baseline": "Leat",
}


@dataclass(frozen=True)
class Row:
    title: str
    first: Cell
    second: Cell
    is_higher_better: bool = False
    # Its title in README.md and in the chart, if they have it.
    headline: str = ""

    @property
    def ratio(self) -> Cell:
        return ratio(self.second, self.first) if self.is_higher_better else ratio(self.first, self.second)


@dataclass(frozen=True)
class Table:
    """Compares a peer with Leat, unless the second column has another name."""

    title: str
    rows: list[Row]
    first: str
    second: str = "Leat"

    @property
    def has_peer(self) -> bool:
        return self.second == "Leat"


class Results:
    """What one run of a section has saved."""

    def __init__(self, saved: dict[str, Any]) -> None:
        self.saved, self.sizes, self.figures = saved, saved["sizes"], saved["figures"]

    def cell(self, subject: str, variant: str, figure: str) -> Cell:
        return median(self.figures.get(subject, {}).get(variant, []), figure)

    def row(self, subject: str, first: str, second: str, figure: str) -> Row:
        return Row(subject, self.cell(subject, first, figure), self.cell(subject, second, figure))

    def title(self, peer: str) -> str:
        return f"{PEERS[peer]} {self.saved['versions'].get(peer, '')}".strip()

    def with_baseline(self, *peers: str) -> list[str]:
        return [*peers, *({"baseline"} & self.saved["versions"].keys())]


def mean(rows: list[Row], title: str = "geometric mean") -> Row:
    return Row(title, geometric_mean(row.first for row in rows), geometric_mean(row.second for row in rows))


def worst(rows: list[Row], sign: int = 1) -> Row:
    """The row with the lowest ratio, or for a negative `sign` the highest. A missing ratio is worse than any other."""
    row = min(rows, key=lambda row: sign * times.value if isinstance(times := row.ratio, Figure) else float("-inf"))
    return replace(row, title=f"worst query, {row.title}")


def summarized(rows: list[Row], name: str, unit: str) -> list[Row]:
    return [*(replace(row, headline=f"{name}, {row.title} ({unit})") for row in (mean(rows), worst(rows))), *rows]


def nexmark(results: Results) -> Iterator[Table]:
    def rows(queries: list[str], first: str, second: str, figure: str) -> list[Row]:
        return [results.row(query, first, second, figure) for query in queries]

    queries, unit = results.saved["queries"], "CPU s per million events"
    yield Table(unit, summarized(rows(queries, "flink", "json", "cpu_s_per_million"), "Nexmark", unit), results.title("flink"))
    for peer in results.with_baseline():
        compared = rows(queries, peer, "json", "cpu_s_per_million")
        yield Table(unit, [mean(compared), worst(compared), *compared], results.title(peer))
    queries, events = [query for query in queries if not Query(query).has_processing_time_windows], results.sizes["nexmark_events"][1]
    yield Table(f"CPU s for {events:,} events", [mean(rows(queries, "avro", "json", "cpu_s"))], "Avro", "JSON")
    yield Table(f"elapsed s for {events:,} events", [mean(rows(queries, "json", "two_cores", "seconds"))], "one core", "two cores")


def windows(results: Results) -> Iterator[Table]:
    def cpu(build: str, window: str, value_format: str = "JSON") -> Cell:
        return results.cell(build, f"{window} {value_format.upper()}", "cpu_s_per_million")

    for peer in results.with_baseline():
        yield Table("CPU s per million rows", [Row(name, cpu(peer, name), cpu("leat", name)) for name in WINDOWS], results.title(peer))
    rows = [Row(name, cpu("leat", "tumbling", name), cpu("leat", "tumbling")) for name in ("Avro", "Protobuf")]
    yield Table("tumbling, CPU s per million rows", rows, "this format", "JSON")


def live(results: Results) -> Iterator[Table]:
    for peer in results.with_baseline("kafka"):
        title = results.title(peer) + (" with Kafka Streams" if peer == "kafka" else "")
        yield Table("CPU us per row", [results.row("a live window", peer, "leat", "cpu_us_per_row")], title)


def mirror(results: Results) -> Iterator[Table]:
    yield Table("CPU s/GB", [results.row("a backlog", "kafka", "leat", "cpu_s_per_gb")], f"MirrorMaker 2 of {results.title('kafka')}")


def iceberg(results: Results) -> Iterator[Table]:
    yield Table("CPU us per row", [results.row("appends", "connect", "leat", "cpu_us_per_row")], results.title("connect"))
    rows = [Row(phase, results.cell("keys", phase, "peak_mib"), results.cell("keys", phase, "budget_mib")) for phase in ("upserts", "after a restart")]
    yield Table(f"MiB for {results.sizes['iceberg_keys']:,} keys", rows, "peak anonymous RSS", "`leat.memory.bytes`")
    row = replace(results.row("small commits", "gradual", "whole", "read_ms"), title=f"a scan in {results.title('duckdb')}")
    yield Table("ms", [row], f"after {results.sizes['iceberg_commits']:,} commits", "written at once")


def history(results: Results) -> Iterator[Table]:
    def rows(first: str, second: str) -> list[Row]:
        return [results.row(query, first, second, "cpu_ms") for query in results.figures]

    yield Table("CPU ms per query", rows("leat long", "leat short"), "long history", "short history")
    yield Table("CPU ms, long history", rows("leat long first", "leat long"), "the first query", "later ones")
    for peer in results.with_baseline():
        yield Table("CPU ms per query, long history", rows(f"{peer} long", "leat long"), results.title(peer))


def join(results: Results) -> Iterator[Table]:
    spills, fits = (results.cell("leat", run, "cpu_s_per_million") for run in ("spills", "fits"))
    yield Table("CPU s per million events", [Row("two streams", spills, fits)], "a tenth of the state fits", "all of it fits")


def tpch(results: Results) -> Iterator[Table]:
    def cpu(query: str, scale: float, engine: str = "leat") -> Cell:
        return results.cell(query, f"scale={scale:g}", engine)

    (small, large), queries = results.sizes["tpch_scales"], [f"q{number}" for number in range(1, 23)]
    rows = [Row(query, cpu(query, large, "duckdb"), cpu(query, large)) for query in queries]
    yield Table(f"CPU s at scale {large:g}", summarized(rows, "TPC-H over JSON", "CPU s"), results.title("duckdb"))
    rows = [Row(query, cpu(query, large), cpu(query, small)) for query in queries]
    yield Table("growth, CPU s", [mean(rows), worst(rows, -1)], f"scale {large:g}", f"scale {small:g}")


def by_cores(results: Results, figure: str) -> list[Row]:
    return [Row(name, results.cell(name, "cores=1", figure), results.cell(name, "cores=2", figure)) for name in results.figures]


def batch(results: Results) -> Iterator[Table]:
    rows = [Row(query, results.cell(query, "duckdb", "cpu_s"), results.cell(query, "cores=1", "cpu_s")) for query in results.figures]
    summary = replace(mean(rows), headline="queries of one table, geometric mean (CPU s)")
    yield Table(f"CPU s for {results.sizes['batch_records']:,} records", [summary, *rows], results.title("duckdb"))
    rows = by_cores(results, "seconds")
    yield Table("elapsed s", [mean(rows), *rows, mean(by_cores(results, "cpu_s"), "CPU s, geometric mean")], "one core", "two cores")


def load(results: Results) -> Iterator[Table]:
    def cpu(name: str, process: str = "command") -> Cell:
        return results.cell(name, "cores=1", f"{process}_cpu")

    rows = [Row(name, cpu(name, "duckdb"), cpu(name), headline=f"load {name}, without the broker (CPU s)") for name in results.figures]
    rows += [Row(f"{name}, with the broker", cpu(name, "duckdb"), combine(sum, (cpu(name), cpu(name, "broker")))) for name in results.figures]
    yield Table(f"CPU s for {results.sizes['file_rows']:,} rows", rows, results.title("duckdb"))
    yield Table("CPU s", [Row("the command", cpu("Parquet"), cpu("CSV"))], "Parquet", "CSV")
    yield Table("elapsed s", by_cores(results, "leat_elapsed"), "one core", "two cores")
    yield Table("DuckDB, elapsed s", by_cores(results, "duckdb_elapsed"), "one core", "two cores")


@dataclass(frozen=True)
class BrokerRow:
    """A figure that all brokers have."""

    title: str
    variant: str
    figure: str
    is_higher_better: bool = False
    is_headline: bool = True

    def beside(self, results: Results, peer: str) -> Row:
        theirs, ours = (results.cell(name, self.variant, self.figure) for name in (peer, "leat"))
        return Row(self.title, theirs, ours, self.is_higher_better, self.title if self.is_headline and peer == "kafka" else "")


def brokers(results: Results, *rows: BrokerRow) -> Iterator[Table]:
    for peer in results.with_baseline("kafka"):
        yield Table("", [row.beside(results, peer) for row in rows], results.title(peer))


def log(results: Results) -> Iterator[Table]:
    return brokers(
        results,
        BrokerRow("produce 1 KB records (CPU s/GB)", "produce", "cpu_s_per_gb"),
        BrokerRow("produce, synced before every response (MB/s)", "synced", "mb_per_s", is_higher_better=True),
        BrokerRow("fetch (CPU s/GB)", "fetch", "cpu_s_per_gb"),
        BrokerRow("one-record requests (per CPU s)", "requests", "records_per_cpu_s", is_higher_better=True),
        BrokerRow("end-to-end latency, p50 (us)", "latency", "p50_us", is_headline=False),
        BrokerRow("end-to-end latency, p99 (us)", "latency", "p99_us"),
        BrokerRow("start to the first acknowledged record (ms)", "start", "ms"),
        BrokerRow("idle memory, RSS (MiB)", "idle", "rss_mib"),
        BrokerRow("idle memory, without mapped files (MiB)", "idle", "anonymous_mib", is_headline=False))


def replicas(results: Results) -> Iterator[Table]:
    return brokers(results, BrokerRow("three replicas, synced (CPU s/GB)", "replicas", "CPU s/GB"))


def partitions(results: Results) -> Iterator[Table]:
    sizes, rate = results.sizes, f"{results.sizes['keyed_rate']:,}/s"
    cpu = {"cpu_us_per_record": " (CPU us per record)"}
    paced = {"p50_us": ", acknowledgement p50 (us)", "p99_us": ", acknowledgement p99 (us)", **cpu}
    measures = {
        "highest": ("highest rate", {"records_per_s": " (records/s)", **cpu}),
        "steady": (rate, {**paced, "writes_per_record": " (device writes per record and broker)"}),
        "slow-disk": (f"{rate} on a slow disk", paced),
        "restart": ("restart after a kill", {"seconds": " (s)"}),
    }
    rows = [
        BrokerRow(f"{count:,} partitions, {measures[what][0]}{suffix}", f"{what} {count}", figure,
                  is_higher_better=figure == "records_per_s", is_headline=what == "highest" or (what, figure) == ("steady", "p99_us"))
        for count in sizes["keyed_partitions"] for what in sizes["keyed_measures"] for figure, suffix in measures[what][1].items()]
    title = f"{sizes['keyed_s']} s after {sizes['keyed_warm_up_s']} s of warm-up, on {results.saved['versions'].get('file_system')}"
    return (replace(table, title=title) for table in brokers(results, *rows))


def interference(*rows: Row) -> Table:
    return Table("synced produce, p99 (us)", list(rows), "beside this work", "control")


def compaction(results: Results) -> Iterator[Table]:
    yield from brokers(
        results,
        BrokerRow("compaction (MB/s)", "compaction", "mb_per_s", is_higher_better=True),
        BrokerRow("compaction (CPU s/GB)", "compaction", "cpu_s_per_gb", is_headline=False),
        BrokerRow("synced produce without compaction, p99 (us)", "alone", "p99_us", is_headline=False),
        BrokerRow("synced produce beside compaction, p99 (us)", "beside", "p99_us", is_headline=False))
    beside, unrelated, alone = (results.cell("leat", variant, "p99_us") for variant in ("beside", "beside_unrelated", "alone"))
    yield interference(Row("compaction, against another process with the same I/O", beside, unrelated), Row("compaction, against idle", beside, alone))


def tiering(results: Results) -> Iterator[Table]:
    def row(title: str, first: str, second: str) -> Row:
        return Row(title, results.cell("leat", "tiering", first), results.cell("leat", "tiering", second))

    yield Table("MB/s", [replace(row("replay", "gets_mb_per_s", "replay_mb_per_s"), is_higher_better=True)], "plain GETs")
    yield interference(
        row("a replay, against another process's GETs", "replay_p99_us", "gets_p99_us"),
        row("a replay, against idle", "replay_p99_us", "alone_p99_us"),
        row("uploads, against another process's PUTs", "uploads_p99_us", "puts_p99_us"),
        row("uploads, against idle", "uploads_p99_us", "alone_p99_us"))


def client(results: Results) -> Iterator[Table]:
    def row(peer: str, what: str, size: int) -> Row:
        theirs, ours = (results.cell("clients", "cpu_s_per_gb", f"{what} {size} {name}") for name in (peer, "leat"))
        title = f"{what} records of {size} bytes"
        return Row(title, theirs, ours, headline=f"client: {title} (CPU s/GB)" if (peer, size) == ("librdkafka", 1024) else "")

    for peer in results.with_baseline("librdkafka"):
        yield Table("CPU s/GB", [row(peer, what, size) for what in ("produce", "consume") for size in RECORDS], results.title(peer))


def http(results: Results) -> Iterator[Table]:
    def cpu(name: str) -> Cell:
        return results.cell("leat", "cpu_s_per_million", name)

    rows = [Row(f"`{command}`", cpu(command.split()[0]), cpu(command)) for command in COMMANDS]
    yield Table("CPU s per million records", rows, "HTTP", "command line and broker")


def patterns(results: Results) -> Iterator[Table]:
    rows = [results.row(query, "flink", "leat", "cpu_s_per_million") for query in PATTERNS]
    yield Table("CPU s per million events", rows, results.title("flink"))


def lookups(results: Results) -> Iterator[Table]:
    rows = [replace(results.row(case, "postgresql", "leat", "per_cpu_s"), is_higher_better=True) for case in results.figures]
    yield Table("lookups per CPU s", rows, results.title("postgresql"))


def connectors(results: Results) -> Iterator[Table]:
    rows = [results.row(direction, "debezium", "leat", "cpu_us_per_row") for direction in ("source", "sink")]
    yield Table("CPU us per row", rows, results.title("debezium"))


def snapshot(results: Results) -> Iterator[Table]:
    peak, budget = (results.cell("leat", "snapshot", figure) for figure in ("peak_mib", "budget_mib"))
    yield Table("MiB", [Row(f"{results.sizes['snapshot_rows']:,} rows", peak, budget)], "peak RSS", "`leat.memory.bytes`")


def restart(results: Results) -> Iterator[Table]:
    few, many = (f"{count:,} partitions" for count in results.sizes["restart_partitions"])
    titles = {"stop_s": "stop (s)", "in_sync_cpu_s": "restart, until in sync (CPU s)", "cpu_s": "restart, until it leads again (CPU s)"}
    yield Table("", [replace(results.row("leat", many, few, figure), title=title) for figure, title in titles.items()], many, few)


def heavy_sql(results: Results) -> Iterator[Table]:
    yield interference(*(results.row(statement, "beside", "control", "p99_us") for statement in results.figures))


def scrubber(results: Results) -> Iterator[Table]:
    cpu, elapsed = (results.cell("leat", "scrubber", figure) for figure in ("cpu_s", "seconds"))
    yield Table("s", [Row("at the default rate", cpu, elapsed)], "CPU time of its thread", "elapsed")
