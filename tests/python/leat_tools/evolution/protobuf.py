"""Random Protobuf files and their changes. Google's library writes each payload, and parses it with the reader's class."""

import base64
from copy import deepcopy
from dataclasses import dataclass
from datetime import datetime, timedelta
from decimal import Decimal
from functools import lru_cache
from random import Random
from typing import Any, Self

from google.protobuf import descriptor_pb2, descriptor_pool, message_factory, timestamp_pb2

from .version import JsonText, Row

TIMESTAMP = "google.protobuf.Timestamp"
# Types that can replace each other, with values that all of them hold. Leat rejects what Google's library truncates.
FAMILIES: list[tuple[list[str], list[Any]]] = [
    (["int32", "int64", "uint32", "uint64", "bool", "State"], [0, 1]),
    (["string", "bytes"], ["", "é"]),
    (["State"], [0, 1, 2]),
    (["sint32", "sint64"], [0, -(2**31), 7]),
    (["int32", "int64"], [0, -1, 2**31 - 1]),
    (["fixed32", "sfixed32"], [0, 2**31 - 1]),
    (["uint64"], [0, 2**63, 2**64 - 1]),
    (["fixed64"], [0, 2**64 - 1]),
    (["float"], [0.0, 19.99, -1e-9]),
    (["double"], [0.0, 0.1, -1e300]),
    ([TIMESTAMP], [0, -1, 1_700_000_000_123_456]),
]
KEY_FAMILIES = FAMILIES[:3]
# Each can contain the later ones. Tree contains itself and is only renamed, since JSON text also has the writer's fields.
MESSAGES = ["Root", "Outer", "Inner", "Tree", "Empty"]
EVOLVING = MESSAGES[:3]


@dataclass
class Field:
    name: str
    number: int
    type: str
    family: tuple[list[str], list[Any]]
    label: str = ""
    oneof: str = ""
    has_default: bool = False

    def typed(self, value: Any) -> Any:
        return value.encode() if self.type == "bytes" else bool(value) if self.type == "bool" else value


