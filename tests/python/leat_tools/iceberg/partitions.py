"""Partitions and column bounds, by which readers skip files."""

import math
from collections.abc import Sequence
from datetime import UTC, datetime, timedelta
from decimal import Decimal
from typing import Any

import pyarrow as pa
import pyarrow.parquet as pq

from .lakes import Lake
from .rig import Rig
from .rows import counted, from_arrow
from .sink import Sink, append, declare, upsert

COLUMNS = "id BIGINT, i INT, s STRING, d DECIMAL(9, 2), dt DATE, ts TIMESTAMP(6), tl TIMESTAMP(6) WITHOUT TIME ZONE, b BOOLEAN"
SCHEMA = pa.schema({
    "id": pa.int64(), "i": pa.int32(), "s": pa.string(), "d": pa.decimal128(9, 2), "dt": pa.date32(), "ts": pa.timestamp("us", "UTC"),
    "tl": pa.timestamp("us"), "b": pa.bool_(),
})
EPOCH, NEW_YEAR, MICROSECOND = datetime(1970, 1, 1, tzinfo=UTC), datetime(2026, 1, 1, tzinfo=UTC), timedelta(microseconds=1)
TIMES = [EPOCH - timedelta(days=400), EPOCH - MICROSECOND, EPOCH, NEW_YEAR - MICROSECOND, NEW_YEAR, NEW_YEAR + timedelta(days=40, hours=5)]
STRINGS = ["", "a/b=c d", "tea", "team", "äöü€", "%2F"]
FILTERS = {
    "id": ["id = -11", "id IN (0, 9)", "id < -1"],
    "i": ["i = -77", "i >= 0", "i IS NULL"],
    "s": ["s = 'a/b=c d'", "s = 'äöü€'", "s LIKE 'tea%'", "s IS NULL"],
    # It also fails for a negative decimal in a filter on truncated partitions.
    "d": ["d = 13.75", "d > 1.25", "d < 0.00"],
    "dt": ["dt = '1969-12-31'", "dt >= '2026-01-01'"],
    # DuckDB 1.5 misses a time before 1970 in a day partition, also if Spark wrote it.
    "ts": ["ts = '2025-12-31T23:59:59.999999+00:00'", "ts >= '2026-01-01T00:00:00+00:00'", "ts < '1970-01-01T00:00:00+00:00'", "ts IS NULL"],
    "tl": ["tl = '2025-12-31T23:59:59.999999'", "tl < '1970-01-01T00:00:00'"],
    "b": ["b = true", "b IS NULL"],
}


