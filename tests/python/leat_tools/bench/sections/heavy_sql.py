"""Compares the latency of synced produce requests beside the heaviest statements with that beside one busy process."""

import json
import os
import random
import subprocess
import sys
from collections.abc import Iterator

from ...leat import ANY_PORT, Leat
from ..machine import BROKER_CPU
from ..section import Section
from ..steal import Figures, with_steal
from .windows import COLUMNS, ROWS_PER_MS, USERS, sql

ROWS, RATE, INTERVAL_S = 10_000, 1000, 2
STREAM = f"CREATE STREAM events ({COLUMNS}) WITH (kafka_topic='events', value_format='JSON', timestamp='at', idle='never', future='never');"
# Statements that need hours for a few rows: one only computes, and one writes all the time.
SERIES = " ".join(f"CROSS JOIN UNNEST(GENERATE_SERIES(1, 1000 + LEN(userid))) AS t{name} ({name})" for name in "abcd")
WORST = {
    "an endless filter": f"CREATE TABLE worst AS SELECT userid, COUNT(*) AS n FROM events {SERIES} WHERE a + b + c + d = 0 GROUP BY userid;",
    "86,400 windows per row": "CREATE TABLE worst AS SELECT userid, COUNT(*) AS n FROM events "
                              "WINDOW HOPPING (SIZE 1 DAY, ADVANCE BY 1 SECOND) GROUP BY userid;",
}


def keyed_rows() -> Iterator[str]:
    rng = random.Random(0)
    for row in range(ROWS):
        user, at = f"user-{rng.randrange(USERS):08}", 1_700_000_000_000 + row // ROWS_PER_MS - 10 * rng.randrange(16)
        yield (f'{user}\t{{"id":{row},"userid":"{user}","pageid":"page-{rng.randrange(100)}","amount":{rng.randrange(10_000) / 100},'
               f'"referrer":"https://www.example.com/search?q=windows","at":{at}}}\n')


def latency(broker: Leat) -> Figures:
    options = ["--rate", RATE, "--records", RATE * INTERVAL_S, "--size", 100, "-X", "linger.ms=0", "--json"]
    return with_steal(lambda: {"p99_us": json.loads(broker.command("bench", "produce", "beside", *options))["latency"]["p99_us"]})


def measure(section: Section) -> None:
    with Leat(section.directory / "data", http=ANY_PORT, settings={"log.retention.ms": -1}, cpu=BROKER_CPU, own_session=True) as broker:
        # The broker has the threads for one core, and they may run on any.
        subprocess.run(["taskset", "-a", "-p", "-c", ",".join(map(str, os.sched_getaffinity(0))), str(broker.pid)], check=True, capture_output=True)
        broker.command("topic", "create", "beside", "--partitions", 1)
        broker.command("topic", "create", "events", "--partitions", 4)
        broker.command("produce", "events", "--input", "keyed", "-X", "linger.ms=20", "-X", "batch.size=65536", text="".join(keyed_rows()))
        sql(broker, STREAM)
        for name, statement in WORST.items():
            for _ in range(section.sizes.heavy_sql_pairs):
                with subprocess.Popen([sys.executable, "-c", "while True: pass"]) as busy:
                    try:
                        section.record(name, "control", latency(broker))
                    finally:
                        busy.kill()
                sql(broker, statement)
                section.record(name, "beside", latency(broker))
                sql(broker, "DROP TABLE worst DELETE TOPIC;")
