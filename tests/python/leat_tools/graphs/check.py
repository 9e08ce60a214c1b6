"""Runs a script, and compares what Leat has written with what DuckDB expects."""

import json
from collections import Counter
from collections.abc import Callable, Sequence
from contextlib import suppress

from ..sql_client import millis
from ..wait import wait_until
from . import counts
from .case import GraphScript, Row, Sink
from .engines import Engine, Failure, Fields, Interrupted, Refused
from .relation import Term
from .script import CREATE, Attempt, Produce, Script
from .sources import Record, murmur2_partition

ROWS_SHOWN_MAX = 12


class Checker:
    def __init__(self, engine: Engine, timeout_s: float, checks_counts: bool, has_faults: bool) -> None:
        self.engine, self.timeout_s, self.checks_counts, self.has_faults = engine, timeout_s, checks_counts, has_faults
        # The pipelines of the latest script whose operators' counts have added up.
        self.counted: set[str] = set()

    def run(self, script: Script, compare: Callable[[], None]) -> None:
        """Raises `Failure`, or `Interrupted` if a step that cannot be repeated has an unknown outcome."""
        self.counted.clear()
        self.engine.begin(script)
        try:
            for step in script.steps:
                if isinstance(step, Produce):
                    self.engine.produce(step.topic, step.records)
                elif isinstance(step, Attempt):
                    with suppress(Refused, Interrupted):
                        self.engine.sql(step.statement)
                else:
                    self._execute(step)
            self._retry(lambda: self._check(script, compare), Failure)
        finally:
            self.engine.end(script)

    def _execute(self, statement: str) -> None:
        texts = [statement]

        def attempt() -> None:
            # If the first attempt is interrupted, it may still have created the object.
            texts.append(CREATE.sub(r"CREATE \1 IF NOT EXISTS \2", statement))
            self.engine.sql(texts.pop(0))

        # A broker that has just started may refuse a statement because its metadata is stale.
        retriable: list[type[Failure]] = [Refused] if self.has_faults else []
        # Repeating an INSERT that has taken effect would start a second pipeline.
        self._retry(attempt, *retriable, *([] if statement.startswith("INSERT") else [Interrupted]))

    def _retry(self, attempt: Callable[[], None], *retriable: type[Failure]) -> None:
        def succeeds() -> bool:
            attempt()
            return True

        try:
            wait_until("the step succeeds", succeeds, 0 if self.engine.is_synchronous else self.timeout_s, retry_on=retriable)
        except retriable as failure:
            raise Failure("timeout", str(failure)) if isinstance(failure, Interrupted) else failure from None

    def _check(self, script: Script, compare: Callable[[], None]) -> None:
        """The results are read only once no stage lags and every row that was sent has arrived. A
        watermark may still be on its way to a chained pipeline, so the caller retries a failure."""
        if self.checks_counts or not self.engine.is_synchronous:
            pipelines = [row for row in self.engine.sql("SHOW PIPELINES;") if row["writes"].startswith(f"{script.prefix}_")]
            if missing := set(script.outputs) - {row["writes"] for row in pipelines}:
                raise Failure("missing pipeline", f"none writes {sorted(missing)}")
            for pipeline in pipelines:
                self._check_pipeline(pipeline)
        for topic in self.engine.existing([f"{output}-{side}" for output in script.outputs for side in ("late", "rejected")]):
            if records := self.engine.consume(topic):
                raise Failure("side output", f"{topic} has {len(records)} records, the first is {records[0]}")
        compare()

    def _check_pipeline(self, pipeline: Fields) -> None:
        name = pipeline["pipeline"]
        if not self.engine.is_synchronous:
            stages = [row for row in self.engine.sql(f"DESCRIBE {name} EXTENDED;") if "lag" in row]
            if not stages or any(str(stage["lag"]) != "0" for stage in stages):
                raise Failure("lag", "\n  ".join([f"{name} is {pipeline['state']}", *map(str, stages)]))
        if self.checks_counts and (rows := self.engine.sql(f"SELECT * FROM {name}$operators;")):
            if violations := list(counts.violations(rows)):
                raise Failure("counts", "\n  ".join([f"of {name}", *violations]))
            self.counted.add(name)


def compare_results(engine: Engine, script: GraphScript) -> None:
    for query in script.queries:
        rows = engine.sql(query)
        if rows and list(rows[0]) != [column.sql for column in script.columns]:
            raise Failure("different columns", f"{list(rows[0])} from {query}")
        _compare([_values(script.columns, row) for row in rows], script.expected, f"{query[:40]}...")
    if script.sink:
        records = engine.consume(script.sink.topic)
        _check_partitions(script.sink, records)
        _compare(_final_rows(script.sink, records), script.expected, "the topic")


def _check_partitions(sink: Sink, records: Sequence[Record]) -> None:
    partitions: dict[str, int] = {}
    for record in records:
        if (key := record["key"]) is None:
            if sink.is_upsert:
                raise Failure("record", f"an upsert has no key: {record}")
            continue
        if sink.is_windowed:
            expected = partitions.setdefault(key, record["partition"])
        else:
            expected = murmur2_partition(key.encode(), sink.partitions)
        if record["partition"] != expected:
            raise Failure("partition", f"{record} belongs in partition {expected}")


def _final_rows(sink: Sink, records: Sequence[Record]) -> list[Row]:
    if sink.is_upsert:
        records = [record for record in {record["key"]: record for record in records}.values() if record["value"] is not None]
    return [row_of(sink, record) for record in records]


def row_of(sink: Sink, record: Record) -> Row:
    try:
        key = json.loads(record["key"] or "null") if sink.is_upsert or sink.bare_key else {}
        key_fields = key if isinstance(key, dict) else {sink.bare_key: key}
        value_fields = json.loads(record["value"] or "")
        if any(value_fields.get(name, value) != value for name, value in key_fields.items()):
            raise Failure("record", f"the key contradicts the value: {record}")
        return _values(sink.columns, key_fields | value_fields)
    except (ValueError, KeyError, AttributeError) as error:
        raise Failure("record", f"{error!r} while reading {record}") from None


def _values(columns: Sequence[Term], fields: Fields) -> Row:
    return tuple(millis(fields[it.sql]) if it.type == "TIMESTAMP(3)" and fields[it.sql] else fields[it.sql] for it in columns)


def _compare(actual: Sequence[Row], expected: Sequence[Row], origin: str) -> None:
    # By their text, because 1 equals 1.0 and True.
    ours, theirs = Counter(map(repr, actual)), Counter(map(repr, expected))
    if ours != theirs:
        lines = [f"{origin} has {len(actual)} rows, DuckDB {len(expected)}"]
        for name, surplus in (("Leat", ours - theirs), ("DuckDB", theirs - ours)):
            lines += [f"only in {name}: {row} x {count}" for row, count in sorted(surplus.items())[:ROWS_SHOWN_MAX]]
        raise Failure("different rows", "\n  ".join(lines))
