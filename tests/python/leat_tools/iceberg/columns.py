"""Types, changes of the columns, and rows that do not fit."""

import json
import math
from collections.abc import Sequence
from datetime import UTC, date, datetime, time
from decimal import Decimal
from typing import Any

import pyarrow as pa

from ..connectors.rig import Brokers
from ..wait import wait_until
from .lakes import Lake
from .rig import Rig
from .rows import counted
from .sink import READERS, SMOKE_READERS, Sink, append, declare, upsert

UUIDS = "f79c3e09-677c-4bbd-a479-3f349cb785e7", "00000000-0000-0000-0000-000000000001"
NINES = "9" * 28 + "." + "9" * 10
# Leat's type, Iceberg's, and two values, each in JSON and as a reader returns it.
TYPES: list[tuple[str, str, tuple[Any, Any], tuple[Any, Any]]] = [
    ("BOOLEAN", "boolean", (True, True), (False, False)),
    ("TINYINT", "int", (-128, -128), (127, 127)),
    ("SMALLINT UNSIGNED", "int", (0, 0), (65535, 65535)),
    ("INTEGER", "int", (-(2**31),) * 2, (2**31 - 1,) * 2),
    ("INTEGER UNSIGNED", "long", (0, 0), (2**32 - 1,) * 2),
    ("BIGINT", "long", (-(2**63),) * 2, (2**63 - 1,) * 2),
    ("BIGINT UNSIGNED", "decimal(20, 0)", (0, 0), (2**64 - 1,) * 2),
    ("FLOAT", "float", ("NaN", math.nan), (1.5, 1.5)),
    ("DOUBLE", "double", ("-Infinity", -math.inf), ("NaN", math.nan)),
    ("DECIMAL(5, 2)", "decimal(5, 2)", ("-999.99", Decimal("-999.99")), ("1.28", Decimal("1.28"))),
    ("DECIMAL(18, 0)", "decimal(18, 0)", (-1, -1), (10**18 - 1,) * 2),
    ("DECIMAL(38, 10)", "decimal(38, 10)", (f"-{NINES}", Decimal(f"-{NINES}")), (NINES, Decimal(NINES))),
    ("DATE", "date", ("1969-12-31", date(1969, 12, 31)), ("9999-12-31", date.max)),
    ("TIME(6)", "time", ("00:00:00", time.min), ("23:59:59.999999", time.max)),
    ("TIME(3)", "time", ("00:00:00.001", time(0, 0, 0, 1000)), ("12:00:00", time(12))),
    ("UUID", "uuid", (UUIDS[0],) * 2, (UUIDS[1],) * 2),
    ("STRING", "string", ("", ""), ("\U0010ffff" * 40 + "é",) * 2),
    ("JSON", "string", ({"a": 1}, '{"a":1}'), ([], "[]")),
    ("BYTES", "binary", ("", b""), ("/" * 40, b"\xff" * 30)),
    ("BINARY(3)", "fixed[3]", ("YWJj", b"abc"), ("AP8A", b"\0\xff\0")),
    ("TIMESTAMP(3)", "timestamptz", ("1969-12-31T23:59:59.999Z", datetime(1969, 12, 31, 23, 59, 59, 999000, UTC)),
     ("1970-01-01T00:00:00Z", datetime(1970, 1, 1, tzinfo=UTC))),
    ("TIMESTAMP(6)", "timestamptz", ("1900-01-01T01:00:00+01:00", datetime(1900, 1, 1, tzinfo=UTC)),
     ("2026-01-01T00:00:00.000001Z", datetime(2026, 1, 1, 0, 0, 0, 1, UTC))),
    ("TIMESTAMP(6) WITHOUT TIME ZONE", "timestamp", ("1969-12-31T23:59:59.999999", datetime(1969, 12, 31, 23, 59, 59, 999999)),
     ("2026-06-01T12:00:00", datetime(2026, 6, 1, 12))),
    ("ARRAY<INT>", "list<int>", ([], []), ([1, None], [1, None])),
    ("MAP<STRING, ARRAY<DOUBLE>>", "map<string, list<double>>", ({}, {}),
     ({"a": ["NaN", None], "b": None, "": []}, {"a": [math.nan, None], "b": None, "": []})),
    ("ROW<x INT, y ROW<z STRING>>", "struct", ({}, {"x": None, "y": None}), ({"x": 1, "y": {}}, {"x": 1, "y": {"z": None}})),
    ("ARRAY<ROW<d DATE, m MAP<STRING, DECIMAL(9, 1)>>>", "list<struct", ([None], [None]),
     ([{"d": "2026-01-01", "m": {"k": 0.5}}], [{"d": date(2026, 1, 1), "m": {"k": Decimal("0.5")}}])),
]


