"""Compares tables exactly: NaN equals NaN, and -0.0 differs from 0.0."""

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


def plain(value: pa.Scalar, unit_nanos: int) -> Any:
    """Times are rounded down to a multiple of `unit_nanos`."""
    if not value.is_valid:
        return None
    if pa.types.is_map(value.type):
        return sorted((plain(entry[0], unit_nanos), plain(entry[1], unit_nanos)) for entry in value.values)
    if pa.types.is_list(value.type):
        return [plain(element, unit_nanos) for element in value.values]
    if pa.types.is_struct(value.type):
        return [plain(field, unit_nanos) for field in value.values()]
    if hasattr(value.type, "unit"):
        return value.value * (10**9 // PER_SECOND[value.type.unit]) // unit_nanos
    return repr(value.as_py())


def differences(expected: pa.Table, actual: pa.Table, unit_nanos: int = 1) -> Iterator[tuple[str, str]]:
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
            old, new = plain(expected[name][row], unit_nanos), plain(value, unit_nanos)
            if old != new:
                yield name, f"{before}, row {row}: {old} has become {new}"
                break