def sample(keys: range = range(-12, 12)) -> pa.Table:
    """Values on both sides of zero and of each boundary in time, and a row of nulls."""
    def row(key: int) -> dict[str, Any]:
        at = TIMES[key % len(TIMES)]
        values = key, 7 * key, STRINGS[key // 2 % len(STRINGS)], Decimal("1.25") * key, at.date(), at, at.replace(tzinfo=None), key % 2 == 0
        return dict(zip(SCHEMA.names, values, strict=True))

    return pa.Table.from_pylist([*map(row, keys), {"id": 1000 + keys.start}], SCHEMA)


def in_json(rows: pa.Table) -> list[dict[str, Any]]:
    return [{name: value if isinstance(value, int | None) else str(value) for name, value in row.items()} for row in rows.to_pylist()]


def check_partition_values(sink: Sink) -> None:
    """Each row of each file must have the file's partition, by pyiceberg's transforms."""
    table = sink.table
    for file in sink.live_files():
        with table.io.new_input(file.file_path).open() as stream:
            rows = pq.read_table(stream)
        for at, field in enumerate(table.specs()[file.spec_id].fields):
            source = table.schema().find_field(field.source_id)
            column = rows[source.name]
            if pa.types.is_temporal(column.type):
                column = column.cast(pa.int32() if pa.types.is_date(column.type) else pa.int64())
            values = set(map(field.transform.transform(source.field_type), column.to_pylist()))
            assert values == {file.partition[at]}, f"{field} of {file.file_path} is {file.partition[at]!r}, but its rows have {values}"


def check_transforms(rig: Rig, transforms: Sequence[str]) -> None:
    leat, rows = rig.writers(lake := rig.in_directory()), sample()
    declare(leat, "input", COLUMNS)
    append(leat, "input", in_json(rows))
    for number, transform in enumerate(transforms):
        sink = Sink(rig, leat, lake, f"lake{number}", {"partition-by": transform})
        sink.read_from("input")
        sink.wait_rows(from_arrow(rows))
        assert len(sink.table.spec().fields) == 1 and len(sink.live_files()) > 1, transform
        check_partition_values(sink)
        sink.check(from_arrow(rows))
        sink.check_filters(rows, FILTERS[transform.rstrip(")").replace("(", " ").split()[-1]])


def test_identity_partitions(rig: Rig) -> None:
    check_transforms(rig, ["i", "s", "d", "dt", "ts", "tl", "b"])


def test_time_partitions(rig: Rig) -> None:
    check_transforms(rig, ["year(ts)", "month(ts)", "day(ts)", "hour(ts)", "year(dt)", "month(dt)", "day(dt)", "day(tl)", "hour(tl)"])


def test_bucket_partitions(rig: Rig) -> None:
    check_transforms(rig, [f"bucket(5, {column})" for column in ("id", "i", "s", "d", "dt", "ts", "tl")])


def test_truncated_partitions(rig: Rig) -> None:
    check_transforms(rig, ["truncate(10, id)", "truncate(50, i)", "truncate(3, s)", "truncate(500, d)"])


def change_partitioning(rig: Rig, lake: Lake) -> None:
    """Updates move rows between partitions, and delete from the files of earlier specs."""
    leat = rig.writers(lake)
    declare(leat, "input", COLUMNS.replace("id BIGINT", "id BIGINT PRIMARY KEY"))
    model: dict[int, dict[str, Any]] = {}
    sink = Sink(rig, leat, lake, "lake")
    sink.read_from("input")
    for number, (spec, fields) in enumerate([("", 0), ("day(ts), bucket(2, id), b", 3), ("month(ts)", 1), ("b", 1)]):
        if spec:
            leat.sql(f"ALTER TABLE lake SET ('partition-by'='{spec}')")
        rows = sample(range(-12 - number, 48, 5 if number else 1))
        if number:
            rows = rows.set_column(0, "id", pa.array([key + 1 for key in rows["id"].to_pylist()]))
        upsert(leat, "input", {row.pop("id"): row for row in in_json(rows)})
        model |= {row["id"]: row for row in rows.to_pylist()}
        expected = pa.Table.from_pylist(list(model.values()), SCHEMA)
        sink.wait_rows(from_arrow(expected))
        sink.check(from_arrow(expected))
        assert len(sink.table.spec().fields) == fields
        assert sink.table.spec().spec_id in {file.spec_id for file in sink.live_files()}
        check_partition_values(sink)
    sink.check_filters(expected, [*FILTERS["id"], *FILTERS["ts"], *FILTERS["b"]])
    leat.sql("ALTER TABLE lake RESET ('partition-by')")
    upsert(leat, "input", dict.fromkeys(model))
    sink.verify([])
    assert [field.name for field in sink.table.spec().fields] == ["b"]


def test_the_partitioning_changes_in_a_directory(rig: Rig) -> None:
    change_partitioning(rig, rig.in_directory())


def test_the_partitioning_changes_in_a_catalog(rig: Rig) -> None:
    change_partitioning(rig, rig.in_catalog())


def test_bounds_of_long_strings_and_beside_nan_skip_no_row(rig: Rig) -> None:
    leat = rig.writers(lake := rig.in_directory())
    declare(leat, "input", "id INT, s STRING, x DOUBLE")
    sink = Sink(rig, leat, lake, "lake", {"partition-by": "id"})
    sink.read_from("input")
    strings = ["a" * 100, "a" * 100 + "b", "a" * 15 + "€" * 60, "a" * 15 + "\ud7ff" * 60, "a" + "\U0010ffff" * 80]
    rows = [(key, string, x) for key, string in enumerate(strings) for x in (math.nan, key - 2.0)]
    append(leat, "input", ({"id": key, "s": string, "x": str(x).replace("nan", "NaN")} for key, string, x in rows))
    sink.verify(rows)
    sink.check_filters(sink.read(), [*(f"s = '{string}'" for string in strings), "x = 0.0", "x = 2.0", "x < -1.5"])


def test_a_new_column_cannot_have_the_name_of_a_partition_field(rig: Rig) -> None:
    leat = rig.writers(lake := rig.in_directory())
    sink = Sink(rig, leat, lake, "lake", {"partition-by": "day(ts)"})
    declare(leat, "input", "ts TIMESTAMP(6)")
    sink.read_from("input")
    append(leat, "input", [{"ts": NEW_YEAR.isoformat()}])
    sink.verify([(NEW_YEAR,)])
    declare(leat, "input", "ts TIMESTAMP(6), ts_day STRING", "OR REPLACE")
    assert "ts_day" in sink.refusal(lambda: sink.read_from("input", "OR REPLACE"))
    sink.check(counted([(NEW_YEAR,)]))


def test_partition_columns_can_have_any_name(rig: Rig) -> None:
    leat = rig.writers(lake := rig.in_directory())
    declare(leat, "input", '"größe" INT, "地域" STRING')
    sink = Sink(rig, leat, lake, "lake", {"partition-by": "bucket(2, größe), 地域"})
    sink.read_from("input")
    append(leat, "input", ({"größe": number, "地域": f"r{number % 2}"} for number in range(6)))
    sink.verify((number, f"r{number % 2}") for number in range(6))
    sink.check(counted([(3, "r1")]), ["duckdb"], """"größe" = 3 AND "地域" = 'r1'""")