def write_all_types(rig: Rig, lake: Lake, readers: Sequence[str]) -> None:
    """The rows are written, read again for the index and for a compaction, and replaced."""
    types = [entry for entry in TYPES if entry[1] != "time" or "spark" not in readers]
    leat = rig.writers(lake)
    declare(leat, "typed", "id INT PRIMARY KEY, " + ", ".join(f"c{at} {entry[0]}" for at, entry in enumerate(types)))
    sink = Sink(rig, leat, lake, "lake")
    sink.read_from("typed")
    # pyiceberg reads a null list of structs as an empty one, so that comes last.
    nulls: list[tuple[Any, Any]] = [*[(None, None)] * (len(types) - 1), ([], [])]
    variants = [[entry[2] for entry in types], [entry[3] for entry in types], nulls]
    model: dict[int, list[Any]] = {}

    def write(keys: range, shift: int = 0) -> None:
        upsert(leat, "typed", {key: {f"c{at}": value for at, (value, _) in enumerate(variants[(key + shift) % 3])} for key in keys})
        model.update({key: [key, *(value for _, value in variants[(key + shift) % 3])] for key in keys})
        sink.verify(model.values(), readers)

    write(range(6))
    for field, (_, expected, *_) in zip(sink.table.schema().fields[1:], types, strict=True):
        name = str(field.field_type)
        assert not field.required and (name == expected or "struct" in expected and name.startswith(expected)), field
    write(range(3), shift=1)
    wait_until("the deleted rows are compacted", lambda: sum(file.record_count for file in sink.live_files()) == 6)
    sink.verify(model.values(), readers)
    upsert(leat, "typed", {6: {}})
    wait_until("the last row arrives", lambda: sink.rows(where="id = 6"))
    sink.check(counted([[6, *[None] * len(types)]]), [reader for reader in readers if reader != "pyiceberg"], "id = 6")


def test_smoke_all_types_keep_their_values(rig: Rig) -> None:
    write_all_types(rig, rig.in_directory(), SMOKE_READERS)


def test_spark_reads_all_types_but_time(rig: Rig) -> None:
    write_all_types(rig, rig.in_catalog(), READERS)


def test_keys_of_each_type_are_found_after_a_restart(rig: Rig) -> None:
    leat = rig.writers(lake := rig.in_directory())
    types = [entry for entry in TYPES if "<" not in entry[0]]
    names = [f"c{at}" for at in range(len(types))]
    declare(leat, "typed", ", ".join(f"{name} {entry[0]}" for name, entry in zip(names, types, strict=True)))
    sink = Sink(rig, leat, lake, "lake")
    sink.read_query(f"SELECT {', '.join(names)}, COUNT(*) AS n FROM typed GROUP BY {', '.join(names)}")
    variants = [[entry[2] for entry in types], [entry[3] for entry in types]]
    for count in (1, 2):
        append(leat, "typed", ({name: value for name, (value, _) in zip(names, variant, strict=True)} for variant in variants))
        sink.verify([[*(value for _, value in variant), count] for variant in variants], SMOKE_READERS)
        leat.restart(1)


