"""`leat mirror`, with Leat and Apache Kafka as sources. migration.py follows its manual."""

import gzip
import json
import re
import shutil
import struct
import subprocess
import time
import zlib
from concurrent.futures import ThreadPoolExecutor
from typing import Any

from .. import apache_kafka
from ..java import kafka_classpath
from ..leat import CommandError, Leat, run_leat
from ..ports import free_port
from ..wait import TIMEOUT_S, wait_until
from ..workspace import ROOT
from .rig import Brokers, Rig

KAFKA_SETTINGS = ["offsets.topic.num.partitions=1", "transaction.state.log.num.partitions=1", "log.cleaner.backoff.ms=200", "log.retention.ms=-1"]


class Kafka:
    def __init__(self, rig: Rig, count: int = 1) -> None:
        self.directory = rig.directory / "kafka"
        self.ports = {node: (free_port(), free_port()) for node in range(1, count + 1)}
        self.bootstrap = ",".join(f"127.0.0.1:{port}" for port, _ in self.ports.values())
        for node in self.ports:
            rig.callback(self.kill, node)
        # No node serves without a quorum.
        with ThreadPoolExecutor() as pool:
            list(pool.map(self.start, self.ports))

    def start(self, node: int = 1) -> None:
        (port, controller), count = self.ports[node], len(self.ports)
        settings = [
            *KAFKA_SETTINGS, f"node.id={node}", f"listeners=PLAINTEXT://127.0.0.1:{port},CONTROLLER://127.0.0.1:{controller}",
            "controller.quorum.voters=" + ",".join(f"{voter}@127.0.0.1:{ports[1]}" for voter, ports in self.ports.items()),
            *(f"{name}.replication.factor={count}" for name in ("default", "offsets.topic", "transaction.state.log")),
        ]
        apache_kafka.start(self.directory / str(node), settings, port, cluster_id="bWlycm9yZWQtY2x1c3Rlcg")

    def kill(self, node: int = 1) -> None:
        apache_kafka.stop(self.directory / str(node), kill=True)

    def command(self, *words: object, text: str = "") -> str:
        return run_leat(*words, "-b", self.bootstrap, text=text).stdout


Side = Kafka | Brokers


def java(command: str, side: Side, *arguments: object) -> list[str]:
    """Runs tests/mirrors/Client.java, and returns the words of its output."""
    argv = ["java", "-XX:TieredStopAtLevel=1", "-cp", kafka_classpath(), ROOT / "tests/mirrors/Client.java", command, side.bootstrap, *arguments]
    result = subprocess.run(list(map(str, argv)), capture_output=True, text=True, timeout=TIMEOUT_S)
    assert result.returncode == 0, result.stderr
    return [word for line in result.stdout.splitlines() if not line.startswith("[") for word in line.split()]


def produce(side: Side, topic: str, numbers: range, keys: int = 1 << 30) -> None:
    side.command("produce", topic, "-K", "|", "-H", "from=shop", text="".join(f'{n % keys}|{{"n":{n}}}\n' for n in numbers))


def records(side: Side, topic: str) -> list[dict[str, Any]]:
    lines = side.command("consume", topic, "--until", "latest", "--json", "-X", "isolation.level=read_committed").splitlines()
    return sorted(map(json.loads, lines), key=lambda record: (record["partition"], record["offset"]))


def create(rig: Rig, source: Side, *flags: object, partitions: int = 1, leat: Brokers | None = None) -> Brokers:
    """The mirror `m` of a new topic `t` with ten records."""
    source.command("topic", "create", "t", "--partitions", partitions)
    produce(source, "t", range(10))
    leat = leat or rig.leat
    leat.command("mirror", "create", "m", "--source", source.bootstrap, "--topics", "t.*", "--groups", ".*", *flags)
    return leat


def describe(leat: Brokers) -> dict[str, Any]:
    return dict(json.loads(leat.command("mirror", "describe", "m", "--json")))


def wait_equal(source: Side, leat: Side, topic: str = "t") -> None:
    expected = records(source, topic)
    wait_until(lambda: f"{records(leat, topic)[-2:]}, not {expected[-2:]}", lambda: records(leat, topic) == expected, retry_on=CommandError)


