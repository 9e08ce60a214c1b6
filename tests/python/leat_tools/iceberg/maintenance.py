"""Compaction, the expiry of snapshots, and the deletion of files."""

import os
import uuid
from pathlib import Path

from pyiceberg.manifest import DataFileContent
from pyiceberg.table.snapshots import ancestors_of

from ..wait import wait_until
from .lakes import Lake
from .rig import Rig
from .rows import counted, from_arrow
from .sink import Workload, workloads

EAGER = {"snapshot.num-retained.max": "3", "file.delete-delay": "2 s"}


def own_files(sink: Workload) -> set[str]:
    """Their names have a UUID that starts with "leat" in ASCII."""
    return {name for name in sink.lake.files(sink.name) if f"{b'leat'.hex()}-" in name}


def wait_until_swept(sink: Workload) -> None:
    """Waits until the sink's files are exactly those that snapshots refer to. One can expire while it is read."""
    wait_until(lambda: f"unreferenced or missing: {own_files(sink) ^ sink.referenced_files()}",
               lambda: own_files(sink) == sink.referenced_files(), retry_on=FileNotFoundError)


def test_many_commits_leave_few_files(rig: Rig) -> None:
    leat = rig.writers(lake := rig.in_directory())
    for sink in workloads(rig, leat, lake):
        sink.advance(40)

        def counts() -> list[int]:
            table = sink.table
            manifests = table.snapshots()[-1].manifests(table.io)
            return [len(sink.live_files()), len(sink.live_files(DataFileContent.POSITION_DELETES)), len(manifests)]

        wait_until(lambda: f"data files, delete files and manifests: {counts()}", lambda: max(counts()) <= 8)
        sink.finish()


def test_a_file_is_rewritten_once_enough_of_it_is_deleted(rig: Rig) -> None:
    leat = rig.writers(lake := rig.in_directory())
    sink = Workload(rig, leat, lake, "keyed", partitions=1)
    with sink.paused():
        sink.write({key: f"value {key}" for key in range(1000)})
    sink.wait()
    sink.write(dict.fromkeys(range(0, 1000, 10)))
    sink.verify(sink.model.items())
    assert sum(file.record_count for file in sink.live_files(DataFileContent.POSITION_DELETES)) == 100
    sink.write(dict.fromkeys(range(1, 1000, 4)))
    sink.wait()
    wait_until("no delete file is left", lambda: not sink.live_files(DataFileContent.POSITION_DELETES))
    assert sum(file.record_count for file in sink.live_files()) == len(sink.model)
    sink.finish()


def test_old_snapshots_expire_without_new_rows(rig: Rig) -> None:
    leat = rig.writers(lake := rig.in_directory())
    for sink in workloads(rig, leat, lake, {"snapshot.time-retained": "1 s", "file.delete-delay": "2 s"}):
        sink.advance(2)
        wait_until("one snapshot is left", lambda: len(sink.table.snapshots()) == 1)
        leat.restart(1)
        sink.finish()


def expire_and_sweep(rig: Rig, lake: Lake) -> None:
    sink = Workload(rig, rig.writers(lake), lake, "keyed", EAGER)
    sink.advance(2)
    pinned = {}
    for kind in ("BRANCH", "TAG"):
        with sink.paused():
            sink.spark(f"ALTER TABLE {{table}} CREATE {kind} kept_{kind.lower()}")
            pinned[f"kept_{kind.lower()}"] = counted(sink.model.items())
        sink.advance(2)
    table = sink.table
    # A branch keeps its history, and a tag one snapshot.
    branch = table.snapshot_by_name("kept_branch")
    retained = 3 + len(list(ancestors_of(branch, table.metadata))) + 1
    foreign = {"data/foreign.parquet", f"metadata/{uuid.uuid4()}-m0.avro"}
    for name in foreign:
        path = f"{table.location()}/{name}"
        with table.io.new_output(path).create() as file:
            file.write(b"not Leat's")
        if not path.startswith("s3:"):
            os.utime(path.removeprefix("file://"), (0, 0))
    early = own_files(sink)
    sink.advance(10)

    wait_until(lambda: f"{len(sink.table.snapshots())} snapshots are left", lambda: len(sink.table.snapshots()) <= retained)
    wait_until_swept(sink)
    assert early - own_files(sink), "no file was deleted"
    assert foreign <= lake.files(sink.name)
    table = sink.table
    for name, rows in pinned.items():
        assert from_arrow(table.scan(snapshot_id=table.refs()[name].snapshot_id).to_arrow()) == rows
    sink.leat.sql("ALTER TABLE keyed RESET ('file.delete-delay')")
    sink.finish()