def follow_changes(rig: Rig, lake: Lake) -> None:
    leat = rig.writers(lake)
    sink = Sink(rig, leat, lake, "lake", {"partition-by": "bucket(2, id)"})

    def replace(columns: str) -> None:
        declare(leat, "input", columns, "OR REPLACE")
        sink.read_from("input", "OR REPLACE")

    replace("id INT PRIMARY KEY, i INT, f FLOAT, d DECIMAL(5, 2), r ROW<x INT>, a ARRAY<ROW<x INT>>")
    upsert(leat, "input", {key: {"i": key, "f": 1.5, "d": "-1.25", "r": {"x": 1}, "a": [{"x": 2}]} for key in range(20)})
    sink.verify((key, key, 1.5, Decimal("-1.25"), {"x": 1}, [{"x": 2}]) for key in range(20))
    before = sink.table.schema()

    replace("id INT PRIMARY KEY, i BIGINT, f DOUBLE, d DECIMAL(30, 2), r ROW<x BIGINT, y STRING>, a ARRAY<ROW<x INT, y INT>>, n STRING")
    wide = {"i": 2**40, "f": 0.1, "d": 10**25, "r": {"x": 2**40, "y": "y"}, "a": [{"x": 3, "y": 4}], "n": "new"}
    old = (1.5, Decimal("-1.25"), {"x": 1, "y": None}, [{"x": 2, "y": None}], None)
    # The second change makes the sink rewrite the old files.
    for count in (2, 14):
        upsert(leat, "input", dict.fromkeys(range(count), wide))
        sink.verify((key, *wide.values()) if key < count else (key, key, *old) for key in range(20))
        sink.check_filters(sink.read(), ["i = 17", "i > 4294967296", "n IS NULL", "n = 'new'", "f > 1.0"])
    after = sink.table.schema()
    assert [str(after.find_type(name)) for name in ("i", "f", "d", "r.x")] == ["long", "double", "decimal(30, 2)", "long"]
    assert all(after.find_field(name).field_id == before.find_field(name).field_id for name in before.column_names)


def test_new_columns_and_wider_types_are_followed_in_a_directory(rig: Rig) -> None:
    follow_changes(rig, rig.in_directory())


def test_new_columns_and_wider_types_are_followed_in_a_catalog(rig: Rig) -> None:
    follow_changes(rig, rig.in_catalog())


def test_a_key_is_found_after_it_was_widened(rig: Rig) -> None:
    leat = rig.writers(lake := rig.in_directory())
    sink = Sink(rig, leat, lake, "lake", {"partition-by": "truncate(10, id)"})
    for columns, keys, value in ("id INT PRIMARY KEY, v STRING", range(20), "old"), ("id BIGINT PRIMARY KEY, v STRING", [*range(20), 2**40], "new"):
        declare(leat, "input", columns, "OR REPLACE")
        sink.read_from("input", "OR REPLACE")
        upsert(leat, "input", dict.fromkeys(keys, {"v": value}))
        sink.verify((key, value) for key in keys)


def test_a_column_that_is_added_again_gets_a_new_id(rig: Rig) -> None:
    leat = rig.writers(lake := rig.in_catalog())
    declare(leat, "input", "id INT, v STRING")
    sink = Sink(rig, leat, lake, "lake")
    sink.read_from("input")
    append(leat, "input", [{"id": 1, "v": "dropped"}])
    sink.verify([(1, "dropped")])
    with sink.paused():
        sink.spark("ALTER TABLE {table} DROP COLUMN v")
    append(leat, "input", [{"id": 2, "v": "added"}])
    sink.verify([(1, None), (2, "added")])


def test_rows_that_do_not_fit_are_rejected_and_their_keys_keep_their_rows(rig: Rig) -> None:
    leat = rig.writers(lake := rig.in_catalog())
    lake.client.create_namespace(lake.namespace)
    fields = [pa.field("extra", pa.string()), pa.field("v", pa.string(), nullable=False), pa.field("id", pa.int32())]
    lake.client.create_table((lake.namespace, "lake"), pa.schema(fields))
    declare(leat, "input", "id INT PRIMARY KEY, v STRING, u UUID, b BINARY(3)")
    sink = Sink(rig, leat, lake, "lake")
    sink.read_from("input")
    upsert(leat, "input", dict.fromkeys(range(5), {"v": "first"}))
    sink.verify((None, "first", key, None, None) for key in range(5))

    bad = {0: {"v": None}, 1: {"v": "second", "u": "no UUID"}, 2: {"v": "second", "b": "YQ=="}, 3: "no object"}
    upsert(leat, "input", {**bad, 4: {"v": "second"}})
    expected = [(None, "second" if key == 4 else "first", key, None, None) for key in range(5)]
    sink.verify(expected)
    wait_until(lambda: leat.consume("lake-rejected"), lambda: len(leat.consume("lake-rejected")) == len(bad))
    leat.restart(1)
    upsert(leat, "input", {0: {"v": "third"}})
    sink.verify([(None, "third", 0, None, None), *expected[1:]])
    assert sorted(str(record["key"]) for record in leat.consume("lake-rejected")) == list(map(str, bad))