def wait_stopped(leat: Brokers, reason: str) -> None:
    wait_until(lambda: f"it stops with '{reason}': {describe(leat)}", lambda: reason in str(describe(leat)["topics"][0]["stop_reasons"]))


def failure(side: Side, *words: object, text: str = "") -> str:
    try:
        side.command(*words, text=text)
    except CommandError as error:
        return str(error)
    raise AssertionError(f"no error: {words}")


def offset(side: Side, group: str) -> int | None:
    try:
        return int(json.loads(side.command("group", "describe", group, "--json"))["partitions"][0]["committed"])
    except (CommandError, IndexError):
        return None


def commit(side: Side, group: str, position: int) -> None:
    side.command("group", "reset", group, "--topic", "t", "--to", position, "--execute")


def test_smoke_a_topic_and_its_group_move_with_their_offsets(rig: Rig) -> None:
    source = rig.brokers()
    leat = create(rig, source)
    commit(source, "g", 4)
    wait_equal(source, leat)
    leat.wait_rows("SELECT SUM(n) FROM t", [[45]])
    assert "leat mirror promote" in failure(leat, "produce", "t", text="x\n")
    assert "not promoted" in failure(leat, "mirror", "delete", "m")
    leat.kill(1)
    produce(source, "t", range(10, 20))
    leat.start(1)
    leat.command("mirror", "promote", "m")
    assert "20 records equal" in leat.command("mirror", "verify", "m")
    produce(leat, "t", range(20, 25))
    assert [json.loads(line)["offset"] for line in leat.command("consume", "t", "--group", "g", "--count", 21, "--json").splitlines()] == list(range(4, 25))
    produce(source, "t", range(2))
    assert "after its promotion. Offsets that are not copied: 2." in str(describe(leat)["warnings"])
    assert "at offset 20" in failure(leat, "mirror", "verify", "m")
    leat.command("mirror", "delete", "m")
    assert len(records(leat, "t")) == 25


def test_a_java_group_with_lag_moves_from_kafka_through_kills_on_both_sides(rig: Rig) -> None:
    kafka, leat = Kafka(rig, 3), rig.brokers(3)
    kafka.command("topic", "create", "t", "--partitions", 3)
    configs = "cleanup.policy=compact", "segment.ms=100", "min.cleanable.dirty.ratio=0.01"
    kafka.command("topic", "create", "compacted", "--partitions", 3, *(word for config in configs for word in ("--config", config)))
    java("transact", kafka, "t", 0, 100)
    seen = java("consume", kafka, "t", "billing", 40)
    leat.command("mirror", "create", "m", "--source", kafka.bootstrap, "--topics", "t|compacted", "--groups", ".*")
    for node in leat.nodes:
        produce(kafka, "compacted", range(node * 100, node * 100 + 50), keys=7)
        leat.kill(node)
        kafka.kill(node)
        java("transact", kafka, "t", node * 100, node * 100 + 100)
        produce(kafka, "compacted", range(node * 100 + 50, node * 100 + 100), keys=7)
        kafka.start(node)
        leat.start(node)
    seen += java("consume", kafka, "t", "billing", 115)
    leat.command("mirror", "promote", "m")
    assert records(leat, "t") == records(kafka, "t")
    verified = leat.command("mirror", "verify", "m")
    assert "400 records equal" in verified and "7 keys equal" in verified, verified
    # The same transactional ids and producer ids collide with nothing that was copied.
    java("transact", leat, "t", 400, 420)
    assert sorted(map(int, seen + java("consume", leat, "t", "billing", 265))) == list(range(420))
    assert re.search(r"retention\.ms\W+-1\b", leat.command("topic", "describe", "t")), "the retention of Kafka's broker applies"


