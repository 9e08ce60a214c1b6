"""Measures sections of bench/README.md. After each, it saves the rounds in bench/results, and writes the page, its
chart and the headline of README.md from all saved sections. A run with --quick, --query, --systems, --partitions
or --measures only prints."""

import argparse
import dataclasses
import fcntl
import json
import os
import shutil
import signal
import subprocess
import tempfile
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

from ..cache import virtualenv
from ..leat import require_binary
from ..process import HZ
from ..workspace import ROOT
from . import worker
from .machine import children_cpu, describe, limited_to, log_progress
from .nexmark.query import NAMES
from .page import markdown, tables
from .page.chart import chart
from .page.tables import Results, Table
from .section import SYSTEMS, Section, Sizes
from .steal import stolen_s

RESULTS = ROOT / "bench/results"
REQUIREMENTS = {
    "batch": ROOT / "tests/batch/requirements.txt",
    "tpch": ROOT / "tests/batch/tpch-requirements.txt",
    "postgresql": ROOT / "tests/python/postgresql-requirements.txt",
    "connectors": ROOT / "tests/python/connectors-requirements.txt",
    "iceberg": ROOT / "tests/python/iceberg-requirements.txt",
}


@dataclasses.dataclass(frozen=True)
class Definition:
    title: str
    tables: Callable[[Results], Iterator[Table]]
    cores: int = 2
    has_baseline: bool = False
    # A key of `REQUIREMENTS`, if the section needs more than the standard library.
    environment: str = ""
    timeout_s: int = 1800


# Each has a module of its name in `sections`.
SECTIONS = {
    "partitions": Definition("Many partitions", tables.partitions, has_baseline=True, timeout_s=4 * 3600),
    "nexmark": Definition("Nexmark", tables.nexmark, has_baseline=True, timeout_s=3600),
    "windows": Definition("Windows and formats", tables.windows, cores=1, has_baseline=True),
    "live": Definition("A live window", tables.live, has_baseline=True, timeout_s=3600),
    "history": Definition("Dashboards over a growing history", tables.history, has_baseline=True),
    "join": Definition("A join that spills", tables.join, cores=1),
    "tpch": Definition("TPC-H", tables.tpch, cores=1, environment="tpch"),
    "batch": Definition("Queries of one table", tables.batch, environment="batch"),
    "load": Definition("Loading files", tables.load, environment="batch"),
    "log": Definition("The log", tables.log, has_baseline=True),
    "replicas": Definition("Three replicas", tables.replicas, has_baseline=True),
    "compaction": Definition("Compaction", tables.compaction),
    "tiering": Definition("Tiered storage", tables.tiering),
    "client": Definition("The client crate", tables.client, has_baseline=True),
    "http": Definition("HTTP", tables.http, cores=1),
    "patterns": Definition("Patterns", tables.patterns),
    "lookups": Definition("Lookups by key", tables.lookups, environment="postgresql"),
    "connectors": Definition("PostgreSQL connectors", tables.connectors, environment="connectors"),
    "snapshot": Definition("A connector's snapshot", tables.snapshot, environment="connectors"),
    "mirror": Definition("Mirroring", tables.mirror),
    "iceberg": Definition("The Iceberg sink", tables.iceberg, environment="iceberg"),
    "restart": Definition("A restart", tables.restart),
    "heavy-sql": Definition("Produce beside heavy SQL", tables.heavy_sql),
    "scrubber": Definition("The scrubber", tables.scrubber),
}


class SectionTimeout(BaseException):
    """Ends a whole section, so `Section.attempt` must not catch it."""


def raise_timeout(*_: object) -> None:
    raise SectionTimeout("the section exceeded --timeout")


def other_cpu_s() -> float:
    """The CPU time of the machine, without that of this process and of its descendants that have ended."""
    return sum(map(int, Path("/proc/stat").read_text().split()[1:4])) / HZ - time.process_time() - children_cpu()


