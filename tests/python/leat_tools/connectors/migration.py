"""Follows docs/guides/migration.md with Apache Kafka, and back with MirrorMaker 2. A second Leat broker is the old registry."""

import json
import re
import shlex
from typing import Any

from ..compat.systems import jars
from ..java import kafka_classpath
from ..leat import CommandError, run_leat
from ..process import Server
from ..wait import wait_until
from ..workspace import ROOT
from .mirrors import Kafka, Side, records, wait_equal
from .rig import Rig

# The frame of a value with the schema id 2.
FRAME = "\0\0\0\0\2"
SCHEMAS = {"users-value": '{"type":"string"}', "orders-value": '{"type":"object","properties":{"n":{"type":"integer"}}}'}


def produce(side: Side, numbers: range) -> None:
    lines = "".join(f'{number}|{FRAME}{{"n":{number}}}\n' for number in numbers)
    side.command("produce", "orders", "--key-delimiter", "|", "--header", "from=shop", text=lines)


def consume(side: Side, count: int) -> list[int]:
    return [int(json.loads(line)["key"]) for line in side.command("consume", "orders", "--json", "--group", "billing", "--count", count).splitlines()]


def read_page(addresses: dict[str, str]) -> str:
    page = (ROOT / "docs/guides/migration.md").read_text()
    for name, address in addresses.items():
        page = page.replace(name, address)
    return page


def test_the_page_moves_topics_group_offsets_and_schemas(rig: Rig) -> None:
    kafka, registry, leat = Kafka(rig), rig.brokers(), rig.leat
    page = read_page({"kafka:9092": kafka.bootstrap, "registry:8081": registry.live.http, "leat:9092": leat.bootstrap})
    create, query, describe, verify, promote, delete = map(shlex.split, re.findall(r"^ *\$ leat (.*)", page, re.MULTILINE))
    for subject, schema in SCHEMAS.items():
        registry.command("schema", "register", subject, "-", "--type", "json", text=schema)
    kafka.command("topic", "create", "orders", "--partitions", 3)
    produce(kafka, range(100))
    seen = consume(kafka, 70)

    run_leat(*create)
    wait_equal(kafka, leat, "orders")
    assert "100" in run_leat(*query).stdout
    assert leat.sql("SELECT MAX(n) FROM orders") == [[99]]
    assert "billing" in run_leat(*describe).stdout and "100 records equal" in run_leat(*verify).stdout
    produce(kafka, range(100, 150))
    run_leat(*promote)
    produce(leat, range(150, 160))
    assert sorted(seen + consume(leat, 90)) == list(range(160))
    run_leat(*delete)


def test_the_page_moves_back_with_mirror_maker(rig: Rig) -> None:
    classpath = f"{kafka_classpath()}:{jars('mirror-maker')}/mirror-maker/*"
    kafka, leat, properties = Kafka(rig), rig.leat, rig.directory / "mirror.properties"
    properties.write_text(read_page({"kafka:9092": kafka.bootstrap, "leat:9092": leat.bootstrap}).split("```properties\n")[1].split("```")[0])
    leat.command("topic", "create", "orders", "--partitions", 3)
    produce(leat, range(100))
    consume(leat, 100)
    java = ["java", "-Xmx512M", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-cp", classpath]
    mirror = Server([*java, "org.apache.kafka.connect.mirror.MirrorMaker", properties], rig.directory / "mirror.log")
    rig.callback(mirror.stop, kill=True)

    def contents(side: Side) -> list[list[Any]]:
        return [[record[name] for name in ("partition", "key", "value", "headers", "timestamp")] for record in records(side, "orders")]

    def is_mirrored() -> bool:
        mirror.check()
        if contents(kafka) != contents(leat):
            return False
        return [partition["lag"] for partition in json.loads(kafka.command("group", "describe", "billing", "--json"))["partitions"]] == [0, 0, 0]

    wait_until("the records and the group are mirrored", is_mirrored, 300, retry_on=CommandError, interval_s=2)
    mirror.stop(kill=True)
    produce(kafka, range(100, 110))
    assert sorted(consume(kafka, 10)) == list(range(100, 110))
