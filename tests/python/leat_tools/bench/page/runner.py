"""Measures every figure of bench/README.md in one run, and writes its tables, its chart and the
headline of README.md. A run with --quick, --only or --query prints its tables and writes no page."""

import argparse
import dataclasses
import json
import os
import shutil
import signal
import subprocess
import tempfile
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

from ...leat import require_binary
from ...workspace import ROOT
from .. import kafka
from ..machine import cache_dir, describe, log_progress
from ..nexmark.query import NAMES
from ..steal import stolen_s
from . import batch, compaction, join, log, nexmark, tables
from .chart import chart
from .section import Section, Sizes

SECTIONS: dict[str, Callable[[Section], None]] = {
    "nexmark": nexmark.measure, "join": join.measure, "batch": batch.measure, "compaction": compaction.measure, "log": log.measure,
}


class SectionTimeout(BaseException):
    """Ends a whole section, so `Section.attempt` must not catch it."""


def raise_timeout(*_: object) -> None:
    raise SectionTimeout("the section exceeded --timeout")


def run_section(name: str, section: Section, timeout_s: int) -> dict[str, Any]:
    log_progress(f"section {name}")
    os.sync()
    started, stolen_before_s = time.monotonic(), stolen_s()
    signal.signal(signal.SIGALRM, raise_timeout)
    signal.alarm(timeout_s)
    try:
        SECTIONS[name](section)
    except (Exception, SectionTimeout) as error:
        section.fail(name, error)
    finally:
        signal.alarm(0)
        shutil.rmtree(section.directory, ignore_errors=True)
    seconds = time.monotonic() - started
    log_progress(f"section {name} took {seconds:.0f} s")
    return {"figures": section.figures, "failures": section.failures, "seconds": seconds, "stolen_s": stolen_s() - stolen_before_s}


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


def measure(args: argparse.Namespace) -> dict[str, Any]:
    sizes = Sizes.quick() if args.quick else Sizes()
    is_full = not (args.quick or args.only or args.query)
    saved = args.output or cache_dir() / ("page.json" if is_full else "page-trial.json")
    with tempfile.TemporaryDirectory(prefix="leat-page-") as root:
        binary = private_copy(require_binary(), Path(root, "leat"))
        baseline = private_copy(require_binary(args.baseline), Path(root, "baseline")) if args.baseline else None
        os.environ["LEAT_BIN"] = str(binary)
        versions = {"leat": version(binary), "kafka": kafka.VERSION} | ({"baseline": version(baseline)} if baseline else {})
        results: dict[str, Any] = {
            "is_full": is_full, "date": time.strftime("%Y-%m-%d"), "machine": describe(), "versions": versions,
            "sizes": dataclasses.asdict(sizes), "queries": args.query or NAMES, "sections": {},
        }
        for name in args.only or SECTIONS:
            section = Section(sizes, Path(tempfile.mkdtemp(dir=root)), binary, baseline, results["queries"])
            results["sections"][name] = run_section(name, section, args.timeout)
            saved.write_text(json.dumps(results, indent=1) + "\n")
    log_progress(f"the results are in {saved}")
    return results


def replace_block(page: Path, name: str, content: str) -> None:
    begin, end = f"<!-- {name}: begin -->\n", f"<!-- {name}: end -->"
    before, rest = page.read_text().split(begin)
    page.write_text(f"{before}{begin}{content}\n{end}{rest.split(end)[1]}")


def render(results: dict[str, Any]) -> None:
    page = tables.Page(results)
    print(page.headline(), page.body(), sep="\n\n")
    if results["is_full"]:
        replace_block(ROOT / "bench/README.md", "results", page.body())
        replace_block(ROOT / "README.md", "headline", page.headline())
        (ROOT / "bench/peers.svg").write_text(chart(page.bars()))
        log_progress("wrote README.md, bench/README.md and bench/peers.svg")


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--baseline", type=Path, metavar="BINARY", help="an earlier release of `leat`, for the compaction and log tables")
    parser.add_argument("--only", choices=SECTIONS, action="append", help="run only this section; repeatable")
    parser.add_argument("--query", choices=NAMES, action="append", metavar="QUERY", help="run only this Nexmark query; repeatable")
    parser.add_argument("--quick", action="store_true", help="tiny sizes, to test the benchmark itself")
    parser.add_argument("--timeout", type=int, default=1200, metavar="SECONDS", help="limit for one section (default: %(default)s)")
    parser.add_argument("--output", type=Path, metavar="FILE", help="where the results are saved after each section (default: in the cache)")
    parser.add_argument("--render", type=Path, metavar="FILE", help="measure nothing, and render these saved results")
    args = parser.parse_args()
    results = json.loads(args.render.read_text()) if args.render else measure(args)
    render(results)
    failures = [failure for section in results["sections"].values() for failure in section["failures"]]
    for failure in failures:
        log_progress(f"FAILED {failure}")
    return 1 if failures else 0
