"""The manual's table of what `RESUME ... RESYNC` does. known_bugs.py has the table that is ahead of its topic."""

from .lakes import Lake
from .rig import Rig
from .sink import Sink, append, declare, upsert, workloads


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


def test_deleted_records_stop_the_sink_until_a_resync(rig: Rig) -> None:
    leat = rig.writers(lake := rig.in_directory())
    for sink in workloads(rig, leat, lake):
        delivered = sink.model
        with sink.paused():
            sink.change()
            leat.command("topic", "alter", sink.topic, "--config", "cleanup.policy=delete")
            leat.command("records", "delete", sink.topic, "--before", "latest")
            sink.model = {} if sink.has_key else delivered
            sink.change()
        assert f"RESUME {sink.name} RESYNC" in sink.wait_failure()
        leat.sql(f"RESUME {sink.name} RESYNC")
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
