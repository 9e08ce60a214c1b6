"""The CPU time of a dashboard's queries over a short and a long history, which have the same result."""

import subprocess
from collections.abc import Iterable
from contextlib import ExitStack
from datetime import datetime, timedelta
from itertools import product

from ...leat import ANY_PORT, Leat
from ..section import Section
from .windows import sql

KEYS, UPDATES = 2000, {"short": 1, "long": 80}
HOSTS, ROWS_PER_S, END = 20, 10, datetime.fromisoformat("2025-01-01")
RECENT = "BETWEEN TIMESTAMP '2024-12-31 23:45:00' AND TIMESTAMP '2025-01-01 00:00:00'"
BY_TIME = "SELECT window_start AS at, host, COUNT(*) AS n FROM TABLE(TUMBLE(TABLE events_{0}, DESCRIPTOR(at), INTERVAL '10' SECOND)) GROUP BY 1, 2"
# Name: the query for a history, and the sum of its last column.
QUERIES = {
    "top ten of a view": ("SELECT k, largest FROM maxima_{} ORDER BY largest DESC LIMIT 10", sum(range(KEYS - 10, KEYS))),
    "15 minutes of a topic": (f"SELECT host, COUNT(*) FROM events_{{}} WHERE at {RECENT} GROUP BY host", 900 * ROWS_PER_S),
    "15 minutes of a view by time": (f"SELECT host, SUM(n) FROM live_{{}} WHERE at {RECENT} GROUP BY host", 900 * ROWS_PER_S),
    "the same of a view that was created later": (f"SELECT host, SUM(n) FROM later_{{}} WHERE at {RECENT} GROUP BY host", 900 * ROWS_PER_S),
}
# A round repeats a query until it has taken this much CPU time.
ROUND_CPU_S = 0.5


def produce(broker: Leat, topic: str, lines: Iterable[str]) -> None:
    subprocess.run([broker.binary, "produce", topic, "-q", "-b", broker.bootstrap], input="\n".join(lines), text=True, check=True)


def catch_up(broker: Leat, view: str) -> None:
    sql(broker, f"SET 'wait' = '600 s'; SELECT * FROM {view} LIMIT 1;")


def fill(broker: Leat, history: str, rows: int) -> None:
    options = "value_format='JSON', partitions=1, retention_ms=-1, dialect='standard'"
    sql(broker, f"""CREATE STREAM hits_{history} (k INT, v INT) WITH (kafka_topic='hits_{history}', {options});
        CREATE STREAM events_{history} (host STRING, at TIMESTAMP) WITH (kafka_topic='events_{history}', timestamp='at', {options});
        CREATE MATERIALIZED VIEW maxima_{history} AS SELECT k, MAX(v) AS largest FROM hits_{history} GROUP BY k;
        CREATE MATERIALIZED VIEW live_{history} AS {BY_TIME.format(history)};""")
    for remaining in reversed(range(UPDATES[history])):
        produce(broker, f"hits_{history}", (f'{{"k":{key},"v":{key - remaining}}}' for key in range(KEYS)))
        catch_up(broker, f"maxima_{history}")
    times = ((row, END - timedelta(seconds=(rows - row) / ROWS_PER_S)) for row in range(rows))
    produce(broker, f"events_{history}", (f'{{"host":"h{row % HOSTS}","at":"{time}"}}' for row, time in times))
    sql(broker, f"CREATE MATERIALIZED VIEW later_{history} AS {BY_TIME.format(history)};")
    for view in "live", "later":
        catch_up(broker, f"{view}_{history}")


def cpu_ms(broker: Leat, name: str, history: str, cpu_s_min: float) -> float:
    (query, expected), before, count = QUERIES[name], broker.usage().cpu, 0
    while count == 0 or broker.usage().cpu - before < cpu_s_min:
        if (total := sum(row[-1] for row in sql(broker, query.format(history)))) != expected:
            raise RuntimeError(f"{name}: {total} instead of {expected}")
        count += 1
    return (broker.usage().cpu - before) / count * 1000


def measure(section: Section) -> None:
    brokers = {}
    with ExitStack() as running:
        for build, binary in ("baseline", section.baseline), ("leat", section.binary):
            if binary:
                brokers[build] = running.enter_context(Leat(section.directory / build, http=ANY_PORT, binary=binary, log_level="warn"))
                for history, rows in zip(UPDATES, section.sizes.history_rows, strict=True):
                    fill(brokers[build], history, rows)
        cases = list(product(QUERIES, brokers, UPDATES))
        for name, build, history in cases:
            section.record(name, f"{build} {history} first", {"cpu_ms": cpu_ms(brokers[build], name, history, 0)})
        for name, build, history in section.sizes.rounds * cases:
            section.record(name, f"{build} {history}", {"cpu_ms": cpu_ms(brokers[build], name, history, ROUND_CPU_S)})
