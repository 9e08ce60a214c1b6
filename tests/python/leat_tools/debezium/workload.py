"""Tables with PostgreSQL's common types, and random changes of them."""

import json
from collections.abc import Callable
from dataclasses import dataclass
from datetime import datetime, timedelta
from random import Random
from uuid import UUID

import psycopg

Generator = Callable[[Random], object]


@dataclass
class Column:
    name: str
    type: str
    # Its declaration for events without a schema.
    leat_type: str
    generate: Generator


@dataclass
class Table:
    name: str
    key: list[str]
    columns: list[Column]
    has_full_identity: bool = False


def integer(bits: int) -> Generator:
    return lambda random: random.choice([0, -1, -(2 ** (bits - 1)), 2 ** (bits - 1) - 1, random.getrandbits(bits - 1)])


def decimal(digits: int, *scales: int) -> Generator:
    return lambda random: f"{random.choice('+-')}{random.randrange(10 ** random.randint(1, digits))}e-{random.choice(scales)}"


def one_of(*values: object) -> Generator:
    return lambda random: random.choice(values)


def instant(random: Random) -> datetime:
    return datetime(1900, 1, 1) + timedelta(microseconds=random.randrange(200 * 365 * 86_400_000_000))


def or_rarely(generate: Generator, *values: str) -> Generator:
    return lambda random: random.choice(values) if random.random() < 0.15 else generate(random)


def array(item: Generator, *lengths: int) -> Generator:
    return lambda random: "{" + ",".join(json.dumps(str(item(random)), ensure_ascii=False) for _ in range(random.choice(lengths))) + "}"


def uuid(random: Random) -> UUID:
    return UUID(int=random.getrandbits(128))


def noise(random: Random) -> str:
    """Often too large for its row, so that PostgreSQL moves it to the TOAST table."""
    return random.randbytes(random.choice([3, 1500])).hex()


def tables() -> list[Table]:
    key = Column("id", "integer", "INT", lambda random: random.randrange(60))
    group = Column("grp", "integer", "INT", lambda random: random.randrange(4))
    text = one_of("", "plain", 'a "quote" \\', "żółć 🦀", "1234")
    moment = or_rarely(instant, "infinity", "-infinity")
    scalars = [
        Column("flag", "boolean", "BOOLEAN", one_of(True, False)),
        Column("small", "smallint", "INT", integer(16)),
        Column("big", "bigint", "BIGINT", integer(64)),
        Column("single", "real", "DOUBLE", one_of(19.99, -0.5, 1e30, "NaN", "Infinity")),
        Column("wide", "double precision", "DOUBLE", or_rarely(lambda random: random.gauss(0, 1e6), "NaN", "-Infinity")),
        Column("price", "numeric(12, 2)", "DECIMAL(12, 2)", decimal(12, 2)),
        Column("huge", "numeric(38, 10)", "DECIMAL(38, 10)", decimal(38, 10)),
        Column("free", "numeric", "DECIMAL(38, 20)", decimal(18, 0, 3, 20)),
        Column("Label", "varchar(20)", "STRING", text),
        Column("mood", "mood", "STRING", one_of("sad", "glad")),
        Column("born", "date", "DATE", moment),
        Column("at3", "timestamp(3)", "TIMESTAMP(3)", moment),
        Column("at6", "timestamp", "TIMESTAMP(6)", moment),
        Column("zoned", "timestamptz", "TIMESTAMP_LTZ(6)", moment),
        Column("time3", "time(3)", "TIME(3)", lambda random: instant(random).time()),
        Column("time6", "time", "TIME(6)", or_rarely(lambda random: instant(random).time(), "24:00")),
        Column("zoned_time", "timetz", "TIME(6)", lambda random: f"{instant(random).time()}+05:30"),
        # Debezium computes the seconds as a double, and truncates the result.
        Column("span", "interval", "INTERVAL(6)", lambda random: f"{random.randint(-9, 9)} days {random.randrange(10**6) / 64} s"),
        Column("uid", "uuid", "STRING", uuid),
        Column("address", "inet", "STRING", one_of("192.0.2.1", "2001:db8::1")),
        Column("prices", "numeric(8, 2)[]", "ARRAY<DECIMAL(8, 2)>", array(decimal(8, 2), 0, 2)),
        Column("days", "date[]", "ARRAY<DATE>", array(lambda random: instant(random).date(), 0, 2)),
        Column("moments", "timestamptz[]", "ARRAY<TIMESTAMP_LTZ(6)>", array(instant, 0, 2)),
    ]
    large = [
        Column("body", "text", "STRING", noise),
        Column("image", "bytea", "BYTES", lambda random: f"\\x{noise(random)}{noise(random)}"),
        Column("document", "jsonb", "STRING", lambda random: json.dumps({"a": [1, noise(random)]})),
        Column("tags", "text[]", "ARRAY<STRING>", array(noise, 0, 2)),
        Column("ints", "integer[]", "ARRAY<INT>", array(lambda random: random.getrandbits(31), 2, 600)),
        Column("longs", "bigint[]", "ARRAY<BIGINT>", array(lambda random: random.getrandbits(63), 2, 300)),
        Column("uids", "uuid[]", "ARRAY<STRING>", array(uuid, 1, 150)),
        Column("images", "bytea[]", "ARRAY<BYTES>", array(lambda random: f"\\x{noise(random)}", 0, 3)),
    ]
    time_key = Column("at", "timestamp", "TIMESTAMP(6)", lambda random: f"2024-03-01 12:00:00.000{random.randrange(8)}")
    decimal_key = Column("code", "numeric(4, 1)", "DECIMAL(4, 1)", decimal(1, 1))
    return [
        Table("scalars", ["id"], [key, group, *scalars]),
        Table("toasted", ["id"], [key, group, *large]),
        Table("composite", ["at", "code"], [decimal_key, group, time_key, large[0]], has_full_identity=True),
        Table("keyless", [], [group, Column("word", "text", "STRING", one_of("a", "b"))], has_full_identity=True),
    ]