def test_a_compacted_topic_is_copied_and_stops_if_it_may_lack_tombstones(rig: Rig) -> None:
    kafka, leat = Kafka(rig), rig.leat
    configs = "cleanup.policy=compact", "segment.ms=100", "min.cleanable.dirty.ratio=0.01", "delete.retention.ms=8000"
    kafka.command("topic", "create", "t", "--partitions", 1, *(word for config in configs for word in ("--config", config)))

    def write_until_compacted(after: int) -> bool:
        produce(kafka, "t", range(30), keys=7)
        offsets = [record["offset"] for record in records(kafka, "t") if record["offset"] >= after]
        return len(offsets) <= offsets[-1] - after

    wait_until("Kafka has compacted", lambda: write_until_compacted(0))
    leat.command("mirror", "create", "m", "--source", kafka.bootstrap, "--topics", "t")
    wait_until("the lag is 0", lambda: describe(leat)["topics"][0]["lag"] == 0)
    assert "7 keys equal" in leat.command("mirror", "verify", "m")
    leat.command("mirror", "pause", "m")
    end, paused_at = records(kafka, "t")[-1]["offset"] + 31, time.monotonic()
    produce(kafka, "t", range(60), keys=7)
    wait_until("Kafka has compacted again", lambda: write_until_compacted(end) and time.monotonic() > paused_at + 9, interval_s=1)
    leat.command("mirror", "resume", "m")
    wait_stopped(leat, "delete.retention.ms")
    leat.command("mirror", "resume", "m", "--skip-lost")
    leat.command("mirror", "promote", "m")
    assert "7 keys equal" in leat.command("mirror", "verify", "m")


def test_a_source_that_has_lost_its_tail_stops_the_partition(rig: Rig) -> None:
    kafka = Kafka(rig)
    leat = create(rig, kafka)
    wait_equal(kafka, leat)
    log = kafka.directory / "1/data/t-0"
    shutil.copytree(log, rig.directory / "earlier")
    produce(kafka, "t", range(10, 20))
    wait_equal(kafka, leat)
    leat.command("mirror", "pause", "m")
    kafka.kill()
    shutil.rmtree(log)
    shutil.move(rig.directory / "earlier", log)
    kafka.start()
    assert "at offset 10" in failure(leat, "mirror", "verify", "m")
    produce(kafka, "t", range(100, 130))
    leat.command("mirror", "resume", "m")
    wait_stopped(leat, "truncated")
    assert len(records(leat, "t")) == 20 and "at offset 10" in failure(leat, "mirror", "verify", "m")
    assert "truncated" in failure(leat, "mirror", "promote", "m")


def test_the_log_start_is_followed_exactly_also_after_elections_and_when_idle(rig: Rig) -> None:
    source = rig.brokers(3)
    leat = create(rig, source)
    for node in source.nodes:
        source.kill(node)
        produce(source, "t", range(10))
        source.start(node)
    wait_equal(source, leat)
    for start in 13, 40:
        java("trim", source, "t", start)
        wait_equal(source, leat)
        assert len(records(leat, "t")) == 40 - start


def test_expired_records_and_a_recreated_topic_stop_the_copy(rig: Rig) -> None:
    source = rig.brokers()
    leat = create(rig, source)
    wait_equal(source, leat)
    leat.stop(1)
    produce(source, "t", range(10, 30))
    java("trim", source, "t", 15)
    leat.start(1)
    wait_stopped(leat, "the offsets 10 to 14")
    assert 'leat_mirror_stopped_partitions{mirror="m"} 1' in leat.live.get("/metrics")
    assert "stopped_mirrors" in leat.live.get("/v1/cluster/health")
    leat.command("mirror", "resume", "m", "--skip-lost")
    wait_equal(source, leat)
    source.command("topic", "delete", "t")
    source.command("topic", "create", "t", "--partitions", 1)
    produce(source, "t", range(100, 150))
    wait_stopped(leat, "created it again")
    assert len(records(leat, "t")) == 15
    leat.command("topic", "delete", "t")
    wait_equal(source, leat)


