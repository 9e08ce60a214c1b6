"""Runs each Nexmark query in Flink, and in Leat with JSON, with Avro and on two cores."""

from ..machine import CPUS
from ..nexmark import pipeline
from ..nexmark.broker import Dataset
from ..nexmark.flink import Flink
from ..nexmark.generator import generate
from ..nexmark.query import AVRO, Failure, Query
from .section import Section

SEED = 1
TIMEOUT_S = 90
ONE_CORE, TWO_CORES = str(CPUS[-1]), ",".join(map(str, CPUS[-2:]))


def per_million(section: Section, small: float, large: float) -> float:
    """The difference between the two inputs excludes the cost of starting a query."""
    if large <= small:
        raise Failure(f"the large input took {large:.3f} s and the small one {small:.3f} s")
    few, many = section.sizes.nexmark_events
    return (large - small) / (many - few) * 1e6


def in_flink(section: Section, flink: Flink, query: Query, datasets: list[Dataset]) -> list[int]:
    """Returns the number of results for each input."""
    # Lets the JIT compiler optimize the query's operators.
    flink.run(query, datasets[0])
    (small_s, few), (large_s, many) = (flink.run(query, dataset) for dataset in datasets)
    section.record(query.name, "flink", {"cpu_s_per_million": per_million(section, small_s, large_s), "results": query.count(many)})
    return [query.count(few), query.count(many)]


def in_leat(section: Section, name: str, cpu: str, query: Query, datasets: list[Dataset], expected: list[int] | None) -> list[int]:
    """Returns the number of results for each input. Fails if they are not the expected ones."""

    def run(index: int) -> pipeline.Run:
        return pipeline.run(datasets[index], cpu, TIMEOUT_S, query, lambda records: bool(expected and query.count(records) == expected[index]))

    small, large = run(0), run(1)
    counts = [query.count(small.records), query.count(large.records)]
    if expected and counts != expected:
        raise Failure(f"{counts} results instead of {expected}")
    figures = {"cpu_s_per_million": per_million(section, small.cpu_s, large.cpu_s), "results": counts[1]}
    figures |= {"small_run_s": small.seconds, "large_run_s": large.seconds}
    # The clock, not the engine, decides when a window of processing time closes.
    if not query.has_processing_time_windows:
        with section.attempt(f"events per second of {query.name}, {name}"):
            figures["events_per_s"] = 1e6 / per_million(section, small.seconds, large.seconds)
    section.record(query.name, name, figures)
    return counts


def measure(section: Section) -> None:
    inputs = [generate(section.directory, count, SEED) for count in section.sizes.nexmark_events]
    json, avro = [Dataset.load(section.binary, source) for source in inputs], []
    with section.attempt("loading Avro"):
        avro = [Dataset.load(section.binary, source, AVRO) for source in inputs]
    flink = Flink(section.directory, ONE_CORE, TIMEOUT_S)
    try:
        with section.attempt("warming up Flink"):
            # Lets the JIT compiler optimize the code that all queries share.
            flink.run(Query("q0", is_only_counted=True), json[1])
            section.figures["flink_version"] = flink.version()
        for name in section.queries:
            query, counts = Query(name, is_only_counted=True), None
            with section.attempt(f"{name} in Flink"):
                counts = in_flink(section, flink, query, json)
            with section.attempt(f"{name} with JSON"):
                counts = in_leat(section, "json", ONE_CORE, query, json, counts)
            if avro:
                with section.attempt(f"{name} with Avro"):
                    in_leat(section, "avro", ONE_CORE, Query(name, AVRO, is_only_counted=True), avro, counts)
            if len(CPUS) > 1 and not query.has_processing_time_windows:
                with section.attempt(f"{name} on two cores"):
                    in_leat(section, "two_cores", TWO_CORES, query, json, counts)
    finally:
        flink.stop()
