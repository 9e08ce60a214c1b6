"""Tests exactly-once delivery into PostgreSQL while the consumers (postgres_app.py) are killed."""

import json
import subprocess
import sys
from collections import Counter
from pathlib import Path

from checks import Checks, equal
from leat_tools.wait import wait_until
from postgres import Postgres
from stage import WAIT, Stage
from topics import Topics

PARTITIONS = 4
EVENTS = 20_000
checks = Checks("postgres")
check, name = checks.check, checks.topic
topics = Topics(checks.bootstrap)

with Stage(checks) as stage:
    database = Postgres(stage)
    sql = database.connect().cursor()

    def start(consumer: str) -> subprocess.Popen[bytes]:
        return stage.start(consumer, sys.executable, "-B", Path(__file__).with_name("postgres_app.py"), checks.bootstrap, name, database.address())

    def stored() -> int:
        sql.execute("SELECT COUNT(*) FROM events")
        return sql.fetchone()[0]

    with check("two consumers share a topic, and one is killed"):
        sql.execute("CREATE TABLE events (id INT)")
        sql.execute("CREATE TABLE offsets (partition INT PRIMARY KEY, next BIGINT)")
        sql.execute("INSERT INTO offsets SELECT i, 0 FROM generate_series(0, %s) AS i", (PARTITIONS - 1,))
        topics.create(PARTITIONS, name)
        one, _ = start("one"), start("two")
        for first in range(0, EVENTS, 500):
            topics.write(name, (json.dumps({"id": i}) for i in range(first, first + 500)))
            if first == EVENTS // 2:
                wait_until("a quarter is stored", lambda: stored() >= EVENTS // 4, WAIT)
                stage.kill(one)
    with check("the other and a third store the rest: every event is stored exactly once"):
        start("three")
        wait_until("all events are stored", lambda: stored() >= EVENTS, WAIT)
        sql.execute("SELECT id FROM events")
        equal(Counter(i for i, in sql.fetchall()) - Counter(range(EVENTS)), Counter(), "duplicates")
        equal(stored(), EVENTS, "the number of events")
checks.finish()
