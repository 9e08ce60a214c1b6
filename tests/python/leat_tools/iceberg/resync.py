"""The manual's table of what `RESUME ... RESYNC` does. known_bugs.py has the table that is ahead of its topic."""

import json

from ..connectors.rig import Brokers
from ..wait import wait_until
from .lakes import Lake
from .rig import Rig
from .sink import Sink, Workload, append, declare, upsert, workloads


def roll_back(rig: Rig, lake: Lake) -> None:
    leat = rig.writers(lake)
    for sink in workloads(rig, leat, lake, {"maintenance": "false"}):
        sink.spark("INSERT INTO {table} VALUES (-1, 'foreign')")
        target, kept = sink.snapshot_id, sink.rows()
        sink.model[-1] = "foreign"
        sink.advance(2)
        sink.call("rollback_to_snapshot", f"snapshot_id => {target}")
        sink.change()
        assert f"RESUME {sink.name} RESYNC" in sink.wait_failure()
        leat.sql(f"RESUME {sink.name}")
        sink.wait_failure()
        assert sink.rows() == kept
        leat.sql(f"RESUME {sink.name} RESYNC")
        if sink.has_key:
            del sink.model[-1]
        sink.finish()
        leat.restart(1)
        sink.finish()


def test_a_rollback_stops_the_sink_until_a_resync_in_a_catalog(rig: Rig) -> None:
    roll_back(rig, rig.in_catalog())


def test_a_rollback_stops_the_sink_until_a_resync_in_a_directory(rig: Rig) -> None:
    roll_back(rig, rig.in_directory())


def delete_all_records(leat: Brokers, topic: str) -> None:
    def is_empty() -> bool:
        partitions = json.loads(leat.command("topic", "describe", topic, "--json"))["partitions"]
        return all(partition["earliest"] == partition["latest"] for partition in partitions)

    leat.command("topic", "alter", topic, "--config", "cleanup.policy=delete", "--config", "retention.ms=1")
    wait_until("retention deletes the records", is_empty)
    leat.command("topic", "alter", topic, "--config", "retention.ms=-1")


def test_deleted_records_stop_the_sink_until_a_resync(rig: Rig) -> None:
    leat = rig.writers(lake := rig.in_directory(), settings={"leat.pipeline.held.bytes.max": 0, "log.retention.check.interval.ms": 100})
    for sink in workloads(rig, leat, lake):
        delivered = sink.model
        with sink.paused():
            sink.change()
            delete_all_records(leat, sink.topic)
            sink.model = {} if sink.has_key else delivered
            sink.change()
        assert f"RESUME {sink.name} RESYNC" in sink.wait_failure()
        leat.sql(f"RESUME {sink.name} RESYNC")
        sink.finish()


def test_deleted_records_stop_a_sink_that_has_no_position_yet(rig: Rig) -> None:
    leat = rig.writers(lake := rig.in_directory(), settings={"leat.pipeline.held.bytes.max": 0, "log.retention.check.interval.ms": 100})
    sink = Workload(rig, leat, lake, "keyless")
    with sink.paused():
        sink.change()
        delete_all_records(leat, sink.topic)
        sink.model = {}
    assert "RESUME keyless RESYNC" in sink.wait_failure()
    leat.sql("RESUME keyless RESYNC")
    sink.finish()


def test_otherwise_a_resync_fills_new_columns_if_there_is_a_key(rig: Rig) -> None:
    leat = rig.writers(lake := rig.in_directory())
    for name, key in ("keyed", "PRIMARY KEY"), ("keyless", ""):
        sink, topic = Sink(rig, leat, lake, name, {"maintenance": "false"}), f"{name}_input"

        def write(*keys: int) -> None:
            if key:
                upsert(leat, topic, dict.fromkeys(keys, {"v": "v", "w": "w"}))
            else:
                append(leat, topic, ({"id": each, "v": "v", "w": "w"} for each in keys))

        declare(leat, topic, f"id INT {key}, v STRING")
        sink.read_from(topic)
        write(1, 2)
        sink.verify([(1, "v"), (2, "v")])
        sink.spark("INSERT INTO {table} VALUES (-1, 'foreign')")
        declare(leat, topic, f"id INT {key}, v STRING, w STRING", "OR REPLACE")
        sink.read_from(topic, "OR REPLACE")
        write(3)
        sink.verify([(-1, "foreign", None), (1, "v", None), (2, "v", None), (3, "v", "w")])
        leat.sql(f"RESUME {name} RESYNC")
        write(4)
        filled = "w" if key else None
        sink.verify([(-1, "foreign", None), (1, "v", filled), (2, "v", filled), (3, "v", "w"), (4, "v", "w")])


def test_a_rollback_to_a_foreign_snapshot_whose_ancestors_have_expired(rig: Rig) -> None:
    leat = rig.writers(lake := rig.in_directory())
    sink = Workload(rig, leat, lake, "keyless", {"maintenance": "false"})
    sink.advance(2)
    ancestors = [snapshot.snapshot_id for snapshot in sink.table.snapshots()]
    sink.spark("INSERT INTO {table} VALUES (-1, 'foreign')")
    target, sink.model[-1] = sink.snapshot_id, "foreign"
    sink.advance(2)
    sink.call("expire_snapshots", f"snapshot_ids => array({', '.join(map(str, ancestors))})")
    sink.call("rollback_to_snapshot", f"snapshot_id => {target}")
    assert "RESUME keyless RESYNC" in sink.wait_failure()
    leat.sql("RESUME keyless RESYNC")
    sink.finish()


def test_a_rollback_is_remembered_after_its_traces_have_expired(rig: Rig) -> None:
    leat = rig.writers(lake := rig.in_directory())
    for sink in workloads(rig, leat, lake, {"maintenance": "false"}):
        target = sink.snapshot_id
        sink.advance(2)
        sink.call("rollback_to_snapshot", f"snapshot_id => {target}")
        sink.wait_failure()
        sink.spark("INSERT INTO {table} VALUES (-1, 'foreign')")
        sink.call("expire_snapshots", "older_than => TIMESTAMP '2999-01-01'")
        assert len(sink.table.snapshots()) == 1
        leat.sql(f"RESUME {sink.name}")
        assert "rolled back" in sink.wait_failure()
        leat.sql(f"RESUME {sink.name} RESYNC")
        if not sink.has_key:
            sink.model[-1] = "foreign"
        sink.finish()


def test_a_restart_after_a_resync_repeats_no_deletion(rig: Rig) -> None:
    leat = rig.writers(lake := rig.in_directory())
    sink = Workload(rig, leat, lake, "keyed", {"maintenance": "false"}, partitions=1)
    sink.write({1: "own", 2: "own"})
    sink.write({2: None})
    sink.verify([(1, "own")])
    sink.spark("UPDATE {table} SET v = 'changed'")
    sink.spark("INSERT INTO {table} VALUES (2, 'foreign')")
    leat.sql("RESUME keyed RESYNC")
    sink.verify([(1, "own"), (2, "foreign")])
    leat.restart(1)
    sink.write({3: "own"})
    sink.verify([(1, "own"), (2, "foreign"), (3, "own")])
