"""Runs a query as a pipeline in a Leat broker, and detects when it has processed its input."""

import http.client
import json
import time
from collections.abc import Callable
from contextlib import closing
from dataclasses import dataclass, replace

from .broker import Broker, Dataset
from .generator import PARTITIONS
from .query import Failure, Query, Record, topic_options

POLL_S = 0.05
# A pipeline without lag may still have results to flush, so its topics must also stop growing. The
# longer interval applies if the results are not yet the expected ones.
QUIET_S, QUIET_AGAIN_S = 0.35, 3.0
OFFSETS = "kafka_topic_partition_current_offset"


class Pipeline:
    def __init__(self, broker: Broker, timeout_s: float) -> None:
        self.broker, self.timeout_s, self.deadline = broker, timeout_s, time.monotonic() + timeout_s
        self.http = http.client.HTTPConnection(broker.http, timeout=timeout_s)

    def close(self) -> None:
        self.http.close()

    def request(self, method: str, path: str, body: str | None = None) -> list[str]:
        self.http.request(method, path, body)
        return self.http.getresponse().read().decode().splitlines()

    def sql(self, text: str) -> list[list[object]]:
        events = [json.loads(line) for line in self.request("POST", "/v1/sql", text)]
        for event in events:
            if "error" in event:
                raise Failure(f"Leat: {event['error']['message']}")
        return [event["row"] for event in events if "row" in event]

    def metrics(self, *names: str) -> list[list[float]]:
        """The values of all series of each metric."""
        lines = self.request("GET", "/metrics")
        return [[float(line.rsplit(" ", 1)[1]) for line in lines if line.startswith((f"{name} ", f"{name}{{"))] for name in names]

    def cpu_s(self) -> float:
        return self.broker.usage().cpu

    def written(self) -> int:
        """The number of records in the topic of the results."""
        lines = self.request("GET", "/metrics")
        return sum(int(line.rsplit(" ", 1)[1]) for line in lines if line.startswith(OFFSETS) and 'topic="results"' in line)

    def wait_until_quiet(self, quiet_s: float, written: int | None = None) -> float:
        """Returns the broker's CPU seconds at the moment from which no stage lagged and no topic grew.
        One quiet poll suffices if the results have `written` records."""
        quiet_since, quiet_cpu_s, previous = 0.0, 0.0, None
        while True:
            lags, stopped, offsets = self.metrics("leat_pipeline_lag_records", "leat_pipeline_stopped", OFFSETS)
            now, cpu_s = time.monotonic(), self.cpu_s()
            if any(stopped):
                raise Failure(f"Leat stopped a pipeline: {[row[:2] for row in self.sql('SHOW PIPELINES;')]}")
            if now > self.deadline:
                raise Failure(f"Leat did not finish within {self.timeout_s} s; its stages lag by {sum(lags):.0f} records")
            if len(lags) < PARTITIONS or any(lags):
                previous = None
            elif offsets != previous:
                quiet_since, quiet_cpu_s, previous = now, cpu_s, offsets
            elif now - quiet_since >= quiet_s or (written and self.written() == written):
                return quiet_cpu_s
            time.sleep(POLL_S)


@dataclass
class Run:
    # The broker's CPU seconds, without those for reading the results.
    cpu_s: float
    # The time from the statements to the last result.
    seconds: float
    records: list[Record]
    # The records in the topic, including those that later ones replace.
    written: int


def run(
    dataset: Dataset, cpu: str | None, timeout_s: float, query: Query, is_expected: Callable[[list[Record]], bool], verified: Run | None = None,
) -> Run:
    """If it writes as many records as the `verified` run, it returns the results of that run, and does not read its own."""
    written = verified.written if verified and not query.has_processing_time_windows else None
    with dataset.broker(cpu) as broker, closing(Pipeline(broker, timeout_s)) as pipeline:
        try:
            before, started = pipeline.cpu_s(), time.time()
            pipeline.sql(";\n".join(query.statements(broker.bootstrap, topic_options("labels", broker.bootstrap, True))) + ";")
            cpu_s = pipeline.wait_until_quiet(QUIET_S, written) - before
            if verified and pipeline.written() == written:
                return replace(verified, cpu_s=cpu_s, seconds=broker.last_result_time() - started)
            records, previous = broker.results(query), None
            while (is_open := query.has_open_windows(records, dataset.source)) or not (is_expected(records) or sorted(records) == previous):
                previous, before = sorted(records), pipeline.cpu_s()
                cpu_s += pipeline.wait_until_quiet(QUIET_S if is_open else QUIET_AGAIN_S) - before
                records = broker.results(query)
            return Run(cpu_s, broker.last_result_time() - started, records, pipeline.written())
        except (OSError, http.client.HTTPException) as error:
            raise Failure(f"Leat: {error!r}\n{broker.output()[-3000:]}") from error