def test_a_column_cannot_have_the_path_of_a_field(rig: Rig) -> None:
    leat = rig.writers(lake := rig.in_directory())
    declare(leat, "input", 'a ROW<b INT>, "a.b" INT')
    assert "a.b" in leat.error(f"CREATE TABLE lake FROM input {Sink(rig, leat, lake, 'lake').with_clause}")


def test_a_sink_follows_the_new_columns_of_its_input_by_itself(rig: Rig) -> None:
    leat = rig.writers(lake := rig.in_directory())
    declare(leat, "input", "id INT")
    counts = "CREATE OR REPLACE TABLE counts AS SELECT id, COUNT(*) AS n{} FROM input GROUP BY id"
    leat.sql(counts.format(""))
    of_stream, of_table = Sink(rig, leat, lake, "of_stream"), Sink(rig, leat, lake, "of_table")
    of_stream.read_from("input")
    of_table.read_from("counts")
    append(leat, "input", [{"id": 1}])
    of_stream.verify([(1,)])
    of_table.verify([(1, 1)])
    leat.sql("ALTER STREAM input ADD COLUMN v STRING;" + counts.format(", COUNT(*) * 2 AS twice"))
    append(leat, "input", [{"id": 1, "v": "new"}])
    of_stream.verify([(1, None), (1, "new")])
    of_table.verify([(1, 2, 4)])


def test_a_decimal_can_have_more_integer_digits_than_the_table_but_no_larger_scale(rig: Rig) -> None:
    leat = rig.writers(lake := rig.in_directory())
    sink = Sink(rig, leat, lake, "lake")
    sink.spark("CREATE TABLE {table} USING iceberg AS SELECT CAST(1.25 AS DECIMAL(5, 2)) AS price")
    assert "price" in leat.error(f"CREATE TABLE lake (price DECIMAL(6, 3)) {sink.with_clause}")
    leat.sql(f"CREATE TABLE lake (price DECIMAL(8, 1)) {sink.with_clause}; INSERT INTO lake VALUES (9999999.9)")
    sink.verify([(Decimal("1.25"),), (Decimal("9999999.90"),)])
    assert str(sink.table.schema().find_type("price")) == "decimal(9, 2)"


def produce_avro(leat: Brokers, **row: int) -> None:
    schema = {"type": "record", "name": "Event", "fields": [{"name": name, "type": "int", "default": 0} for name in row]}
    leat.command("schema", "register", "events-value", "-", text=json.dumps(schema))
    leat.command("produce", "events", "--subject", "events-value", text=json.dumps(row))


def test_a_newer_schema_of_an_undeclared_topic_adds_its_columns(rig: Rig) -> None:
    leat = rig.writers(lake := rig.in_directory())
    leat.command("topic", "create", "events", "--partitions", 1)
    sink = Sink(rig, leat, lake, "lake")
    produce_avro(leat, a=1)
    sink.read_from("events")
    sink.verify([(1,)])
    assert not leat.connectors()["lake"]["warnings"]
    produce_avro(leat, a=2, b=2)
    sink.verify([(1, None), (2, 2)])
    with sink.paused():
        produce_avro(leat, a=3, b=3, c=3)
        produce_avro(leat, a=4, d=4)
    # The columns are a, b, d and c. The version with most of them is the reader schema, and gives its defaults.
    sink.verify([(1, None, None, None), (2, 2, None, None), (3, 3, None, 3), (4, 0, 4, 0)])
    assert not leat.connectors()["lake"]["warnings"]


def test_a_newer_schema_of_a_declared_topic_gets_a_warning(rig: Rig) -> None:
    leat = rig.writers(lake := rig.in_directory())
    leat.command("topic", "create", "events", "--partitions", 1)
    produce_avro(leat, a=1)
    leat.sql("CREATE STREAM declared (a INT) WITH (kafka_topic='events', value_format='avro')")
    sink = Sink(rig, leat, lake, "lake")
    sink.read_from("declared")
    produce_avro(leat, a=2, b=2)
    sink.verify([(1,), (2,)])
    assert "add them to the input" in str(leat.connectors()["lake"]["warnings"])


