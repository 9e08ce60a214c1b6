"""What other engines do to a sink's table. known_bugs.py has their deletions and compactions."""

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