def run_section(name: str, section: Section, timeout_s: int) -> dict[str, Any]:
    log_progress(f"section {name}")
    os.sync()
    started, stolen_before_s, other_before_s = time.monotonic(), stolen_s(), other_cpu_s()
    signal.signal(signal.SIGALRM, raise_timeout)
    signal.alarm(timeout_s)
    try:
        with limited_to(SECTIONS[name].cores):
            if environment := SECTIONS[name].environment:
                worker.measure_with(virtualenv(environment, REQUIREMENTS[environment]), name, section)
            else:
                worker.measure(name, section)
    except (Exception, SectionTimeout) as error:
        section.fail(name, error)
    finally:
        signal.alarm(0)
        shutil.rmtree(section.directory, ignore_errors=True)
    seconds = time.monotonic() - started
    log_progress(f"section {name} took {seconds:.0f} s")
    return {
        "date": time.strftime("%Y-%m-%d"), "versions": section.versions, "machine": describe() | {"cores": os.cpu_count()}, "seconds": seconds,
        "stolen": (stolen_s() - stolen_before_s) / seconds, "other_cores": max(0, other_cpu_s() - other_before_s) / seconds,
        "sizes": dataclasses.asdict(section.sizes), "queries": section.queries, "failures": section.failures, "figures": section.figures,
    }


def private_copy(binary: Path, target: Path) -> Path:
    """Copies a binary, so that a build cannot replace it during the run. Evicts the copy from the page
    cache, where a file that was just written has large folios, which inflate the RSS of a process."""
    shutil.copy(binary, target)
    with target.open("rb") as file:
        os.fsync(file.fileno())
        os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
    return target


def version(binary: Path) -> str:
    return subprocess.check_output([binary, "version"], text=True).split()[1]


def measure(args: argparse.Namespace) -> Iterator[tuple[str, dict[str, Any]]]:
    sizes = Sizes.quick() if args.quick else Sizes()
    sizes = dataclasses.replace(sizes, **{name: value for name, value in vars(args).items() if value and name in vars(sizes)})
    commit = subprocess.check_output(["git", "rev-parse", "--short", args.commit], cwd=ROOT, text=True).strip()
    with tempfile.TemporaryDirectory(prefix="leat-page-") as root:
        binary = private_copy(require_binary(), Path(root, "leat"))
        baseline = private_copy(require_binary(args.baseline), Path(root, "baseline")) if args.baseline else None
        os.environ["LEAT_BIN"] = str(binary)
        for name in args.only or SECTIONS:
            section = Section(sizes, Path(tempfile.mkdtemp(dir=root)), binary, None, args.query or NAMES, args.systems or SYSTEMS)
            section.versions["leat"] = f"{version(binary)} ({commit})"
            if baseline and SECTIONS[name].has_baseline:
                section.baseline, section.versions["baseline"] = baseline, f"{version(baseline)} ({args.baseline.name})"
            yield name, run_section(name, section, args.timeout or SECTIONS[name].timeout_s)


def save(file: Path, saved: dict[str, Any]) -> None:
    """Writes five significant digits, and a line for each key."""
    rounded = json.loads(json.dumps(saved), parse_float=lambda text: float(f"{float(text):.5g}"))
    file.parent.mkdir(parents=True, exist_ok=True)
    file.with_suffix(".new").write_text("{\n" + ",\n".join(f' "{key}": {json.dumps(value)}' for key, value in rounded.items()) + "\n}\n")
    file.with_suffix(".new").replace(file)


def part(name: str, saved: dict[str, Any]) -> markdown.Part:
    return markdown.Part(name, SECTIONS[name].title, saved, list(SECTIONS[name].tables(Results(saved))))


def replace_block(page: Path, name: str, content: str) -> None:
    begin, end = f"<!-- {name}: begin -->\n", f"<!-- {name}: end -->"
    before, rest = page.read_text().split(begin)
    page.write_text(f"{before}{begin}{content}\n{end}{rest.split(end)[1]}")


