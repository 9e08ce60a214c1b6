"""Random Arrow tables, in which extreme and misleading values are frequent."""

import json
import math
import struct
from decimal import Decimal
from random import Random
from typing import Any

import pyarrow as pa

PER_SECOND = {"s": 1, "ms": 10**3, "us": 10**6, "ns": 10**9}
# The years 1 to 9999.
FIRST_DAY, LAST_DAY = -719_162, 2_932_896
INTEGERS = [pa.int8(), pa.int16(), pa.int32(), pa.int64(), pa.uint8(), pa.uint16(), pa.uint32(), pa.uint64()]
SCALARS = [
    *INTEGERS, pa.bool_(), pa.float32(), pa.float64(), pa.string(), pa.binary(), pa.binary(3), pa.uuid(), pa.json_(),
    *(pa.decimal128(*digits) for digits in [(1, 0), (9, 2), (18, 18), (20, 0), (38, 0), (38, 10)]),
    pa.date32(), pa.time32("ms"), pa.time64("us"), pa.time64("ns"),
    *(pa.timestamp(unit, zone) for unit in PER_SECOND for zone in (None, "UTC")), *map(pa.duration, PER_SECOND),
]
STRINGS = ["", " ", "NA", "null", "NaN", "007", "1.50", "true", "2024-03-01", "10-11-12", "2024-03-01T10:00:00Z", '{"a": 1}', 'ü"\\\n\0😀']
FLOATS = [0.0, -0.0, math.nan, math.inf, -math.inf, 19.99, 1.0, 1e-45, 3.4e38]


def nested_type(random: Random, depth: int) -> pa.DataType:
    if depth == 0:
        return random.choice(SCALARS)
    inner = [nested_type(random, random.randrange(depth)) for _ in range(random.randint(1, 3))]
    key = random.choice([pa.string(), pa.string(), random.choice(INTEGERS)])
    return random.choice([pa.list_(inner[0]), pa.map_(key, inner[0]), pa.struct(list(zip(["a", "Bb", "c_d"], inner, strict=False)))])


def integer_range(kind: pa.DataType) -> tuple[int, int]:
    if pa.types.is_decimal(kind):
        return 1 - 10**kind.precision, 10**kind.precision - 1
    if pa.types.is_integer(kind):
        least = -(1 << kind.bit_width - 1) if pa.types.is_signed_integer(kind) else 0
        return least, least + (1 << kind.bit_width) - 1
    if pa.types.is_date(kind):
        return FIRST_DAY, LAST_DAY
    day = 86_400 * PER_SECOND[kind.unit]
    return (0, day - 1) if pa.types.is_time(kind) else (max(FIRST_DAY * day, 1 - 2**63), min((LAST_DAY + 1) * day, 2**63) - 1)


def scalar(random: Random, kind: pa.DataType) -> Any:
    if kind == pa.bool_():
        return random.random() < 0.5
    if kind == pa.string():
        return random.choice(STRINGS)
    if kind == pa.json_():
        return json.dumps(random.choice([{"b": [1.0, None], "a": "é"}, [], "text", 1, None]))
    if kind == pa.binary():
        return random.choice([b"", b"text", random.randbytes(5)])
    if kind == pa.uuid() or pa.types.is_fixed_size_binary(kind):
        return random.randbytes(kind.byte_width)
    if pa.types.is_floating(kind):
        (any_bits,) = struct.unpack("f" if kind == pa.float32() else "d", random.randbytes(kind.byte_width))
        return random.choice([any_bits, random.choice(FLOATS)])
    least, greatest = integer_range(kind)
    number = random.choice([least, greatest, 0, random.randint(least, greatest), random.randint(least, greatest) >> random.randrange(40)])
    return Decimal(f"{number}e-{kind.scale}") if pa.types.is_decimal(kind) else number


def array(random: Random, kind: pa.DataType, length: int, null_share: float) -> pa.Array:
    nulls = [random.random() < null_share for _ in range(length)]
    mask = pa.array(nulls, pa.bool_())
    if pa.types.is_struct(kind):
        return pa.StructArray.from_arrays([array(random, field.type, length, null_share) for field in kind], fields=list(kind), mask=mask)
    if not pa.types.is_nested(kind):
        return pa.array([None if is_null else scalar(random, kind) for is_null in nulls], kind)
    offsets, keys = [0], list[Any]()
    for is_null in nulls:
        indexes = range(0 if is_null else random.randrange(4))
        keys += dict.fromkeys(scalar(random, kind.key_type) for _ in indexes) if pa.types.is_map(kind) else indexes
        offsets.append(len(keys))
    if pa.types.is_map(kind):
        return pa.MapArray.from_arrays(offsets, pa.array(keys, kind.key_type), array(random, kind.item_type, len(keys), null_share), mask=mask)
    return pa.ListArray.from_arrays(offsets, array(random, kind.value_type, len(keys), null_share), mask=mask)


def table(random: Random, rows: int, has_all_scalars: bool) -> pa.Table:
    """The column `id` numbers the rows."""
    kinds = SCALARS if has_all_scalars else [nested_type(random, random.randrange(4)) for _ in range(random.randint(1, 6))]
    columns = {"id": pa.array(range(rows), pa.int64())}
    for index, kind in enumerate(kinds):
        values = array(random, kind, rows, 0.2 if has_all_scalars else random.choice([0, 0, 0, 0.2, 0.2, 1]))
        columns[f"c{index}"] = values.dictionary_encode() if kind == pa.string() and random.random() < 0.5 else values
    return pa.table(columns)