def test_a_deleted_and_a_recreated_topic_affect_no_other_topic_and_no_group(rig: Rig) -> None:
    source = rig.brokers()
    source.command("topic", "create", "t-deleted", "t-trimmed", "--partitions", 1)
    leat = create(rig, source)
    commit(source, "g", 2)
    wait_until("the offset is copied", lambda: offset(leat, "g") == 2)
    wait_equal(source, leat)
    leat.stop(1)
    source.command("topic", "delete", "t", "t-deleted")
    source.command("topic", "create", "t", "--partitions", 1)
    for topic in "t", "t-trimmed":
        produce(source, topic, range(100, 120))
    java("trim", source, "t-trimmed", 15)
    commit(source, "g", 7)
    leat.start(1)
    wait_until(lambda: describe(leat), lambda: all(topic["state"] == "stopped" for topic in describe(leat)["topics"]))
    assert "t-trimmed-0 has stopped" in failure(leat, "mirror", "verify", "m", "--topics", "t-trimmed")
    assert "created it again" in leat.command("mirror", "resume", "m", "--skip-lost")
    source.command("group", "reset", "later", "--topic", "t-trimmed", "--to", 16, "--execute")
    wait_until("another group is copied", lambda: offset(leat, "later") == 16)
    assert offset(leat, "g") == 2
    assert "t-deleted is no longer at the source" in failure(leat, "mirror", "verify", "m")


def test_a_future_start_copies_no_history_and_later_topics_are_whole(rig: Rig) -> None:
    source = rig.brokers()
    leat = create(rig, source, "--from", "2100-01-01")
    produce(source, "t", range(10, 12))
    wait_until("the new records arrive", lambda: [record["offset"] for record in records(leat, "t")] == [10, 11])
    leat.command("mirror", "create", "n", "--source", source.bootstrap, "--topics", "u|_.*x")
    for name in "u", "uu":
        source.command("topic", "create", name, "--partitions", 1, "--config", "retention.ms=987654321")
        produce(source, name, range(10))
    source.command("topic", "alter", "u", "--partitions", 3)
    produce(source, "u", range(10, 30))
    wait_equal(source, leat, "u")
    assert "987654321" in leat.command("topic", "describe", "u", "--json") and "uu" not in leat.command("topic", "list")


def test_offsets_are_clamped_and_never_rewind_a_group_that_has_moved(rig: Rig) -> None:
    source = rig.brokers()
    leat = create(rig, source)
    java("commit", source, "t", "ahead", 500)
    for group, position in ("zero", 0), ("joins", 2), ("commits", 5):
        commit(source, group, position)
    wait_until("the offsets are copied", lambda: [offset(leat, group) for group in ("ahead", "zero", "joins", "commits")] == [10, 0, 2, 5])
    assert java("committed", leat, "t", "ahead") == ["10", "note"]
    leat.command("consume", "t", "--group", "joins", "--count", 6)
    commit(leat, "commits", 1)
    commit(source, "commits", 6)
    wait_until("both have moved", lambda: [group["name"] for group in describe(leat)["groups"] if group["state"] == "moved"] == ["commits", "joins"])
    leat.restart(1)
    for group in "commits", "joins", "zero":
        commit(source, group, 3)
    wait_until("the other group follows", lambda: offset(leat, "zero") == 3)
    assert [offset(leat, "joins"), offset(leat, "commits")] == [8, 1]


def test_failed_appends_drop_no_record_and_a_failover_accepts_producers_at_once(rig: Rig) -> None:
    source = rig.brokers()
    leat = create(rig, source, leat=rig.brokers(3))
    wait_equal(source, leat)
    leat.command("topic", "alter", "t", "--config", "min.insync.replicas=3")
    leat.kill(3)
    wait_until("the topic lacks a replica", lambda: "under_min" in leat.live.get("/v1/cluster/health"))
    produce(source, "t", range(10, 20))
    wait_until(lambda: describe(leat), lambda: "in-sync replicas" in str(describe(leat)["errors"]))
    leat.start(3)
    wait_equal(source, leat)
    source.kill(1)
    assert "leat mirror failover" in failure(leat, "mirror", "promote", "m")
    assert "are lost" in leat.command("mirror", "failover", "m")
    produce(leat, "t", range(20, 30))
    assert [record["offset"] for record in records(leat, "t")] == list(range(30))


