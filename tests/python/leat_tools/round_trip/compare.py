"""Compares tables exactly: NaN equals NaN, and -0.0 differs from 0.0."""

import math
from collections.abc import Iterator
from typing import Any

import pyarrow as pa

from .tables import PER_SECOND


def type_text(kind: pa.DataType) -> str:
    """Omits what is only an encoding. SQL's units are milliseconds and microseconds."""
    if pa.types.is_dictionary(kind):
        return type_text(kind.value_type)
    if pa.types.is_map(kind):
        return f"map<{type_text(kind.key_type)}, {type_text(kind.item_type)}>"
    if pa.types.is_list(kind):
        return f"list<{type_text(kind.value_type)}>"
    if pa.types.is_struct(kind):
        return f"struct<{', '.join(f'{field.name}: {type_text(field.type)}' for field in kind)}>"
    return str(kind).replace("[ns", "[us").replace("[s", "[ms")


def is_collection(kind: pa.DataType) -> bool:
    return pa.types.is_map(kind) or pa.types.is_list(kind)


def children(value: pa.Scalar) -> list[pa.Scalar]:
    if not value.is_valid or not pa.types.is_nested(value.type):
        return []
    return list(value.values if is_collection(value.type) else value.values())


def is_unwritable(value: pa.Scalar, value_format: str) -> bool:
    """JSON has no NaN or infinity, and Protobuf has no null in a list or a map."""
    if value_format == "JSON_SR" and pa.types.is_floating(value.type):
        return not math.isfinite(value.as_py() or 0)
    inner = [entry[1] for entry in children(value)] if pa.types.is_map(value.type) else children(value)
    refuses_null = value_format == "PROTOBUF" and is_collection(value.type)
    return any(is_unwritable(child, value_format) if child.is_valid else refuses_null for child in inner)


def plain(value: pa.Scalar, unit_nanos: int, null_is_empty: bool) -> Any:
    """Times are rounded down to a multiple of `unit_nanos`."""
    if not value.is_valid:
        return [] if null_is_empty and is_collection(value.type) else None
    if pa.types.is_nested(value.type):
        inner = [plain(child, unit_nanos, null_is_empty) for child in children(value)]
        return sorted(inner) if pa.types.is_map(value.type) else inner
    if hasattr(value.type, "unit"):
        return value.value * (10**9 // PER_SECOND[value.type.unit]) // unit_nanos
    return repr(value.as_py())


def differences(expected: pa.Table, actual: pa.Table, unit_nanos: int = 1, null_is_empty: bool = False) -> Iterator[tuple[str, str]]:
    """The columns that differ, and how. Rows are matched by `id`; the caller looks for missing ones."""
    for name in actual.column_names:
        if name not in expected.column_names:
            yield name, "is new"
    for name in expected.column_names:
        if name not in actual.column_names:
            yield name, "is missing"
            continue
        before, after = type_text(expected[name].type), type_text(actual[name].type)
        if before != after:
            yield name, f"{before} has become {after}"
            continue
        for row, value in zip(actual["id"].to_pylist(), actual[name], strict=True):
            old, new = plain(expected[name][row], unit_nanos, null_is_empty), plain(value, unit_nanos, null_is_empty)
            if old != new:
                yield name, f"{before}, row {row}: {old} has become {new}"
                break
