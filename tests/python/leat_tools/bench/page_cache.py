"""Keeps the inputs of a benchmark in the page cache. Some virtual machines evict files within seconds, despite free memory."""

import ctypes
import mmap
import os
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

from .machine import log_progress

LIBC = ctypes.CDLL(None, use_errno=True)


def segments(data_dir: Path, topics: str = "*") -> list[Path]:
    return sorted(data_dir.glob(f"{topics}-*/*.log"))


@contextmanager
def resident(*files: Path) -> Iterator[None]:
    """Locks the files in memory. Without the permission to do so, it only reads them, with a warning."""
    with ExitStack() as mappings:
        error = 0
        for path in (path for path in files if path.stat().st_size):
            # Nothing is written, but ctypes gives the address only of a writable mapping.
            with path.open("r+b") as file:
                mapping = mappings.enter_context(mmap.mmap(file.fileno(), 0, flags=mmap.MAP_SHARED | mmap.MAP_POPULATE))
            if LIBC.mlock(ctypes.byref(ctypes.c_char.from_buffer(mapping)), ctypes.c_size_t(len(mapping))):
                error = ctypes.get_errno()
        if error:
            log_progress(f"warning: cannot lock the inputs in memory ({os.strerror(error)}); raise `ulimit -l`")
        yield