class Workload:
    def __init__(self, connection: psycopg.Connection, seed: int) -> None:
        self.connection, self.random, self.tables = connection, Random(seed), tables()
        self.execute("CREATE TYPE mood AS ENUM ('sad', 'glad')")
        self.execute("CREATE PUBLICATION dbz_publication FOR ALL TABLES")
        for table in self.tables:
            columns = [f'"{column.name}" {column.type}' for column in table.columns]
            columns += [f"PRIMARY KEY ({', '.join(table.key)})"] if table.key else []
            self.execute(f"CREATE TABLE {table.name} ({', '.join(columns)})")
            if table.has_full_identity:
                self.execute(f"ALTER TABLE {table.name} REPLICA IDENTITY FULL")
            self.copy(table, 25)

    def execute(self, statement: str, *parameters: object) -> None:
        self.connection.execute(statement.encode(), parameters or None)

    def values(self, table: Table, columns: list[Column]) -> list[str | None]:
        return [None if it.name not in table.key and self.random.random() < 0.1 else str(it.generate(self.random)) for it in columns]

    def copy(self, table: Table, count: int) -> None:
        """Fills an empty table. The rows of a COPY share their positions in the log."""
        rows = [self.values(table, table.columns) for _ in range(count)]
        self.execute(f"CREATE TEMPORARY TABLE staged (LIKE {table.name} INCLUDING ALL)")
        for row in rows:
            self.execute(f"INSERT INTO staged VALUES ({', '.join(['%s'] * len(row))}) ON CONFLICT DO NOTHING", *row)
        with self.connection.cursor().copy(b"COPY staged TO STDOUT") as reader:
            data = b"".join(reader)
        with self.connection.cursor().copy(f"COPY {table.name} FROM STDIN".encode()) as writer:
            writer.write(data)
        self.execute("DROP TABLE staged")

    def change(self, count: int) -> None:
        """Makes about this many changes of each table, in transactions of a few."""
        for table in self.tables * (count // 4):
            with self.connection.transaction():
                for _ in range(4):
                    try:
                        with self.connection.transaction():
                            self._change(table)
                    except psycopg.errors.UniqueViolation:
                        continue

    def _change(self, table: Table) -> None:
        row = f"ctid = (SELECT ctid FROM {table.name} ORDER BY md5(ctid::text || '{self.random.random()}') LIMIT 1)"
        kind = self.random.choice(["insert", "insert", "update", "update", "update", "key", "delete"])
        if kind == "insert":
            self.execute(f"INSERT INTO {table.name} VALUES ({', '.join(['%s'] * len(table.columns))})", *self.values(table, table.columns))
        elif kind == "delete":
            self.execute(f"DELETE FROM {table.name} WHERE {row}")
        else:
            columns = table.columns[:1] if kind == "key" else self.random.sample(table.columns, 2)
            assignments = ", ".join(f'"{column.name}" = %s' for column in columns)
            self.execute(f"UPDATE {table.name} SET {assignments} WHERE {row}", *self.values(table, columns))

    def truncate(self) -> None:
        for table in self.tables:
            with self.connection.transaction():
                self.execute(f"UPDATE {table.name} SET grp = 1 WHERE grp = 0")
                self.execute(f"TRUNCATE {table.name}")
                self.copy(table, 15)

    def alter(self) -> None:
        table = self.tables[0]
        self.execute(f"ALTER TABLE {table.name} ADD COLUMN added date, ALTER COLUMN small TYPE integer")
        table.columns.append(Column("added", "date", "DATE", instant))

    def contents(self) -> dict[str, list[str]]:
        query = "SELECT row_to_json(t)::text FROM {} t"
        return {it.name: [row for (row,) in self.connection.execute(query.format(it.name).encode())] for it in self.tables}