def test_only_expired_files_of_leat_are_deleted_in_a_directory(rig: Rig) -> None:
    expire_and_sweep(rig, rig.in_directory())


def test_only_expired_files_of_leat_are_deleted_in_a_bucket(rig: Rig) -> None:
    expire_and_sweep(rig, rig.in_bucket())


def test_only_expired_files_of_leat_are_deleted_in_a_catalog(rig: Rig) -> None:
    expire_and_sweep(rig, rig.in_catalog())


def test_old_versions_of_the_metadata_are_deleted(rig: Rig) -> None:
    leat = rig.writers(lake := rig.in_directory())
    sink = Workload(rig, leat, lake, "keyless", EAGER)
    sink.advance(20)
    wait_until("the first version is deleted", lambda: not Path(lake.location(sink.name), "metadata/v1.metadata.json").exists())
    leat.restart(1)
    sink.finish()


def test_the_files_of_a_commit_that_never_arrived_are_deleted(rig: Rig) -> None:
    proxy = rig.catalog_proxy()
    leat = rig.writers(lake := rig.in_catalog(proxy.port))
    sink = Workload(rig, leat, lake, "keyed", {"file.delete-delay": "2 s"})
    sink.advance()
    held = proxy.hold(sink.name)
    sink.change()
    held.wait()
    leat.kill(1)
    orphans = own_files(sink) - sink.referenced_files()
    assert orphans
    leat.start(1)
    sink.wait()
    wait_until_swept(sink)
    assert not orphans & own_files(sink)
    assert held.release() == 409
    sink.finish()


def test_maintenance_and_garbage_collection_can_be_disabled(rig: Rig) -> None:
    leat = rig.writers(lake := rig.in_catalog())
    unmaintained = Workload(rig, leat, lake, "keyless_unmaintained", EAGER | {"maintenance": "false"})
    uncollected, control = (Workload(rig, leat, lake, name, EAGER) for name in ("keyless_uncollected", "keyless_control"))
    for sink in unmaintained, uncollected, control:
        leat.wait_state(sink.name, "running")
    with uncollected.paused():
        uncollected.table.transaction().set_properties({"gc.enabled": "false"}).commit_transaction()
    seen: dict[Workload, set[str]] = {unmaintained: set(), uncollected: set()}
    for _ in range(8):
        for sink, files in seen.items():
            sink.advance()
            files |= sink.referenced_files()
    # The sink that starts last shows that the others have had their turn.
    control.advance(8)
    wait_until("the snapshots of the third sink expire", lambda: len(control.table.snapshots()) <= 3)
    wait_until_swept(control)
    for sink, files in seen.items():
        assert files <= sink.referenced_files() <= own_files(sink) and len(sink.table.snapshots()) >= 8, sink.name
        sink.finish()
    assert {snapshot.summary.operation.value for snapshot in unmaintained.table.snapshots() if snapshot.summary} == {"append"}
    assert len(unmaintained.live_files()) >= 9 > len(uncollected.live_files())


def test_files_are_deleted_although_the_sink_restarts_more_often_than_their_delay(rig: Rig) -> None:
    leat = rig.writers(lake := rig.in_directory())
    sink = Workload(rig, leat, lake, "keyless", {"snapshot.num-retained.max": "1", "file.delete-delay": "5 s"})
    sink.advance()
    first = sink.referenced_files()

    def is_one_deleted() -> bool:
        with sink.paused():
            sink.change()
        sink.wait()
        return not first <= own_files(sink)

    wait_until("a file is deleted", is_one_deleted)
    sink.finish()


def test_each_update_removes_one_snapshot(rig: Rig) -> None:
    """Older catalogs accept no more."""
    proxy = rig.catalog_proxy()
    leat = rig.writers(lake := rig.in_catalog(proxy.port))
    sink = Workload(rig, leat, lake, "keyless")
    sink.advance(4)
    leat.sql("ALTER TABLE keyless SET ('snapshot.num-retained.max'='2')")
    sink.advance()
    wait_until("two snapshots are left", lambda: len(sink.table.snapshots()) == 2)
    assert {len(update["snapshot-ids"]) for update in proxy.updates if update["action"] == "remove-snapshots"} == {1}
