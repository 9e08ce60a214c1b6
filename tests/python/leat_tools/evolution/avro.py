"""Avro. fastavro resolves a version only to its successor, so the expected values come from the identities of fields
and types. Wherever fastavro applies, they are checked against it."""

import base64
import json
from copy import deepcopy
from dataclasses import dataclass
from decimal import Decimal
from io import BytesIO
from random import Random
from typing import Any

import fastavro

from .avro_schema import Generator, Node
from .version import JsonText, Row


@dataclass
class UnknownBranch:
    """The value of a branch that the reader lacks."""

    node: Node
    value: Any


class AvroVersion:
    def __init__(self, root: Node, is_key: bool, previous: "AvroVersion | None" = None) -> None:
        self.root, self.is_key, self.previous, self.text = root, is_key, previous, json.dumps(root.schema())
        self.values: dict[bytes, Any] = {}

    def evolve(self, random: Random) -> "AvroVersion":
        root, generator = deepcopy(self.root), Generator(random, self.is_key)
        for node in list(root.walk()):
            if random.random() < 0.4:
                generator.change(node)
        if root.kind == "record" and not self.is_key and random.random() < 0.15:
            root = generator.node("union", root, generator.record(1))
        return AvroVersion(root, self.is_key, self)

    def payload(self, random: Random) -> bytes:
        # Earlier versions would not read another event type.
        event = self.root.branches[0]
        value, out = Generator(random, self.is_key).value(event), BytesIO()
        value = value if event is self.root else (event.name, value)
        fastavro.schemaless_writer(out, self.root.schema(), value)
        self.values[out.getvalue()] = value
        return out.getvalue()

    def read(self, writer: "AvroVersion", payload: bytes) -> Row:
        value = resolve(writer.root, self.root, writer.values[payload])
        if writer in (self, self.previous):
            reference = fastavro.schemaless_reader(BytesIO(payload), writer.root.schema(), self.root.schema())
            assert untagged(value) == reference, f"{value}\n{reference!r}\n{writer.text}\n{self.text}"
        return {"ROWKEY": as_sql(self.root, value)} if self.is_key else as_sql(self.root, value)


def first(random: Random, is_key: bool) -> AvroVersion:
    return AvroVersion(Generator(random, is_key).record(2 if is_key else 3, fields_min=1 if is_key else 3), is_key)


def select(node: Node, value: Any) -> tuple[Node, Any]:
    """The branch of a value. A default, which names none, is of the first."""
    if not isinstance(value, tuple):
        return node.branches[0], value
    return next(it for it in node.branches if it.branch_name == value[0]), value[1]


def resolve(writer: Node, readers: Node, value: Any) -> Any:
    if value is None:
        return None
    writer, value = select(writer, value)
    reader = next((it for it in readers.branches if it.identity == writer.identity), None)
    if reader is None:
        return UnknownBranch(writer, value)
    inner = lambda item: resolve(writer.children[0], reader.children[0], item)
    match reader.kind:
        case "record":
            fields = {it.identity: it for it in writer.children}
            value = {
                it.name: resolve(old.children[0], it.children[0], value[old.name])
                if (old := fields.get(it.identity)) else it.attributes.get("default")
                for it in reader.children
            }
        case "reference":
            value = inner(value)[1]
        case "array":
            value = [inner(item) for item in value]
        case "map":
            value = {key: inner(item) for key, item in value.items()}
        case "enum" if value not in reader.attributes["symbols"]:
            value = reader.attributes.get("default", value)
    return reader.branch_name, value


def untagged(value: Any) -> Any:
    match value:
        case tuple():
            return untagged(value[1])
        case list():
            return [untagged(item) for item in value]
        case dict():
            return {key: untagged(item) for key, item in value.items()}
    return value


def as_sql(node: Node, value: Any) -> Any:
    if value is None:
        return None
    if len(node.branches) > 1:
        known = None if isinstance(value, UnknownBranch) else select(node, value)[0]
        return {it.branch_name: as_sql(it, value) if it is known else None for it in node.branches}
    [only] = node.branches
    if only.kind == "reference" or (only.kind == "record" and not only.children):
        return JsonText(as_json(node, value))
    if isinstance(value, UnknownBranch):
        return {it.name: None for it in only.children}
    return convert(*select(node, value), as_sql)


def as_json(node: Node, value: Any) -> Any:
    if value is None:
        return None
    if isinstance(value, UnknownBranch):
        return {value.node.name: as_json(value.node, value.value)}
    branch, value = select(node, value)
    if isinstance(value, Decimal):
        # The text has trailing zeros.
        return value + Decimal(0).scaleb(-branch.attributes["scale"])
    value = base64.b64encode(value).decode() if isinstance(value, bytes) else convert(branch, value, as_json)
    return {branch.name: value} if branch.kind == "record" and sum(it.kind == "record" for it in node.branches) > 1 else value


def convert(node: Node, value: Any, inner: Any) -> Any:
    match node.kind:
        case "record":
            return {it.name: inner(it.children[0], value[it.name]) for it in node.children}
        case "reference":
            return inner(node.children[0], value)
        case "array":
            return [inner(node.children[0], item) for item in value]
        case "map":
            return {key: inner(node.children[0], item) for key, item in value.items()}
    return str(value) if node.kind == "uuid" else value
