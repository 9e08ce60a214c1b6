"""Measures the CPU time of three MATCH_RECOGNIZE queries over Nexmark's bids, in Leat and Flink SQL."""

from ..nexmark.broker import Dataset
from ..nexmark.flink import Flink
from ..nexmark.generator import generate
from ..nexmark.query import PATTERNS
from ..section import Section
from .nexmark import ONE_CORE, SEED, TIMEOUT_S, Rounds, per_million


def measure(section: Section) -> None:
    events = section.sizes.pattern_events
    small, large = (Dataset.load(section.binary, generate(section.directory, count, SEED)) for count in events)
    flink = Flink(section.directory, ONE_CORE, 2 * TIMEOUT_S)
    section.versions["flink"] = flink.version()
    try:
        for name in PATTERNS:
            with section.attempt(name):
                rounds = Rounds(section, name, small, large)
                # Lets the JIT compiler optimize the query's operators.
                rounds.flink_cpu_s(flink, large)
                for _ in range(section.sizes.rounds):
                    cpu_s = [rounds.flink_cpu_s(flink, dataset) for dataset in (small, large)]
                    section.record(name, "flink", {"cpu_s_per_million": per_million(events, *cpu_s)})
                    with flink.suspended():
                        cpu_s = [rounds.leat_run(dataset)["cpu_s"] for dataset in (small, large)]
                    section.record(name, "leat", {"cpu_s_per_million": per_million(events, *cpu_s)})
    finally:
        flink.stop()
