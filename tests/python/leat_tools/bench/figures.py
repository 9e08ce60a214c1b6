"""Defines the rows of the result tables, and which of them appear in the summary table."""

from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

from .session import median

# A cell is a function of all results.
Cell = Callable[[dict], float | None]


def nothing(_: dict) -> None:
    return None


def cell(who: str, name: str, figure: str, factor: float = 1) -> Cell:
    """Returns the median of a figure for a broker, the floor, or another engine."""
    def read(results: dict) -> float | None:
        found = median(results.get(who, {}).get(name), figure)
        return None if found is None else found * factor
    return read


@dataclass
class Row:
    title: str
    unit: str
    ours: Cell
    theirs: Cell
    floor: Cell = nothing
    lower_is_better: bool = True
    # The title and unit in the summary table, if the row appears there.
    headline: tuple[str, str] | None = None
    # Whether a higher or lower value is better at all.
    is_compared: bool = True

    def spread(self, results: dict) -> tuple[float, float] | None:
        """Returns the minimum and maximum of the per-round ratios, if there were several rounds."""
        ratios = [ratio for turn in range(results["rounds"]) if (ratio := self.ratio(in_round(results, turn)))]
        return (min(ratios), max(ratios)) if len(ratios) > 1 else None

    def ratio(self, results: dict) -> float | None:
        """How many times better Leat is."""
        theirs, ours = self.theirs(results), self.ours(results)
        if not theirs or not ours or not self.is_compared:
            return None
        return theirs / ours if self.lower_is_better else ours / theirs


def in_round(results: dict, turn: int) -> dict:
    """Returns the results of one round."""
    by_name = {who: found for who, found in results.items() if isinstance(found, dict) and who not in ("machine", "versions", "sizes")}
    return {who: {name: runs[turn:turn + 1] for name, runs in found.items()} for who, found in by_name.items()}


def row(title: str, unit: str, name: str, figure: str, factor: float = 1, **more: Any) -> Row:
    """A row that compares the two brokers."""
    return Row(title, unit, cell("leat", name, figure, factor), cell("kafka", name, figure, factor), **more)


def clients(what: str, size: int) -> Row:
    """A row that compares two clients of Leat, with librdkafka as the peer."""
    ours, theirs = (cell("leat", "clients", f"{what} {size} {client}") for client in ("crate", "librdkafka"))
    is_large = size == 1024
    return Row(f"client, {what} {'1 KB' if is_large else f'{size} B'} (librdkafka, crate)", "client CPU s/GB", ours, theirs,
               headline=(f"client's CPU to {what}, beside librdkafka", "s/GB") if is_large else None)


def windows(engine: str, name: str) -> Row:
    return Row(f"one-minute sums over flat JSON, 1,000 keys ({name})", "CPU s per million events", cell("leat", "windows", "cpu_s_per_million"),
               cell(engine, "windows", "cpu_s_per_million"), headline=(f"sums over flat JSON, CPU per million events, against {name}", "s"))


def produced() -> list[Row]:
    received, synced = cell("floor", "receive", "cpu_s_per_gb"), cell("floor", "receive_sync", "mb_per_s")
    out = []
    for client in ("librdkafka", "crate"):
        name, is_crate = f"produce_1k_{client}", client == "crate"
        out += [
            row(f"produce 1 KB, acks=all ({client})", "broker CPU s/GB", name, "cpu_s_per_gb", floor=received,
                headline=("produce 1 KB from the page cache, broker's CPU", "s/GB") if is_crate else None),
            row(f"produce 1 KB: user space share ({client})", "broker CPU s/GB", name, "user_s_per_gb"),
            row(f"produce 1 KB: throughput ({client})", "MB/s", name, "mb_per_s", floor=cell("floor", "receive", "mb_per_s"),
                lower_is_better=False),
            row(f"produce 1 KB: broker's core in use ({client})", "%", name, "broker_busy", 100, is_compared=False),
            row(f"produce 1 KB: client's core in use ({client})", "%", name, "client_busy", 100, is_compared=False),
        ]
    for client in ("librdkafka", "crate"):
        out.append(row(f"produce 1 KB, fsync before every response ({client})", "MB/s", f"produce_sync_{client}", "mb_per_s", floor=synced,
                       lower_is_better=False,
                       headline=("produce 1 KB, synced before every response", "MB/s") if client == "librdkafka" else None))
    out.append(row("produce 100 B (librdkafka)", "broker CPU us/record", "produce_100_librdkafka", "cpu_us_per_record"))
    for codec in ("lz4", "zstd"):
        plain = "broker CPU s/GB uncompressed"
        out += [
            row(f"produce {codec}, plain topic (librdkafka)", plain, f"produce_{codec}_librdkafka", "cpu_s_per_gb"),
            row(f"produce {codec}, compacted topic (librdkafka)", plain, f"produce_{codec}_look_librdkafka", "cpu_s_per_gb"),
            row(f"produce {codec}, values that do not repeat (crate)", plain, f"produce_{codec}_crate", "cpu_s_per_gb"),
        ]
    return out


