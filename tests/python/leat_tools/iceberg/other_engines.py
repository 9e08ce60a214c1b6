"""What other engines do to a sink's table. known_bugs.py has their deletions and compactions."""

import shutil
from itertools import product
from pathlib import Path

from .rig import Rig
from .sink import Workload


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