def test_a_schema_arrives_before_its_records_and_own_schemas_take_none_of_its_ids(rig: Rig) -> None:
    source, leat = rig.brokers(), rig.leat

    def write(fields: str, row: dict[str, int]) -> None:
        schema = {"type": "record", "name": "R", "fields": [{"name": name, "type": "int", "default": 0} for name in fields]}
        source.command("schema", "register", "t-value", "-", text=json.dumps(schema))
        source.command("produce", "t", "--subject", "t-value", text=json.dumps(row))

    source.command("topic", "create", "t", "--partitions", 1)
    write("a", {"a": 1})
    leat.command("mirror", "create", "m", "--source", source.bootstrap, "--topics", "t", "--registry", f"http://{source.live.http}")
    wait_equal(source, leat)
    leat.sql("CREATE STREAM doubled AS SELECT a * 2 AS a FROM t")
    assert json.loads(leat.command("schema", "register", "own", "-", "--json", text='"long"'))["id"] >= 1_000_000_000
    write("ab", {"a": 2, "b": 5})
    leat.wait_rows("SELECT a FROM doubled ORDER BY a", [[2], [4]])
    third = json.dumps({"type": "record", "name": "R", "fields": []})
    assert "mode" in failure(leat, "schema", "register", "t-value", "-", text=third)
    leat.command("mirror", "promote", "m")
    leat.command("schema", "register", "t-value", "-", text=third)
    other = rig.brokers()
    other.command("schema", "register", "own", "-", text='"long"')
    flags = "--source", source.bootstrap, "--topics", "t", "--registry", f"http://{source.live.http}"
    assert "wrong schema" in failure(other, "mirror", "create", "m", *flags)


def test_refusals_name_their_remedy_and_a_dry_run_changes_nothing(rig: Rig) -> None:
    source, leat = rig.brokers(), rig.leat
    source.command("topic", "create", "t", "taken")
    leat.command("topic", "create", "taken")
    create = "mirror", "create", "m", "--topics", "t.*", "--source"
    assert "leat.connector.allowed.hosts" in failure(rig.brokers(settings={"leat.connector.allowed.hosts": ""}), *create, source.bootstrap)
    assert "this cluster" in failure(leat, *create, leat.bootstrap)
    assert "regular expression" in failure(leat, *create, source.bootstrap, "--groups", "*")
    assert "taken is not copied" in leat.command(*create, source.bootstrap, "--dry-run")
    assert "no mirror" in failure(leat, "mirror", "describe", "m")
    leat.command(*create, source.bootstrap)
    assert "not copied: taken" in failure(leat, "mirror", "verify", "m")
    assert "another topic of that name" in failure(leat, "mirror", "promote", "m")
    assert "no longer" in failure(leat, "mirror", "alter", "m", "--source", rig.brokers().bootstrap)
    leat.sql("CREATE TABLE f (a INT) WITH ('connector'='kafka', 'topic'='f', 'format'='json', 'properties.bootstrap.servers'='kafka:9092')")
    assert "leat mirror create NAME --source kafka:9092" in str(leat.notices), leat.notices


def test_a_group_that_is_reset_during_a_pause_or_deleted_here_is_copied_again(rig: Rig) -> None:
    source = rig.brokers()
    leat = create(rig, source)
    commit(source, "g", 9)
    wait_until("the offset is copied", lambda: offset(leat, "g") == 9)
    leat.command("mirror", "pause", "m")
    commit(source, "g", 2)
    leat.command("mirror", "resume", "m")
    wait_until("the reset is copied", lambda: offset(leat, "g") == 2)
    leat.command("group", "delete", "g")
    leat.command("mirror", "promote", "m")
    assert offset(leat, "g") == 2


def test_a_version_with_another_id_delays_only_its_topic_and_the_promotion(rig: Rig) -> None:
    source, leat = rig.brokers(), rig.leat
    source.command("schema", "register", "tt-value", "-", text='"int"')
    source.command("topic", "create", "tt", "--partitions", 1)
    create(rig, source, "--registry", f"http://{source.live.http}")
    wait_until("the schema is copied", lambda: "tt-value" in leat.command("schema", "list"))
    source.command("schema", "delete", "tt-value", "--permanent")
    source.command("schema", "register", "tt-value", "-", text='"long"')
    source.command("produce", "tt", "--subject", "tt-value", text="5")
    source.command("produce", "t", text="\0\0\0\0\7 only looks like a schema id\n")
    wait_equal(source, leat)
    wait_until(lambda: describe(leat), lambda: "copied anew" in str(describe(leat)["errors"]))
    assert not records(leat, "tt") and "copied anew" in failure(leat, "mirror", "promote", "m", "--topics", "t")
    leat.command("schema", "delete", "tt-value", "--permanent")
    wait_equal(source, leat, "tt")