def without_baseline(saved: dict[str, Any]) -> dict[str, Any]:
    """The pages compare Leat only with its peers."""
    return {**saved, "versions": {name: version for name, version in saved["versions"].items() if name != "baseline"}}


def write_pages() -> None:
    # Another run may be measuring on the other core.
    with (ROOT / "bench/README.md").open() as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        files = {name: RESULTS / f"{name}.json" for name in SECTIONS}
        if not (parts := [part(name, without_baseline(json.loads(file.read_text()))) for name, file in files.items() if file.exists()]):
            raise SystemExit(f"{RESULTS} has no results; measure a section first")
        replace_block(ROOT / "bench/README.md", "results", markdown.body(parts))
        replace_block(ROOT / "README.md", "headline", markdown.headline(parts))
        (ROOT / "bench/peers.svg").write_text(chart(markdown.bars(parts)))
    log_progress("wrote README.md, bench/README.md and bench/peers.svg")


def positive(text: str) -> int:
    if int(text) < 1:
        raise argparse.ArgumentTypeError("must be at least 1")
    return int(text)


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--baseline", type=Path, metavar="BINARY", help="an earlier release of `leat`, which the printed tables compare and the page omits")
    parser.add_argument("--only", choices=SECTIONS, action="extend", nargs="+", metavar="SECTION", help="of %(choices)s")
    parser.add_argument("--query", choices=NAMES, action="extend", nargs="+", metavar="QUERY", help="run only these Nexmark queries")
    parser.add_argument("--systems", choices=SYSTEMS, nargs="+", help="run only these brokers; `nexmark` then runs without Flink")
    parser.add_argument("--quick", action="store_true", help="tiny sizes, to test the benchmark itself")
    parser.add_argument("--rounds", type=positive, help="default: 3, or 1 with --quick")
    parser.add_argument("--commit", default="HEAD", help="the commit from which the binary was built (default: %(default)s)")
    parser.add_argument("--timeout", type=int, metavar="SECONDS", help="limit for one section (default: 1800, but more for `nexmark` and `partitions`)")
    parser.add_argument("--output", type=Path, metavar="DIRECTORY", help="save the rounds here instead, and write no page")
    parser.add_argument("--render", action="store_true", help="measure nothing, and write the pages from the saved sections")
    keyed = parser.add_argument_group("the section `partitions`")
    keyed.add_argument("--partitions", dest="keyed_partitions", type=positive, nargs="+", metavar="COUNT", help=f"default: {Sizes.keyed_partitions}")
    keyed.add_argument("--measures", dest="keyed_measures", choices=Sizes.keyed_measures, nargs="+", metavar="MEASURE", help="of %(choices)s")
    keyed.add_argument("--rate", dest="keyed_rate", type=positive, metavar="RECORDS", help=f"per second (default: {Sizes.keyed_rate})")
    keyed.add_argument("--warm-up", dest="keyed_warm_up_s", type=positive, metavar="SECONDS", help=f"doubled for Kafka (default: {Sizes.keyed_warm_up_s})")
    keyed.add_argument("--seconds", dest="keyed_s", type=positive, metavar="SECONDS", help=f"of each measurement (default: {Sizes.keyed_s})")
    args, failures = parser.parse_args(), []
    if "baseline" in (args.systems or ()) and not args.baseline:
        parser.error("--systems baseline needs --baseline BINARY")
    if args.render:
        write_pages()
        return 0
    for name, saved in measure(args):
        failures += saved["failures"]
        if args.output:
            save(args.output / f"{name}.json", saved)
        elif saved["figures"] and not (args.quick or args.query or args.systems or args.keyed_partitions or args.keyed_measures):
            save(RESULTS / f"{name}.json", saved)
            write_pages()
        print(*map(markdown.render, part(name, saved).tables), sep="\n\n", end="\n\n", flush=True)
    for failure in failures:
        log_progress(f"FAILED {failure}")
    return 1 if failures else 0
