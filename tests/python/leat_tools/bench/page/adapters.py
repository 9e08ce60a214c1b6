"""The sections that run a benchmark with a command of its own, and record its rounds."""

import json
import subprocess
import sys
from contextlib import ExitStack
from itertools import product

from ...leat import ANY_PORT, Leat
from ...tiering import speed
from .. import clients, http_records, rdkafka, sql_formats
from ..page_cache import resident, segments
from .section import Section


def beside_duckdb(section: Section, command: str, *options: object) -> None:
    """These benchmarks need their own interpreter."""
    output = section.directory / "figures.json"
    words = [sys.executable, "-m", "leat_tools", command, *options, "--rounds", section.sizes.rounds, "--output", output]
    with section.attempt(command), subprocess.Popen(list(map(str, words)), stdout=sys.stderr) as process:
        try:
            if status := process.wait():
                raise RuntimeError(f"it exited with status {status}")
        finally:
            process.terminate()
            if output.exists():
                saved = json.loads(output.read_text())
                section.versions |= saved["versions"]
                for subject, variants in saved["figures"].items():
                    section.figures.setdefault(subject, {}).update(variants)


def tpch(section: Section) -> None:
    for scale in section.sizes.tpch_scales:
        beside_duckdb(section, "bench-tpch", "--scale", scale)


def batch(section: Section) -> None:
    beside_duckdb(section, "bench-queries", "--records", section.sizes.batch_records)


def load(section: Section) -> None:
    beside_duckdb(section, "bench-load", "--records", section.sizes.file_rows)


def windows(section: Section) -> None:
    rows, brokers = section.sizes.window_rows, {}
    with ExitStack() as running:
        for name, binary, formats in ("baseline", section.baseline, ("JSON",)), ("leat", section.binary, sql_formats.FORMATS):
            if binary:
                brokers[name] = running.enter_context(Leat(section.directory / name, http=ANY_PORT, binary=binary, log_level="warn"))
                sql_formats.fill(brokers[name], rows, formats)
                running.enter_context(resident(*segments(brokers[name].data_dir, "events_*")))
        cases = [("tumbling", "leat", "AVRO"), ("tumbling", "leat", "PROTOBUF"), *product(sql_formats.WINDOWS, brokers, ["JSON"])]
        for window, name, value_format in section.sizes.rounds * cases:
            cpu_s, _ = sql_formats.measure(brokers[name], value_format, rows, window)
            section.record(name, f"{window} {value_format}", {"cpu_s_per_million": cpu_s})


def http(section: Section) -> None:
    for figures in http_records.rounds(section.sizes.rounds, section.sizes.http_records):
        section.record("leat", "cpu_s_per_million", figures)


def client(section: Section) -> None:
    records = {size: count * section.sizes.load_records // clients.RECORDS[1024] for size, count in clients.RECORDS.items()}
    crates = {"leat": section.binary} | ({"baseline": section.baseline} if section.baseline else {})
    section.versions["librdkafka"] = rdkafka.version()
    for figures in clients.rounds(section.directory, section.sizes.rounds, records, crates):
        section.record("clients", "cpu_s_per_gb", figures)


def tiering(section: Section) -> None:
    sizes = section.sizes
    for figures in speed.measure(section.directory, section.binary, sizes.tiered_gb, sizes.rounds, sizes.latency_s // 2):
        section.record("leat", "tiering", figures)
