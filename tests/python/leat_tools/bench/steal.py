"""Measures steal time. While the host of a virtual machine runs other work on the same CPUs, a
wake-up can take milliseconds, and a latency reflects the host, not the broker."""

import os
import time
from collections.abc import Callable
from pathlib import Path

from ..process import HZ

# The fraction of the CPU time above which steal time invalidates a latency.
STEAL_MAX = 0.02
Figures = dict[str, float]


def stolen_s() -> float:
    """Returns the steal time so far, averaged over the CPUs."""
    return int(Path("/proc/stat").read_text().split()[8]) / HZ / (os.cpu_count() or 1)


def with_steal(measure: Callable[[], Figures]) -> Figures:
    """Adds the fraction of steal time during the measurement to its figures, as `stolen`."""
    before, started = stolen_s(), time.monotonic()
    found = measure()
    return found | {"stolen": (stolen_s() - before) / (time.monotonic() - started)}