def fetched() -> list[Row]:
    out = []
    for client in ("librdkafka", "crate"):
        out += [
            row(f"fetch from page cache ({client})", "broker CPU s/GB", f"fetch_{client}", "cpu_s_per_gb",
                floor=cell("floor", "send", "cpu_s_per_gb"), headline=("fetch, broker's CPU", "s/GB") if client == "crate" else None),
            row(f"fetch from page cache: throughput ({client})", "MB/s", f"fetch_{client}", "mb_per_s",
                floor=cell("floor", "send", "mb_per_s"), lower_is_better=False),
        ]
    out.append(row("one-record requests, 4 x 64 in flight", "1/s per broker core", "requests", "records_per_core_s", lower_is_better=False,
                   headline=("requests with one record, for a CPU second of the broker", "")))
    return out


def latencies() -> list[Row]:
    """End-to-end latency at a steady rate."""
    out = []
    shown = {"latency_librdkafka": ("p50",), "latency_crate": ("p50", "p99"), "latency_sync_crate": ("p50", "p99")}
    titles = {"latency_librdkafka": ("end to end at 1,000/s, linger 0, {} (librdkafka)", "from producer to consumer, by librdkafka, {}"),
              "latency_crate": ("end to end at 1,000/s, linger 0, {} (crate)", "from producer to consumer, {}"),
              "latency_sync_crate": ("end to end with fsync, {} (crate)", "the same, synced before every response, {}")}
    for name, (title, headline) in titles.items():
        for at in ("p50", "p99"):
            out.append(row(title.format(at), "us", name, f"latency_{at}_us", floor=cell("floor", name, f"{at}_us"),
                           headline=(headline.format(at), "us") if at in shown[name] else None))
    out.append(row("end to end: broker's CPU in user space (crate)", "us/record", "latency_crate", "user_us_per_record"))
    out.append(row("end to end: steal time meanwhile (crate)", "% of the cores", "latency_crate", "stolen", 100,
                   floor=cell("floor", "latency_crate", "stolen", 100), is_compared=False))
    out.append(row("end to end with fsync and `preallocate=true`, p50 (crate)", "us", "latency_preallocated_crate", "latency_p50_us"))
    out.append(Row("one small append and its fdatasync, p50", "us", nothing, nothing, floor=cell("floor", "sync", "p50_us")))
    return out


def rows() -> list[Row]:
    return [
        *produced(),
        *fetched(),
        *latencies(),
        row("three replicas, synced (crate)", "CPU s/GB of all nodes", "replicas", "CPU s/GB", floor=cell("floor", "replicas", "CPU s/GB"),
            headline=("three replicas, synced, CPU of all nodes", "s/GB")),
        windows("streams", "Kafka Streams"),
        windows("flink", "Flink SQL"),
        *(clients(what, size) for size in (1024, 100) for what in ("produce", "consume")),
        row("start to first acknowledged record", "ms", "start", "seconds", 1000,
            headline=("start until the first acknowledged record", "ms")),
        row("after kill -9 with {killed} GB of log, to the first acknowledged record", "s", "killed", "seconds",
            headline=("the same after kill -9 with {killed} GB of log", "s")),
        row("idle RSS", "MiB", "start", "rss_mib", headline=("memory at rest", "MiB")),
        row("peak RSS under full produce load (librdkafka)", "MiB", "produce_1k_librdkafka", "peak_rss_mib"),
        row("{partitions} partitions: RSS", "MiB", "many", "rss_mib"),
        row("{partitions} partitions: idle CPU", "%", "many", "idle_cpu", 100),
        row("{partitions} partitions: after kill -9, to a record acknowledged on each of 20", "s", "many", "seconds"),
    ]
