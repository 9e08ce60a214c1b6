"""Measures the CPU time of one window over the same rows as JSON, Avro and Protobuf.

Pipelines copy the rows to a topic for each format, so that the topics are batched alike. Each figure
is the CPU time of the whole broker, from the statement until its last window is written."""

import http.client
import json
import subprocess
from contextlib import ExitStack
from functools import partial
from itertools import product
from typing import Any

from ...leat import ANY_PORT, Leat
from ...wait import wait_until
from ..page_cache import resident, segments
from ..section import Section

FORMATS = ("JSON", "AVRO", "PROTOBUF")
COLUMNS = "id BIGINT, userid VARCHAR, pageid VARCHAR, amount DOUBLE, referrer VARCHAR, at BIGINT"
QUERY = "SELECT userid, COUNT(*) AS n, SUM(amount) AS total FROM {} WINDOW {} GROUP BY userid EMIT FINAL"
# Name: the clause, and the number of windows that contain a row.
WINDOWS = {
    "tumbling": ("TUMBLING (SIZE 1 MINUTE, GRACE PERIOD 1 SECOND)", 1),
    "hopping": ("HOPPING (SIZE 5 MINUTES, ADVANCE BY 1 MINUTE, GRACE PERIOD 1 SECOND)", 5),
    "session": ("SESSION (1 MINUTE, GRACE PERIOD 1 SECOND)", 1),
}
USERS = 1000
ROWS_PER_MS = 2
TIMEOUT_S = 600


def sql(broker: Leat, text: str) -> list[list[Any]]:
    """Runs statements, and returns their rows."""
    connection = http.client.HTTPConnection(broker.http, timeout=TIMEOUT_S)
    try:
        connection.request("POST", "/v1/sql", json.dumps({"sql": text}), {"Content-Type": "application/json"})
        events = [json.loads(line) for line in connection.getresponse().read().splitlines()]
    finally:
        connection.close()
    if errors := [event["error"] for event in events if "error" in event]:
        raise RuntimeError(f"{text}: {errors[0]}")
    return [event["row"] for event in events if "row" in event]


def declare(name: str, value_format: str) -> str:
    return (f"CREATE STREAM {name} ({COLUMNS}) WITH (kafka_topic='{name}', value_format='{value_format}', partitions=1, "
            "retention_ms=-1, timestamp='at', idle='never', future='never');")


def has_offset(broker: Leat, topic: str, offset: int) -> bool:
    return bool(sql(broker, f"SELECT id FROM {topic} WHERE ROWOFFSET >= {offset};"))


def fill(broker: Leat, rows: int, formats: tuple[str, ...]) -> None:
    """Writes the same rows to the topic `events_FORMAT` of each format."""
    sql(broker, declare("events", "JSON") + "".join(declare(f"events_{name}", name) for name in formats))
    with subprocess.Popen([broker.binary, "produce", "events", "-q", "-b", broker.bootstrap], stdin=subprocess.PIPE, text=True) as producer:
        assert producer.stdin is not None
        producer.stdin.writelines(
            f'{{"id":{row},"userid":"user_{row * 7919 % USERS}","pageid":"page_{row % 97}","amount":{row % 5000 / 100},'
            f'"referrer":"https://example.com/{row % 13}","at":{1_700_000_000_000 + row // ROWS_PER_MS}}}\n' for row in range(rows))
    if producer.returncode != 0:
        raise RuntimeError("the rows were not produced")
    for name in formats:
        sql(broker, f"INSERT INTO events_{name} SELECT * FROM events;")
        wait_until("the rows are copied", partial(has_offset, broker, f"events_{name}", rows - 1), TIMEOUT_S)
    sql(broker, "TERMINATE ALL;")


def cpu_s_per_million(broker: Leat, value_format: str, rows: int, window: str) -> float:
    source, (clause, overlap) = f"events_{value_format}", WINDOWS[window]

    def is_settled() -> bool:
        stages = [row for row in sql(broker, "DESCRIBE sums EXTENDED;") if len(row) > 6]
        return bool(stages) and all(row[2].startswith("2100-") and int(row[4]) == 0 for row in stages)

    before = broker.usage().cpu
    sql(broker, f"CREATE TABLE sums WITH (value_format='JSON') AS {QUERY.format(source, clause)}; "
                f"ADVANCE {source} TO TIMESTAMP '2100-01-01 00:00:00';")
    wait_until("the pipeline finishes", is_settled, TIMEOUT_S, interval_s=0.1)
    seconds = broker.usage().cpu - before
    # The pipeline has finished, but its output may not have been written yet.
    wait_until("all windows are written", lambda: sum(n for (n,) in sql(broker, "SELECT n FROM sums;")) >= overlap * rows)
    results = sql(broker, "SELECT n, total FROM sums; DROP TABLE sums DELETE TOPIC;")
    if (counted := sum(row[0] for row in results)) != overlap * rows:
        raise RuntimeError(f"{value_format}: the windows have {counted} of {overlap * rows} rows")
    return seconds / rows * 1e6


def measure(section: Section) -> None:
    rows, brokers = section.sizes.window_rows, {}
    with ExitStack() as running:
        for name, binary, formats in ("baseline", section.baseline, ("JSON",)), ("leat", section.binary, FORMATS):
            if binary:
                brokers[name] = running.enter_context(Leat(section.directory / name, http=ANY_PORT, binary=binary, log_level="warn"))
                fill(brokers[name], rows, formats)
                running.enter_context(resident(*segments(brokers[name].data_dir, "events_*")))
        cases = [("tumbling", "leat", "AVRO"), ("tumbling", "leat", "PROTOBUF"), *product(WINDOWS, brokers, ["JSON"])]
        for window, name, value_format in section.sizes.rounds * cases:
            cpu_s = cpu_s_per_million(brokers[name], value_format, rows, window)
            section.record(name, f"{window} {value_format}", {"cpu_s_per_million": cpu_s})
