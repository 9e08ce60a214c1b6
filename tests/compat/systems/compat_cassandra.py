"""Tests delivery into Cassandra while the consumers (cassandra_app.py) are killed."""

import json
import subprocess
import sys
from pathlib import Path

from cassandra_server import Cassandra, connect
from checks import Checks, equal
from leat_tools.wait import wait_until
from stage import WAIT, Stage
from topics import Topics

PARTITIONS = 4
EVENTS = 10_000
CHUNK = 500
checks = Checks("cassandra")
check, name = checks.check, checks.topic
topics = Topics(checks.bootstrap)


def reading(i: int) -> dict[str, object]:
    return {"sensor": f"sensor-{i % 7}", "id": i, "value": i % 101 / 4}


def write(first: int, last: int) -> None:
    topics.write(name, (json.dumps(reading(i)) for i in range(first, last)))


with Stage(checks) as stage:
    database = Cassandra(stage)
    session = connect(database.port)

    def start(consumer: str) -> subprocess.Popen[bytes]:
        return stage.start(consumer, sys.executable, "-B", Path(__file__).with_name("cassandra_app.py"),
                           checks.bootstrap, name, str(database.port), consumer)

    def writers() -> dict[int, str]:
        """Returns the consumer that last wrote each event."""
        return dict(session.execute("SELECT id, consumer FROM compat.readings"))

    with check("a consumer stores a topic, and commits its offsets"):
        session.execute("CREATE KEYSPACE compat WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}")
        session.execute("CREATE TABLE compat.readings (sensor text, id int, value double, consumer text, PRIMARY KEY (sensor, id))")
        topics.create(PARTITIONS, name)
        one = start("one")
        write(0, CHUNK)
        wait_until("the offsets are committed", lambda: topics.committed(name, name) == CHUNK, WAIT)
        equal(writers(), dict.fromkeys(range(CHUNK), "one"))
    with check("a second joins, and the first is killed while events arrive: every event has its row"):
        start("two")
        for first in range(CHUNK, EVENTS, CHUNK):
            write(first, first + CHUNK)
            if first == EVENTS // 2:
                stage.kill(one)
        wait_until("the offsets are committed", lambda: topics.committed(name, name) == EVENTS, WAIT)
        rows = sorted(session.execute("SELECT sensor, id, value FROM compat.readings"), key=lambda row: row.id)
        equal([row._asdict() for row in rows], [reading(i) for i in range(EVENTS)], "the table")
    with check("the second resumed from the committed offsets"):
        found = writers()
        equal({found[i] for i in range(CHUNK)}, {"one"}, "the writers of the first events")
        equal(found[EVENTS - 1], "two", "the writer of the last event")
checks.finish()
