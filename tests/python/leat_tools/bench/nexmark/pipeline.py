"""Runs a query as a pipeline in a Leat broker, and detects when it has processed its input."""

import http.client
import json
import time
from collections.abc import Callable
from contextlib import closing
from dataclasses import dataclass

from .broker import Broker, Dataset
from .generator import PARTITIONS
from .query import Failure, Query, Record, topic_options

POLL_S = 0.1
# A pipeline without lag may still have results to flush, so its topics must also stop growing. The
# longer interval applies if the results are not yet the expected ones.
QUIET_S, QUIET_AGAIN_S = 0.35, 3.0


class Pipeline:
    def __init__(self, broker: Broker, timeout_s: float) -> None:
        self.timeout_s, self.deadline = timeout_s, time.monotonic() + timeout_s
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
        return self.metrics("process_cpu_seconds_total")[0][0]

    def wait_until_quiet(self, quiet_s: float) -> float:
        """Returns the broker's CPU seconds at the moment from which no stage lagged and no topic grew."""
        quiet_since, quiet_cpu_s, previous = 0.0, 0.0, None
        while True:
            (cpu_s,), lags, stopped, offsets = self.metrics(
                "process_cpu_seconds_total", "leat_pipeline_lag_records", "leat_pipeline_stopped", "kafka_topic_partition_current_offset")
            now = time.monotonic()
            if any(stopped):
                raise Failure(f"Leat stopped a pipeline: {[row[:2] for row in self.sql('SHOW PIPELINES;')]}")
            if now > self.deadline:
                raise Failure(f"Leat did not finish within {self.timeout_s} s; its stages lag by {sum(lags):.0f} records")
            if len(lags) < PARTITIONS or any(lags):
                previous = None
            elif offsets != previous:
                quiet_since, quiet_cpu_s, previous = now, cpu_s, offsets
            elif now - quiet_since >= quiet_s:
                return quiet_cpu_s
            time.sleep(POLL_S)


@dataclass
class Run:
    # The broker's CPU seconds, without those for reading the results.
    cpu_s: float
    # The time from the statements to the last result.
    seconds: float
    records: list[Record]


def run(dataset: Dataset, cpu: str | None, timeout_s: float, query: Query, is_expected: Callable[[list[Record]], bool]) -> Run:
    with dataset.broker(cpu) as broker, closing(Pipeline(broker, timeout_s)) as pipeline:
        try:
            before, started = pipeline.cpu_s(), time.time()
            pipeline.sql(";\n".join(query.statements(broker.bootstrap, topic_options("labels", broker.bootstrap, True))) + ";")
            cpu_s = pipeline.wait_until_quiet(QUIET_S) - before
            records, previous = broker.results(query), None
            while query.has_open_windows(records, dataset.source) or not (is_expected(records) or sorted(records) == previous):
                previous, before = sorted(records), pipeline.cpu_s()
                cpu_s += pipeline.wait_until_quiet(QUIET_AGAIN_S) - before
                records = broker.results(query)
            return Run(cpu_s, broker.last_result_time() - started, records)
        except (OSError, http.client.HTTPException) as error:
            raise Failure(f"Leat: {error!r}\n{broker.output()[-3000:]}") from error
