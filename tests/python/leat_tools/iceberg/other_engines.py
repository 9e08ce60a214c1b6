"""What other engines do to a sink's table. known_bugs.py has their deletions and compactions."""

import shutil
from itertools import product
from pathlib import Path

from .rig import Rig
from .sink import Workload, workloads


def test_foreign_rows_are_replaced_by_key_without_a_retry(rig: Rig) -> None:
    leat = rig.writers(lake := rig.in_directory())
    sink = Workload(rig, leat, lake, "keyed", {"maintenance": "false"})
    sink.advance()
    for key in (-10, -20):
        sink.spark(f"INSERT INTO {{table}} VALUES ({key}, 'foreign'), ({key - 1}, 'foreign'), ({key - 2}, 'foreign')")
        sink.model[key] = "foreign"
        sink.write({key - 1: "own", key - 2: None})
        sink.finish()
    assert leat.connectors()["keyed"]["retries"] == 0


def test_compressed_metadata_stops_a_sink_without_a_catalog(rig: Rig) -> None:
    leat = rig.writers(lake := rig.in_directory())
    sink = Workload(rig, leat, lake, "keyless", {"maintenance": "false"})
    sink.advance()
    sink.spark("ALTER TABLE {table} SET TBLPROPERTIES ('write.metadata.compression-codec'='gzip')")
    versions = {name for name in lake.files("keyless") if name.endswith(".metadata.json")}
    sink.change()
    assert "gz.metadata.json" in sink.wait_failure()
    assert {name for name in lake.files("keyless") if name.endswith(".metadata.json")} == versions
    assert sink.rows("spark").total() == 100


def test_foreign_rows_are_replaced_by_changes_that_have_left_the_buffer(rig: Rig) -> None:
    leat = rig.writers(lake := rig.in_directory(), settings={"leat.pipeline.memory.bytes": 1 << 20})
    sink = Workload(rig, leat, lake, "keyed", {"maintenance": "false", "commit-interval": "20 s"}, partitions=1)
    sink.advance()
    sink.spark("INSERT INTO {table} VALUES (-1, 'foreign'), (-2, 'foreign'), (-3, 'foreign')")
    sink.model[-1] = "foreign"
    sink.write({-2: "own", -3: None, **{key: f"{key:0100}" for key in range(100, 30_000)}})
    sink.verify(sink.model.items())


def test_a_sink_does_not_commit_on_the_metadata_of_a_deleted_table(rig: Rig) -> None:
    leat = rig.writers(lake := rig.in_directory())
    for name, is_recreated in product(("keyed", "keyless"), (False, True)):
        sink = Workload(rig, leat, lake, f"{name}_{is_recreated:d}", {"maintenance": "false"})
        sink.advance(3)
        uuid, location = sink.table.metadata.table_uuid, Path(lake.location(sink.name))
        # The broker is frozen, so that it sees no state in between.
        leat.pause(1)
        shutil.rmtree(location)
        if is_recreated:
            sink.spark("CREATE TABLE {table} (id BIGINT, v STRING) USING iceberg")
        leat.resume(1)
        sink.finish()
        assert all(str(uuid) not in file.read_text() for file in location.glob("metadata/*.metadata.json"))


def test_a_compaction_that_conflicts_with_a_deletion_is_given_up(rig: Rig) -> None:
    proxy = rig.catalog_proxy()
    leat = rig.writers(lake := rig.in_catalog(proxy.port))
    for sink in workloads(rig, leat, lake, {"maintenance": "false"}):
        sink.advance(5)
        sink.spark("ALTER TABLE {table} SET TBLPROPERTIES ('write.delete.mode'='merge-on-read')")
        held = proxy.hold_compaction(sink.name)
        leat.sql(f"ALTER TABLE {sink.name} SET ('maintenance'='true')")
        held.wait()
        sink.spark("DELETE FROM {table} WHERE id % 7 = 0")
        sink.model = {key: v for key, v in sink.model.items() if key % 7}
        assert held.release() == 409
        sink.advance(3)
        sink.finish()
        assert leat.connectors()[sink.name]["retries"] == 0
