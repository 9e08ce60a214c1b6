"""Random writes, migrations, pauses, rebuilds and kills, after which each target equals PostgreSQL's own query.

`LEAT_TEST_SEED` is the first seed, and `LEAT_TEST_RUNS` the number of runs."""

import os
import random
from contextlib import suppress

from ..sql_client import StatementError
from ..wait import wait_until
from .own_rows import sink
from .postgres_source import Source
from .rig import Rig
from .schema_changes import replace

SCHEMA = """
    CREATE TABLE customers (id int PRIMARY KEY, region text NOT NULL, name varchar(20), unused int);
    CREATE TABLE orders (id int PRIMARY KEY, customer int NOT NULL REFERENCES customers ON DELETE CASCADE, amount numeric(5, 2))
        PARTITION BY RANGE (id);
    CREATE TABLE orders_0 PARTITION OF orders FOR VALUES FROM (0) TO (100);
    ALTER TABLE customers REPLICA IDENTITY FULL; ALTER TABLE orders REPLICA IDENTITY FULL; ALTER TABLE orders_0 REPLICA IDENTITY FULL;
    INSERT INTO customers VALUES (0, 'eu', 'first');
    INSERT INTO orders VALUES (99, 0, 1);

    CREATE TABLE people (id int PRIMARY KEY, name text);
    CREATE TABLE large (id int PRIMARY KEY, customer int REFERENCES people, amount numeric(12, 2));
    CREATE TABLE regional (id int PRIMARY KEY, region text);
    CREATE TABLE named (id int PRIMARY KEY, name text);
    CREATE TABLE totals (region text PRIMARY KEY, n bigint, total numeric(20, 2))"""
# The source has the order 99, which never passes the filter.
OWN_ROWS = {"people": "-1, 'own'", "large": "99, -1, 0", "named": "-1, 'own'", "totals": "'own', 0, 0"}
QUERIES = {
    "people": "SELECT id, name FROM customers",
    "large": "SELECT id, customer, amount FROM orders WHERE amount > 50",
    "named": "SELECT o.id, c.name FROM orders o JOIN customers c ON c.id = o.customer",
    "totals": "SELECT region, COUNT(*), SUM(amount) FROM orders o JOIN customers c ON c.id = o.customer GROUP BY region",
}
# Two pipelines write it.
REGIONAL = "SELECT id, region FROM customers WHERE region"
STEPS = 25


