"""Random Avro schemas, their changes and their values. Types and fields keep an identity through all renames."""

from collections.abc import Iterator
from dataclasses import dataclass, field
from datetime import UTC, date, datetime, timedelta
from decimal import Decimal
from random import Random
from typing import Any
from uuid import UUID

PLAIN = ["boolean", "int", "long", "float", "double", "string"]
LOGICAL = {"date": "int", "timestamp-millis": "long", "timestamp-micros": "long", "uuid": "string", "decimal": "bytes"}
PROMOTIONS = {"int": ["long", "float", "double"], "long": ["double"], "float": ["double"], "timestamp-millis": ["timestamp-micros"]}


@dataclass(eq=False)
class Node:
    """A type or a field. The children of a record are fields, and that of a `reference` is an enclosing record."""

    kind: str
    identity: str
    children: list["Node"] = field(default_factory=list)
    attributes: dict[str, Any] = field(default_factory=dict)

    def __post_init__(self) -> None:
        # Values stay within the first kind, so that the columns of every version can hold them.
        self.name, self.first_kind = self.identity, self.kind

    @property
    def branches(self) -> list["Node"]:
        return [it for it in self.children if it.kind != "null"] if self.kind == "union" else [self]

    @property
    def branch_name(self) -> str:
        if self.kind == "reference":
            return self.children[0].name
        return self.name if self.kind in ("record", "enum", "fixed") else LOGICAL.get(self.kind, self.kind)

    def walk(self) -> Iterator["Node"]:
        yield self
        for child in self.children if self.kind != "reference" else []:
            yield from child.walk()

    def schema(self) -> Any:
        if self.kind == "reference":
            return self.branch_name
        children = [child.schema() for child in self.children]
        match self.kind:
            case "union":
                return children
            case "field":
                return {"name": self.name, "type": children[0], **self.attributes}
            case "record":
                return {"type": "record", "name": self.name, "fields": children, **self.attributes}
            case "enum" | "fixed":
                return {"type": self.kind, "name": self.name, **self.attributes}
            case "array" | "map":
                return {"type": self.kind, "items" if self.kind == "array" else "values": children[0]}
        return {"type": LOGICAL[self.kind], "logicalType": self.kind, **self.attributes} if self.kind in LOGICAL else self.kind


@dataclass
class Generator:
    random: Random
    is_key: bool

    def name(self) -> str:
        return f"n{self.random.getrandbits(32):x}"

    def node(self, kind: str, *children: Node, **attributes: Any) -> Node:
        return Node(kind, self.name(), list(children), attributes)

    def record(self, depth: int, fields_min: int = 0) -> Node:
        count = fields_min + self.random.randrange(2 if self.is_key else 3)
        record = self.node("record", *(self.node("field", self.any_type(depth - 1)) for _ in range(count)))
        if not self.is_key and self.random.random() < 0.2:
            record.children.append(self.node("field", self.node("union", self.node("null"), self.node("reference", record))))
        return record

    def any_type(self, depth: int) -> Node:
        nested = ["record", "union"] + ([] if self.is_key else ["array", "map"])
        match kind := self.random.choice([*PLAIN, *LOGICAL, "bytes", "fixed", "enum", "enum"] + nested * depth * 2):
            case "record":
                return self.record(depth)
            case "union":
                branches = [self.node("null"), self.node("int"), self.node("string"), self.record(depth), self.record(depth)]
                return self.node(kind, *self.random.sample(branches, self.random.randint(2, 4)))
            case "array" | "map":
                return self.node(kind, self.any_type(depth - 1))
            case "enum":
                return self.node(kind, symbols=["A", "B", "C"], **self.random.choice([{}, {"default": "A"}]))
            case "fixed":
                return self.node(kind, size=2)
            case "decimal":
                return self.node(kind, precision=12, scale=2)
        return self.node(kind)

    def value(self, node: Node, is_default: bool = False) -> Any:
        """A value as fastavro writes it: that of a union is the name of a branch and its value."""
        number = self.random.randrange(2) if self.is_key else self.random.randint(-9999, 9999)
        match node.first_kind:
            case "union":
                branch = node.children[0 if is_default else number % len(node.children)]
                return None if branch.kind == "null" else (branch.branch_name, self.value(branch, is_default))
            case "field" | "reference":
                return self.value(node.children[0], is_default)
            case "record":
                return {it.name: self.value(it, is_default) for it in node.children}
            case "array":
                return [self.value(node.children[0], is_default) for _ in range(number % 3)]
            case "map":
                return {f"k{index}": self.value(node.children[0], is_default) for index in range(number % 3)}
            case "enum":
                return "A" if is_default else self.random.choice(node.attributes["symbols"])
        start = datetime(2020, 1, 1, tzinfo=UTC)
        return {
            "boolean": number % 2 == 0, "int": number, "long": number << 30, "float": number / 4, "double": number / 7,
            "string": f'é"{number}', "bytes": bytes([255] * (number % 3)), "fixed": number.to_bytes(2, signed=True),
            "date": date(1970, 1, 1) + timedelta(number), "uuid": UUID(int=abs(number) ** 9), "decimal": Decimal(number) / 10,
            "timestamp-millis": start + timedelta(milliseconds=number), "timestamp-micros": start + timedelta(microseconds=number),
        }[node.first_kind]

    def change(self, node: Node) -> None:
        random, children = self.random, node.children
        match node.kind, random.randrange(5):
            case "field" | "record" | "enum" | "fixed", 0 | 1:
                # Earlier aliases may be dropped, so that only the versions in between link two names.
                node.attributes["aliases"] = [node.name, *random.choice([[], node.attributes.get("aliases", [])])]
                node.name = self.name()
            case "field" | "array" | "map", 2 | 3 if children[0].kind != "union":
                children[0] = self.node("union", children[0], self.record(1) if children[0].kind == "record" else self.node("null"))
            case "record", 2 | 3:
                children.insert(random.randint(0, len(children)), self.field_with_default())
            case "record", 4 if len(children) > 1:
                random.shuffle(children)
                del children[: random.randrange(2)]
            case "union", _ if len(node.branches) > 1:
                children.insert(random.randint(1, len(children)), self.record(1))
            case "enum", _:
                node.attributes["symbols"] = [self.name(), "A", *random.sample(["B", "C"], random.randint(1, 2))]
            case "decimal", scale:
                node.attributes["scale"] = 1 + scale
            case kind, _ if kind in PROMOTIONS:
                node.kind = random.choice(PROMOTIONS[kind])

    def field_with_default(self) -> Node:
        node = self.any_type(1)
        # fastavro returns a default as the schema spells it, which for other types is not their value.
        if all(it.kind in (*PLAIN, "enum", "array", "map") for it in node.walk()):
            return self.node("field", node, default=self.value(node, is_default=True))
        return self.node("field", self.node("union", self.node("null"), *node.branches), default=None)
