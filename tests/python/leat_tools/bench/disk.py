"""Describes the disk, counts its writes, waits for it to recover from a load, and simulates a slower one."""

import os
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from unittest.mock import patch

from ..workspace import ROOT

STALL_S, QUIET_S, TIMEOUT_S = 0.03, 8.0, 40.0


def wait_until_quiet(directory: Path) -> None:
    """Returns once no small synced write has stalled for a while, or after a timeout.

    For some seconds after gigabytes were written or deleted, a virtual disk may stall every sync."""
    os.sync()
    with tempfile.TemporaryFile(dir=directory, buffering=0) as file:
        started = stalled_at = time.monotonic()
        while (now := time.monotonic()) - stalled_at < QUIET_S and now - started < TIMEOUT_S:
            file.write(b"x")
            os.fdatasync(file.fileno())
            if time.monotonic() - now > STALL_S:
                stalled_at = time.monotonic()
            time.sleep(0.005)


def device_stats(directory: Path) -> list[str]:
    """The fields of the directory's device in /proc/diskstats. Empty for tmpfs, overlayfs and the like."""
    device = directory.stat().st_dev
    rows = map(str.split, Path("/proc/diskstats").read_text().splitlines())
    return next((row for row in rows if os.makedev(int(row[0]), int(row[1])) == device), [])


def device_writes(directory: Path) -> int:
    return int(stats[7]) if (stats := device_stats(directory)) else 0


def file_system(directory: Path) -> str:
    name = subprocess.check_output(["findmnt", "-n", "-o", "FSTYPE", "-T", directory], text=True).split()[-1]
    if name == "ext4" and (stats := device_stats(directory)):
        return f"ext4 {'with' if any(Path('/proc/fs/jbd2').glob(f'{stats[2]}-*')) else 'without'} a journal"
    return name


class SlowDisk:
    """Builds bench/partitions/slow_disk.c in a directory."""

    def __init__(self, directory: Path) -> None:
        self.library, self.counter = directory / "slow_disk.so", directory / "syncs"
        self.counter.write_bytes(bytes(8))
        source = ROOT / "bench/partitions/slow_disk.c"
        subprocess.run(["cc", "-O2", "-shared", "-fPIC", f'-DCOUNTER_FILE="{self.counter}"', "-o", self.library, source], check=True)

    @contextmanager
    def preloaded(self) -> Iterator[None]:
        """Each process that starts in the block, or in the decorated function, has a disk of its own."""
        with patch.dict(os.environ, LD_PRELOAD=str(self.library)):
            yield

    def syncs(self) -> int:
        return int.from_bytes(self.counter.read_bytes(), sys.byteorder)