class Run:
    def __init__(self, rig: Rig, seed: int) -> None:
        self.draw, self.source, self.db, self.leat = random.Random(seed), Source(rig), rig.db, rig.leat
        self.name, self.amount_max, self.partitions, self.paused = "name", 100, [0], set[str]()
        self.places, self.notices = 2, list[str]()
        self.migrations = [self.widen, self.add_places, self.rename, self.drop_unused, self.add_column, self.change_to_text]
        self.db.execute(SCHEMA + "".join(f"; INSERT INTO {name} VALUES ({row})" for name, row in OWN_ROWS.items()))
        for name in "customers", "orders":
            self.source.read(name)
        self.leat.sql("".join(f"{sink(name, name)} INSERT INTO {name} {query};" for name, query in QUERIES.items()))
        self.leat.sql(sink("regional", "regional") + "".join(f"INSERT INTO regional {REGIONAL} = '{it}';" for it in ("eu", "us")))

    def write(self) -> None:
        draw, statements = self.draw, []
        for _ in range(draw.randint(1, 12)):
            customer, order = draw.randint(1, 8), draw.choice(self.partitions) * 100 + draw.randrange(30)
            statements += draw.choices([
                f"INSERT INTO customers (id, region, {self.name}) VALUES ({customer}, '{draw.choice(['eu', 'us', 'asia'])}', 'n{draw.randrange(99)}') "
                f"ON CONFLICT (id) DO UPDATE SET region = excluded.region, {self.name} = excluded.{self.name}",
                f"INSERT INTO orders SELECT {order}, id, {draw.randrange(self.amount_max)}.25 FROM customers WHERE id = {customer} "
                "ON CONFLICT (id) DO UPDATE SET customer = excluded.customer, amount = excluded.amount",
                f"DELETE FROM orders WHERE id = {order}", f"DELETE FROM customers WHERE id = {customer}",
                "UPDATE orders SET amount = 3 - amount WHERE id = 99",
            ], [4, 10, 2, 1, 1])
        self.db.execute("; ".join(statements))

    def migrate(self) -> None:
        if self.migrations:
            self.migrations.pop(self.draw.randrange(len(self.migrations)))()

    def widen(self) -> None:
        self.amount_max = 5000
        self.alter_amount()
        self.write()
        if self.draw.randrange(2):
            self.resume()
            self.leat.sql("".join(sink(name, name).replace("CREATE", "CREATE OR REPLACE") for name in ("large", "totals")))
            replace(self.leat, "orders")

    def add_places(self) -> None:
        self.places = 4
        self.db.execute("ALTER TABLE totals ALTER total TYPE numeric(38, 4); ALTER TABLE large ALTER amount TYPE numeric(14, 4)")
        self.alter_amount()
        self.db.execute("UPDATE orders SET amount = amount + 0.0001 WHERE id % 2 = 0")

    def alter_amount(self) -> None:
        self.db.execute(f"ALTER TABLE orders ALTER amount TYPE numeric({(10 if self.amount_max > 100 else 3) + self.places}, {self.places})")

    def rename(self) -> None:
        self.db.execute("ALTER TABLE customers RENAME name TO title")
        self.name = "title"

    def drop_unused(self) -> None:
        self.db.execute("ALTER TABLE customers DROP unused")

    def add_column(self) -> None:
        self.db.execute("ALTER TABLE customers ADD extra int DEFAULT 1")

    def change_to_text(self) -> None:
        self.db.execute(f"ALTER TABLE customers ALTER {self.name} TYPE text")

    def change_partitions(self) -> None:
        if (number := self.draw.randint(1, 2)) in self.partitions:
            self.db.execute(f"DROP TABLE orders_{number}")
            self.partitions.remove(number)
            return
        self.db.execute(f"""
            CREATE TABLE orders_{number} (LIKE orders); ALTER TABLE orders_{number} REPLICA IDENTITY FULL;
            INSERT INTO orders_{number} VALUES ({number}00, 0, 75);
            ALTER TABLE orders ATTACH PARTITION orders_{number} FOR VALUES FROM ({number}00) TO ({number + 1}00)""")
        self.partitions.append(number)

    def pause(self) -> None:
        name = self.draw.choice(["customers", "orders", "regional", "INSERT_regional_1", *QUERIES, *(f"INSERT_{name}_1" for name in QUERIES)])
        self.leat.sql(f"PAUSE {name}")
        self.paused.add(name)

    def resume(self) -> None:
        while self.paused:
            self.leat.sql(f"RESUME {self.paused.pop()}")
        if self.name != "name":
            wait_until("the rename is followed", self.follows_rename)

    def follows_rename(self) -> bool:
        # A further migration can outdate the remedy.
        with suppress(IndexError, StatementError):
            self.leat.sql(str(self.leat.connectors()["customers"]["error"]).split("to continue, run ")[1])
        return "column.name" in str(self.leat.sql("SHOW CREATE TABLE customers"))

    def rebuild(self) -> None:
        name = self.draw.choice(list(QUERIES))
        self.resume()
        self.leat.sql(f"TERMINATE INSERT_{name}_1")
        self.write()
        if self.places > 2:
            self.leat.sql(sink(name, name).replace("CREATE", "CREATE OR REPLACE"))
        self.leat.sql(f"INSERT INTO {name} {QUERIES[name]}; RESUME {name} RESYNC")
        self.notices += self.leat.notices

    def kill(self) -> None:
        self.leat.kill(1)
        self.write()
        self.leat.start(1)

    def check(self) -> None:
        self.resume()
        for name, query in QUERIES.items():
            expected = self.db.execute(f"{query.replace('name', self.name)} UNION ALL SELECT {OWN_ROWS[name]} ORDER BY 1")
            self.db.wait_rows(f"TABLE {name} ORDER BY 1", expected)
        self.db.wait_rows("TABLE regional ORDER BY 1", self.db.execute(f"{REGIONAL} IN ('eu', 'us') ORDER BY 1"))


def test_targets_end_equal_to_their_queries(rig: Rig) -> None:
    first = int(os.environ.get("LEAT_TEST_SEED", "1"))
    for seed in range(first, first + int(os.environ.get("LEAT_TEST_RUNS", "3"))):
        with Rig(rig.shared) as own:
            run, steps = Run(own, seed), []
            kinds = {run.write: 12, run.migrate: 3, run.change_partitions: 2, run.pause: 2, run.resume: 1, run.rebuild: 1, run.kill: 1}
            try:
                for step in run.draw.choices(list(kinds), list(kinds.values()), k=STEPS):
                    steps.append(step.__name__)
                    step()
                run.check()
            except Exception as error:
                error.add_note(f"LEAT_TEST_SEED={seed}, after {', '.join(steps)}\n{run.notices}\n{own.diagnosis()}")
                raise
