"""Tests Debezium's PostgreSQL connector as an exactly-once source in Kafka Connect. Its worker is
killed while rows change, and the topic must have every change once. CLASSPATH must contain Connect,
and PLUGINS the connector."""

import json
import os
from collections import Counter

from checks import Checks, equal
from leat_tools.wait import wait_until
from postgres import Postgres
from stage import WAIT, Stage
from topics import Topics
from worker import PACKAGE, Worker

ROWS = 200
checks = Checks("debezium")
check, name = checks.check, checks.topic
topics = Topics(checks.bootstrap)
SETTINGS = {
    "key.converter": f"{PACKAGE}.json.JsonConverter",
    "value.converter": f"{PACKAGE}.json.JsonConverter",
    "key.converter.schemas.enable": "false",
    "value.converter.schemas.enable": "false",
    # Without this, a killed worker repeats the changes since its last commit.
    "exactly.once.source.support": "enabled",
    "plugin.path": os.environ["PLUGINS"],
}

with Stage(checks) as stage:
    database = Postgres(stage)
    sql = database.connect().cursor()
    made: Counter[str] = Counter()  # change counts by Debezium's operation code

    def change(first: int, last: int) -> None:
        for i in range(first, last):
            sql.execute("INSERT INTO orders VALUES (%s, %s, %s)", (i, f"product {i % 7}", i % 10))
            made["c"] += sql.rowcount
            sql.execute("UPDATE orders SET amount = amount + 1 WHERE id = %s", (i * 7 % i,))
            made["u"] += sql.rowcount
            if i % 5 == 0:
                sql.execute("DELETE FROM orders WHERE id = %s", (i // 2,))
                made["d"] += sql.rowcount

    def start(number: int) -> Worker:
        worker = Worker(stage, number, SETTINGS)
        wait_until("the worker serves", worker.serves, WAIT)
        return worker

    def replicated() -> None:
        """Waits until the topic has all changes, and compares their result with the table."""
        changes: list[dict] = []

        def so() -> bool:
            changes[:] = [json.loads(value) for value in topics.read(f"{name}.public.orders")]
            return len(changes) >= made.total()

        wait_until(f"{made.total()} changes", so, WAIT)
        rows: dict[int, tuple[str, int]] = {}
        for one in changes:
            if one["op"] == "d":
                del rows[one["before"]["id"]]
            else:
                rows[one["after"]["id"]] = one["after"]["product"], one["after"]["amount"]
        sql.execute("SELECT id, product, amount FROM orders")
        equal(rows, {i: (product, amount) for i, product, amount in sql.fetchall()}, "the table as the topic has it")
        equal(Counter(one["op"] for one in changes), made, "the number of changes by kind")

    with check("a table's rows are copied to a topic"):
        sql.execute("CREATE TABLE orders (id INT PRIMARY KEY, product TEXT, amount INT)")
        sql.execute("INSERT INTO orders SELECT i, 'product ' || i, i %% 10 FROM generate_series(1, %s) AS i", (ROWS,))
        made["r"] = sql.rowcount
        worker = start(1)
        connector = {
            "connector.class": "io.debezium.connector.postgresql.PostgresConnector",
            "exactly.once.support": "required",
            "plugin.name": "pgoutput",
            "database.hostname": "127.0.0.1",
            "database.port": database.port,
            "database.user": "postgres",
            "database.password": "",
            "database.dbname": "postgres",
            "table.include.list": "public.orders",
            "topic.prefix": name,
            "topic.creation.default.partitions": 1,
            "topic.creation.default.replication.factor": -1,
            # Deletes emit no tombstone.
            "tombstones.on.delete": "false",
        }
        wait_until("the connector is created", lambda: worker.call_api(f"/connectors/{name}/config", "PUT", connector), WAIT)
        replicated()
    with check("rows are inserted, updated and deleted: the topic has every change once"):
        change(ROWS + 1, ROWS + 300)
        replicated()
    with check("the worker is killed while rows change: a new one resumes, and the topic has every change once"):
        change(ROWS + 300, ROWS + 800)
        worker.kill()
        change(ROWS + 800, ROWS + 1000)
        worker = start(2)
        replicated()
checks.finish()
