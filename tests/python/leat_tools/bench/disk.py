"""Waits for the disk to recover from the previous load."""

import os
import tempfile
import time
from pathlib import Path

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
