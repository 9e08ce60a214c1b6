"""Runs each Nexmark query in Flink, in the baseline, and in Leat with JSON, with Avro and on two cores."""

from collections.abc import Callable
from contextlib import ExitStack, nullcontext
from functools import partial
from pathlib import Path
from statistics import fmean

from ..machine import CPUS, cache_dir
from ..nexmark import pipeline
from ..nexmark.broker import Dataset
from ..nexmark.flink import Flink
from ..nexmark.generator import Input, generate
from ..nexmark.query import AVRO, JSON, Failure, Query
from ..section import SYSTEMS, Section
from ..steal import Figures

SEED = 1
TIMEOUT_S = 90
ONE_CORE, TWO_CORES = str(CPUS[-1]), ",".join(map(str, CPUS[-2:]))


def per_million(events: tuple[int, int], small: float, large: float) -> float:
    """The difference between the two inputs excludes the cost of starting a query."""
    if large <= small:
        raise Failure(f"the large input took {large:.3f} s and the small one {small:.3f} s")
    few, many = events
    return (large - small) / (many - few) * 1e6


class Rounds:
    """The runs of one query. Flink's first round, or else Leat's, gives the expected number of results for each input."""

    def __init__(self, section: Section, name: str, small: Dataset, large: Dataset) -> None:
        self.section, self.query, self.small, self.large = section, Query(name, is_only_counted=True), small, large
        self.counts: dict[Input, int] = {}
        self.verified: dict[tuple[Path, Input], pipeline.Run] = {}

    def flink_cpu_s(self, flink: Flink, dataset: Dataset) -> float:
        cpu_s, records = flink.run(self.query, dataset, reads_results=dataset.source not in self.counts)
        self.counts.setdefault(dataset.source, self.query.count(records))
        return cpu_s

    def in_flink(self, flink: Flink) -> Figures:
        if not self.counts:
            # Lets the JIT compiler optimize the query's operators.
            self.flink_cpu_s(flink, self.small)
        small, large = self.flink_cpu_s(flink, self.small), self.flink_cpu_s(flink, self.large)
        return {"cpu_s_per_million": per_million(self.section.sizes.nexmark_events, small, large)}

    def leat_run(self, dataset: Dataset, cpu: str = ONE_CORE, format: str = JSON) -> Figures:
        query, source = Query(self.query.name, format, is_only_counted=True), dataset.source
        verified = self.verified.get((dataset.binary, source))
        run = pipeline.run(dataset, cpu, TIMEOUT_S, query, lambda records: query.count(records) == self.counts.get(source), verified)
        if (count := query.count(run.records)) != self.counts.setdefault(source, count):
            raise Failure(f"{count} results instead of {self.counts[source]}")
        self.verified[dataset.binary, source] = run
        return {"cpu_s": run.cpu_s, "seconds": run.seconds}

    def in_leat(self, small: Dataset, large: Dataset) -> Figures:
        fixed, runs = self.leat_run(small), [self.leat_run(large)]
        while sum(run["cpu_s"] for run in runs) < self.section.sizes.nexmark_round_cpu_s:
            runs.append(self.leat_run(large))
        mean = {figure: fmean(run[figure] for run in runs) for figure in fixed}
        return mean | {"cpu_s_per_million": per_million(self.section.sizes.nexmark_events, fixed["cpu_s"], mean["cpu_s"])}


def measure(section: Section) -> None:
    inputs = [generate(cache_dir(), count, SEED) for count in section.sizes.nexmark_events]
    small, large = (Dataset.load(section.binary, source, section.directory) for source in inputs)
    baseline = [Dataset.load(section.baseline, source, section.directory / "baseline") for source in inputs] if section.baseline else []
    with ExitStack() as running:
        flink, avro = None, None
        if section.systems == SYSTEMS:
            avro = Dataset.load(section.binary, large.source, section.directory, AVRO)
            flink = Flink(section.directory, ONE_CORE, TIMEOUT_S)
            running.callback(flink.stop)
            with section.attempt("warming up Flink"):
                # Lets the JIT compiler optimize the code that all queries share.
                flink.run(Query("q0"), large, reads_results=False)
                section.versions["flink"] = flink.version()
        for name in section.queries:
            rounds = Rounds(section, name, small, large)
            variants: dict[str, Callable[[], Figures]] = {"flink": partial(rounds.in_flink, flink)} if flink else {}
            if baseline:
                variants["baseline"] = partial(rounds.in_leat, *baseline)
            variants["json"] = partial(rounds.in_leat, small, large)
            # The clock, not the engine, decides when a window of processing time closes.
            if avro and not rounds.query.has_processing_time_windows:
                variants |= {"avro": partial(rounds.leat_run, avro, format=AVRO), "two_cores": partial(rounds.leat_run, large, TWO_CORES)}
            for turn in range(section.sizes.rounds):
                for variant, run in variants.items():
                    # After two failures, another round might only wait for the timeout again.
                    if turn < 2 or variant in section.figures.get(name, {}):
                        with section.attempt(f"{name}, {variant}"), flink.suspended() if flink and variant != "flink" else nullcontext():
                            section.record(name, variant, run())
