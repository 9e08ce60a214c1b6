"""PostgreSQL flows into tables through five brokers, which are killed."""

import random
import time
from contextlib import AbstractContextManager

import pyarrow.parquet as pq

from ..connectors.rig import Brokers
from ..connectors.servers import Database
from ..connectors.transactions import repeating
from ..seed import choose_seed
from ..wait import wait_until
from .lakes import Lake
from .rig import Rig
from .rows import Rows, counted, difference, from_arrow
from .sink import Sink, append, declare

SCHEMA = """
CREATE TABLE customers (id int PRIMARY KEY, region text);
CREATE TABLE orders (id int PRIMARY KEY, customer int NOT NULL, amount numeric(12, 2), placed timestamptz NOT NULL);
ALTER TABLE customers REPLICA IDENTITY FULL;
ALTER TABLE orders REPLICA IDENTITY FULL;
INSERT INTO customers SELECT n, NULLIF('region ' || n % 7, 'region 0') FROM generate_series(1, 50) n;
INSERT INTO orders SELECT n, n % 50 + 1, NULLIF(n % 100, 0), timestamptz '2026-01-01' + n * interval '2 min' FROM generate_series(1, 2000) n;
"""
# The order 0 counts the transactions.
TRANSACTION = """
INSERT INTO orders VALUES ({0}, {1}, {2} / 100.0, timestamptz '2026-01-01' + random() * interval '3 days')
    ON CONFLICT (id) DO UPDATE SET customer = excluded.customer, amount = excluded.amount, placed = excluded.placed;
DELETE FROM orders WHERE id = {3} AND {2} % 3 = 0;
UPDATE customers SET region = 'region ' || {3} % 7 WHERE id = {1} AND {1} % 7 > 0 AND {2} % 10 = 0;
INSERT INTO orders VALUES (0, 1, 1, '2026-01-01') ON CONFLICT (id) DO UPDATE SET amount = orders.amount + 1;
"""
REGIONS = "SELECT c.region, COUNT(*) AS n, SUM(o.amount) AS total FROM orders o JOIN customers c ON o.customer = c.id GROUP BY c.region"
# The query of each sink's rows, and filters.
RESULTS = {
    "orders_copy": ("SELECT * FROM orders", [
        "id = 0", "customer IN (3, 4) AND amount > 20.00", "amount IS NULL",
        "placed >= '2026-01-02T00:00:00+00:00' AND placed < '2026-01-02T12:00:00+00:00'"]),
    "regions": (REGIONS, ["region = 'region 3'", "region IS NULL"]),
    # A key would hide a repeated record.
    "appended": ("SELECT * FROM events", ["n >= 1500 AND n < 4500"]),
}
FAULTS = ["orders", "orders_copy", "regions", "appended", "all"]
APPENDS_PER_FAULT = 1000
TIMEOUT_S = 300


def changing(db: Database, generator: random.Random) -> AbstractContextManager[None]:
    def change() -> None:
        db.execute(TRANSACTION.format(*(generator.randint(1, limit) for limit in (2500, 50, 10_000, 2500))))
        time.sleep(0.04)

    return repeating(change)


def wait_for_progress(db: Database, copy: Sink) -> None:
    """Waits until the table has a transaction that has not begun yet."""
    [(count,)] = db.execute("SELECT coalesce(max(amount), 0) FROM orders WHERE id = 0")
    wait_until("new changes arrive", lambda: any(row[2] > count + 2 for row in copy.rows(where="id = 0")), TIMEOUT_S)


def query(rig: Rig, leat: Brokers, text: str) -> Rows:
    leat.command("sql", "-e", text, "--output", "parquet", "--output-file", file := rig.directory / "result.parquet")
    return from_arrow(pq.read_table(file))


def flow_under_kills(rig: Rig, lake: Lake) -> None:
    generator = random.Random(choose_seed(None))
    db, leat, faults = rig.db, rig.writers(lake, 5), generator.sample(FAULTS, len(FAULTS))
    db.execute(SCHEMA)
    leat.sql(f"CREATE CONNECTION shop WITH ({db.options()})")
    declare(leat, "events", "n INT")
    options = {"commit-interval": "500 ms"}
    copy = Sink(rig, leat, lake, "orders_copy", options | {"partition-by": "day(placed)"})
    regions, appended = (Sink(rig, leat, lake, name, options) for name in ("regions", "appended"))

    with changing(db, generator):
        for table in ("customers", "orders"):
            leat.sql(f"CREATE TABLE {table} USING CONNECTION shop WITH ('connector'='postgres-cdc', 'table-name'='{table}')")
        copy.read_from("orders")
        regions.read_query(REGIONS)
        appended.read_from("events")
        for index, fault in enumerate(faults):
            wait_for_progress(db, copy)
            print(f"       kill {fault}", flush=True)
            nodes = leat.nodes if fault == "all" else [wait_until(f"{fault} has a broker", lambda: leat.connectors()[fault]["broker"])]
            append(leat, "events", ({"n": index * APPENDS_PER_FAULT + n} for n in range(APPENDS_PER_FAULT)))
            leat.kill(*nodes)
            if fault != "all":
                wait_for_progress(db, copy)
            leat.start(*nodes)
        wait_for_progress(db, copy)

    db.execute(f"CREATE VIEW events AS SELECT generate_series(0, {len(faults) * APPENDS_PER_FAULT - 1}) AS n")
    for sink in copy, regions, appended:
        text, filters = RESULTS[sink.name]
        sink.wait_rows(counted(db.execute(text)), TIMEOUT_S)
        for where in ("true", *filters):
            filtered = f"SELECT * FROM ({text}) result WHERE {where}"
            own, expected = query(rig, leat, filtered), counted(db.execute(filtered))
            assert own and own == expected, f"{filtered}: Leat has {difference(own, expected)}"
            sink.check(own, where=where)
        leat.wait_state(sink.name, "running")
        assert not leat.consume(f"{sink.name}-rejected")


def test_three_readers_agree_with_leat_on_minio(rig: Rig) -> None:
    flow_under_kills(rig, rig.in_bucket())


def test_three_readers_agree_with_leat_in_a_catalog(rig: Rig) -> None:
    flow_under_kills(rig, rig.in_catalog())