def test_a_source_with_tls_and_scram_needs_only_read_permissions(rig: Rig) -> None:
    source, leat, file = rig.enter_context(Leat(rig.directory / "source", flags=["--secure"])), rig.leat, rig.directory / "reader.properties"

    def administer(*words: object, text: str = "") -> None:
        run_leat(*words, "--command-config", rig.directory / "source-secure/client.properties", text=text)

    administer("topic", "create", "t", "--partitions", 1)
    administer("produce", "t", text="a\nb\n")
    administer("group", "reset", "g", "--topic", "t", "--to", 1, "--execute")
    administer("user", "add", "reader", "--write", file)
    administer("acl", "add", "reader", "--allow", "read", "--topic", "t")
    create = "mirror", "create", "m", "--source-config", file, "--topics", "t", "--groups", "g"
    assert "DescribeConfigs" in failure(leat, *create)
    administer("acl", "add", "reader", "--allow", "describe-configs", "--topic", "t")
    administer("acl", "add", "reader", "--allow", "describe", "--group", "g")
    leat.command(*create)
    assert "--source-config" in failure(leat, "mirror", "alter", "m", "--source", source.bootstrap)
    leat.restart(1)
    leat.command("mirror", "promote", "m")
    assert "2 records equal" in leat.command("mirror", "verify", "m", "--source-config", file) and offset(leat, "g") == 1
    (password,) = re.findall(r'password="([^"]+)"', file.read_text())
    assert not any(password.encode() in path.read_bytes() for path in leat.directory.rglob("*") if path.is_file() and path.name != "reserve")


def old_message(position: int, magic: int, value: bytes, codec: int = 0) -> bytes:
    timestamp = struct.pack(">q", 1_400_000_000_000 + position) if magic else b""
    body = bytes([magic, codec]) + timestamp + struct.pack(">ii", -1, len(value)) + value
    return struct.pack(">qiI", position, len(body) + 4, zlib.crc32(body)) + body


def test_messages_from_before_kafka_0_11_keep_their_offsets(rig: Rig) -> None:
    def wrapper(last: int, magic: int, inner: list[int]) -> bytes:
        return old_message(last, magic, gzip.compress(b"".join(old_message(each, magic, b"wrapped %d" % each) for each in inner)), codec=1)

    source = Kafka(rig)
    source.command("topic", "create", "t")
    produce(source, "t", range(1))
    source.kill()
    [segment] = source.directory.glob("1/**/t-0/*.log")
    plain = b"".join(old_message(each, 1, b"x" * 1000) for each in range(100_000, 112_000))
    segment.write_bytes(old_message(0, 0, b"a") + wrapper(4, 0, [2, 4]) + old_message(5, 1, b"b") + wrapper(13, 1, [0, 1, 3]) + plain)
    for stale in segment.parent.glob("*"):
        if stale.suffix in (".index", ".timeindex", ".snapshot") or stale.name == "leader-epoch-checkpoint":
            stale.unlink()
    source.start()
    produce(source, "t", range(3))
    rig.leat.command("mirror", "create", "m", "--source", source.bootstrap, "--topics", "t")
    wait_until("all is copied", lambda: len(records(rig.leat, "t")) == 12_010, retry_on=CommandError)
    copied = records(rig.leat, "t")
    assert [each["offset"] for each in copied] == [0, 2, 4, 5, 10, 11, 13, *range(100_000, 112_003)]
    assert [each["value"] for each in copied[:7]] == ["a", "wrapped 2", "wrapped 4", "b", "wrapped 0", "wrapped 1", "wrapped 3"]
    assert [each["timestamp"] for each in copied[2:5]] == [-1, 1_400_000_000_005, 1_400_000_000_000]