def test_a_sink_keeps_a_type_that_iceberg_cannot_change(rig: Rig) -> None:
    leat = rig.writers(lake := rig.in_directory())
    rig.db.execute("CREATE TABLE t (id int PRIMARY KEY, v int); ALTER TABLE t REPLICA IDENTITY FULL; INSERT INTO t VALUES (1, 1)")
    leat.sql(f"CREATE TABLE t WITH ('connector'='postgres-cdc', 'table-name'='t', {rig.db.options()})")
    sink = Sink(rig, leat, lake, "lake")
    sink.read_from("t")
    sink.verify([(1, 1)])
    rig.db.execute("ALTER TABLE t ALTER v TYPE numeric(12, 2); INSERT INTO t VALUES (2, 1.5), (3, 3)")
    sink.verify([(1, 1), (3, 3)])
    assert leat.consume("lake-rejected")


def test_a_sink_of_a_sum_keeps_its_rows_while_the_view_is_computed_again(rig: Rig) -> None:
    leat = rig.writers(lake := rig.in_directory())
    rig.db.execute("CREATE TABLE t (id int PRIMARY KEY, v int); ALTER TABLE t REPLICA IDENTITY FULL; INSERT INTO t VALUES (1, 1), (2, 2)")
    leat.sql(f"CREATE TABLE t WITH ('connector'='postgres-cdc', 'table-name'='t', {rig.db.options()})")
    leat.sql("CREATE MATERIALIZED VIEW sums AS SELECT id, SUM(v) AS v FROM t GROUP BY id")
    sink = Sink(rig, leat, lake, "lake")
    sink.read_from("sums")
    sink.verify([(1, 1), (2, 2)])
    rig.db.execute(f"ALTER TABLE t ALTER v TYPE bigint; DELETE FROM t WHERE id = 2; INSERT INTO t VALUES (3, {2**40})")
    sink.verify([(1, 1), (3, 2**40)])
    rig.db.execute("ALTER TABLE t ALTER v TYPE numeric(22, 2)")
    wait_until("the source warns", lambda: "Its target cannot get the new types" in str(leat.connectors()["t"]["warnings"]))


def test_a_source_keeps_its_types_if_a_pipeline_would_round_them(rig: Rig) -> None:
    leat = rig.writers(lake := rig.in_directory())
    rig.db.execute("CREATE TABLE t (id int PRIMARY KEY, v int); ALTER TABLE t REPLICA IDENTITY FULL; INSERT INTO t VALUES (1, 1)")
    leat.sql(f"CREATE TABLE t WITH ('connector'='postgres-cdc', 'table-name'='t', {rig.db.options()})")
    sink = Sink(rig, leat, lake, "lake")
    sink.read_query("SELECT id, v FROM t")
    sink.verify([(1, 1)])
    rig.db.execute("ALTER TABLE t ALTER v TYPE numeric(12, 2); INSERT INTO t VALUES (3, 3)")
    wait_until("the source warns", lambda: "INSERT_lake_1 would round v to INT" in str(leat.connectors()["t"]["warnings"]))
    sink.verify([(1, 1), (3, 3)])
    leat.sql("TERMINATE INSERT_lake_1")
    wait_until("the source follows", lambda: "DECIMAL(12, 2)" in str(leat.sql("DESCRIBE t")))


def test_a_rejected_record_is_not_also_appended_once_its_column_is_wider(rig: Rig) -> None:
    leat = rig.writers(lake := rig.in_directory())
    declare(leat, "input", "n INT", partitions=1)
    sink = Sink(rig, leat, lake, "lake")
    sink.read_from("input")
    append(leat, "input", [{"n": 1}, {"n": 2**40}])
    sink.verify([(1,)])
    declare(leat, "input", "n BIGINT", "OR REPLACE", partitions=1)
    append(leat, "input", [{"n": 2**41}])
    sink.verify([(1,), (2**41,)])
    assert len(leat.consume("lake-rejected")) == 1


def test_many_rejected_rows_split_no_commit_and_are_rejected_once(rig: Rig) -> None:
    leat = rig.writers(lake := rig.in_directory())
    declare(leat, "input", "id INT PRIMARY KEY, u UUID", partitions=1)
    upsert(leat, "input", {key: {"u": "no UUID" if key % 2 else None} for key in range(50_000)})
    sink = Sink(rig, leat, lake, "lake", {"maintenance": "false", "commit-interval": "1 h"})
    sink.read_from("input")
    wait_until("rows are rejected", lambda: leat.connectors()["lake"]["rejected"] > 10_000, interval_s=0.01)
    leat.restart(1)
    sink.wait_rows(counted((key, None) for key in range(0, 50_000, 2)))
    assert len(sink.table.snapshots()) == 1
    assert len(leat.consume("lake-rejected")) == 25_000