class File:
    def __init__(self, random: Random, is_key: bool) -> None:
        self.is_key, self.syntax, self.name_count = is_key, random.choice(["proto2", "proto3", "proto3"]), 0
        self.symbols = [self.new_name() for _ in range(3)]
        self.messages: dict[str, list[Field]] = {name: [] for name in random.sample(MESSAGES, len(MESSAGES))}
        self.messages["Tree"] = [Field("label", 1, "string", FAMILIES[1]), Field("children", 2, "Tree", (["Tree"], []), "repeated")]
        for message in EVOLVING * (2 if is_key else 4):
            self.add_field(random, message)

    def new_name(self) -> str:
        self.name_count += 1
        return f"{'k' if self.is_key else 'v'}{self.name_count}"

    def add_field(self, random: Random, message: str) -> None:
        nested: list[tuple[list[str], list[Any]]] = [([name], []) for name in MESSAGES[MESSAGES.index(message) + 1 :]]
        family = random.choice(KEY_FAMILIES if self.is_key else FAMILIES + nested * 2)
        field = Field(self.new_name(), self.name_count * random.choice([1, 1, 100_000]), random.choice(family[0]), family)
        oneofs = [it.oneof for it in self.messages[message] if it.oneof]
        if not self.is_key and random.random() < 0.25:
            field.oneof = random.choice([*oneofs, self.new_name()])
        elif not self.is_key:
            field.label = random.choice(["", "", "optional", "repeated", "map"])
        is_scalar = field.type not in [*MESSAGES, TIMESTAMP] and not field.label
        field.has_default = self.syntax == "proto2" and is_scalar and (self.is_key or random.random() < 0.5)
        self.messages[message].append(field)

    def evolve(self, random: Random) -> Self:
        changed = deepcopy(self)
        for _ in range(random.randint(2, 8)):
            changed.change(random, random.choice([*EVOLVING, "Root"]))
        return changed

    def change(self, random: Random, message: str) -> None:
        fields = self.messages[message]
        field, other = random.choice(fields), random.choice(fields)
        is_plain = not (self.is_key or field.label or field.oneof)
        match random.choice(["rename", "swap", "retype", "add", "remove", "oneof", "label", "symbol", "reorder"]):
            case "rename":
                field.name, random.choice(self.messages["Tree"]).name = self.new_name(), self.new_name()
            case "swap":
                field.name, other.name = other.name, field.name
            case "retype":
                field.type = random.choice(field.family[0])
            case "add":
                self.add_field(random, message)
            case "remove" if len(fields) > 1 and not field.oneof:
                fields.remove(field)
            case "oneof" if is_plain or field.oneof:
                name = self.new_name()
                for member in [it for it in fields if it is field or (it.oneof and it.oneof == field.oneof)]:
                    member.oneof = name
            case "label" if is_plain and not field.has_default:
                field.label = "repeated" if field.type in ["string", "bytes", *EVOLVING] else "optional"
            case "symbol":
                self.symbols[0] = self.new_name()
                random.shuffle(self.symbols)
            case "reorder":
                random.shuffle(fields)
                self.messages = dict(random.sample(list(self.messages.items()), len(MESSAGES)))

    def oneofs(self, message: str) -> list[str]:
        return sorted({field.oneof for field in self.messages[message]} - {""})

    @property
    def text(self) -> str:
        file: Any = descriptor_pb2.FileDescriptorProto(name="test.proto", syntax=self.syntax, dependency=[timestamp_pb2.DESCRIPTOR.name])
        file.enum_type.add(name="State", value=[{"name": name, "number": number} for number, name in enumerate(self.symbols)])
        for name, fields in self.messages.items():
            message = file.message_type.add(name=name, oneof_decl=[{"name": oneof} for oneof in self.oneofs(name)])
            for field in sorted(fields, key=lambda it: it.oneof):
                self.describe(field, message)
        return base64.b64encode(file.SerializeToString()).decode()

    def describe(self, field: Field, message: Any) -> None:
        type_name = field.type
        if field.label == "map":
            entry = message.nested_type.add(name=f"{field.name.title()}Entry", options={"map_entry": True})
            add_descriptor(entry, "key", 1, "string")
            add_descriptor(entry, "value", 2, field.type)
            type_name = f"{message.name}.{entry.name}"
        described = add_descriptor(message, field.name, field.number, type_name)
        if field.label in ("map", "repeated"):
            described.label = described.LABEL_REPEATED
        elif field.oneof:
            described.oneof_index = self.oneofs(message.name).index(field.oneof)
        elif field.label and self.syntax == "proto3":
            described.proto3_optional, described.oneof_index = True, len(message.oneof_decl)
            message.oneof_decl.add(name=f"_{field.name}")
        if field.has_default:
            texts = {"State": self.symbols[1], "bool": "true", "bytes": r"\303\251"}
            described.default_value = texts.get(field.type, str(field.family[1][1]))

    def payload(self, random: Random) -> bytes:
        root, index = root_class(self.text)(), list(self.messages).index("Root")
        self.fill(random, root, 0)
        return bytes([2, 2 * index] if index else [0]) + bytes(root.SerializeToString())

    def fill(self, random: Random, message: Any, depth: int) -> None:
        for field in self.messages[message.DESCRIPTOR.name]:
            target = getattr(message, field.name)
            for key in "ab"[: random.randrange(3) if depth < 5 else 0]:
                value = field.typed(random.choice(field.family[1] or [None]))
                if field.type in [*MESSAGES, TIMESTAMP]:
                    nested = target[key] if field.label == "map" else target.add() if field.label == "repeated" else target
                    nested.SetInParent()
                    if field.type == TIMESTAMP:
                        nested.FromMicroseconds(value)
                    else:
                        self.fill(random, nested, depth + 1)
                elif field.label == "map":
                    target[key] = value
                elif field.label == "repeated":
                    target.append(value)
                else:
                    setattr(message, field.name, value)

    def read(self, writer: Self, payload: bytes) -> Row:
        return self.row(root_class(self.text).FromString(payload[2 if payload[0] else 1 :]))

    def row(self, message: Any) -> Row:
        name = message.DESCRIPTOR.name
        row = {field.name: self.column(message, field) for field in self.messages[name]}
        for index, oneof in enumerate(self.oneofs(name)):
            members = {field.name: row.pop(field.name) for field in self.messages[name] if field.oneof == oneof}
            row[f"{oneof}_{index}"] = members if message.WhichOneof(oneof) else None
        return row

    def column(self, message: Any, field: Field) -> Any:
        value = getattr(message, field.name)
        if field.type == message.DESCRIPTOR.name:
            return [JsonText(self.tree(item)) for item in value]
        if field.label == "map":
            return {key: self.value(field, item) for key, item in value.items()}
        if field.label == "repeated":
            return [self.value(field, item) for item in value]
        is_unset = message.DESCRIPTOR.fields_by_name[field.name].has_presence and not message.HasField(field.name)
        return None if is_unset and (field.oneof or not field.has_default) else self.value(field, value)

    def tree(self, message: Any) -> Row:
        label, children = self.messages["Tree"]
        fields = {label.name: self.column(message, label), children.name: [self.tree(it) for it in getattr(message, children.name)]}
        return {name: value for name, value in fields.items() if value is not None}

    def value(self, field: Field, value: Any) -> Any:
        match field.type:
            case "Empty":
                return JsonText({})
            case "State":
                return self.symbols[value]
            case "float":
                return float(f"{value:.6g}")
            case "uint64" | "fixed64":
                return Decimal(value)
            case name if name == TIMESTAMP:
                return datetime(1970, 1, 1) + timedelta(microseconds=value.ToMicroseconds())
        return self.row(value) if field.type in MESSAGES else value


def add_descriptor(message: Any, name: str, number: int, type_name: str) -> Any:
    if type_name.islower():
        return message.field.add(name=name, number=number, label="LABEL_OPTIONAL", type=f"TYPE_{type_name.upper()}")
    kind = "TYPE_ENUM" if type_name == "State" else "TYPE_MESSAGE"
    return message.field.add(name=name, number=number, label="LABEL_OPTIONAL", type=kind, type_name=f".{type_name}")


@lru_cache
def root_class(text: str) -> Any:
    pool: Any = descriptor_pool.DescriptorPool()
    pool.AddSerializedFile(timestamp_pb2.DESCRIPTOR.serialized_pb)
    pool.AddSerializedFile(base64.b64decode(text))
    return message_factory.GetMessageClass(pool.FindMessageTypeByName("Root"))


def first(random: Random, is_key: bool) -> File:
    return File(random, is_key)
