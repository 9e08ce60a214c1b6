"""Controls the machine for benchmarks: CPU pinning, client resource usage, and free memory."""

import json
import mmap
import os
import resource
import subprocess
import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path

from ..cache import Unavailable, user_cache
from ..process import pinned

CPUS = sorted(os.sched_getaffinity(0))
# With two or more cores, brokers run on the first and clients on the second, so they do not
# compete.
BROKER_CPU, CLIENT_CPU = (str(CPUS[0]), str(CPUS[1])) if len(CPUS) > 1 else (None, None)


def cache_dir() -> Path:
    return user_cache("LEAT_BENCH_CACHE", "leat-bench")


def log_progress(text):
    print(f"{time.strftime('%H:%M:%S')} {text}", file=sys.stderr, flush=True)


@contextmanager
def limited_to(cores: int) -> Iterator[None]:
    """Pins this thread, and thus the threads and processes that it starts."""
    available = os.sched_getaffinity(0)
    if len(available) < cores:
        raise Unavailable(f"needs {cores} cores, but may use only {len(available)}")
    os.sched_setaffinity(0, sorted(available)[-cores:])
    try:
        yield
    finally:
        os.sched_setaffinity(0, available)


def children_cpu() -> float:
    usage = resource.getrusage(resource.RUSAGE_CHILDREN)
    return usage.ru_utime + usage.ru_stime


def prefault(size: int) -> None:
    """Touches and frees memory, so that the next allocations get pages that the host of a virtual
    machine has already mapped. Other pages cost several times as much."""
    with mmap.mmap(-1, size, flags=mmap.MAP_PRIVATE) as memory:
        # Huge pages only make this faster.
        with suppress(OSError):
            memory.madvise(mmap.MADV_HUGEPAGE)
        memory[:: mmap.PAGESIZE] = bytes(len(range(0, size, mmap.PAGESIZE)))


@dataclass(frozen=True)
class Finished:
    """The output and CPU seconds of a finished client process."""

    out: str
    err: str
    cpu: float

    def json(self):
        return json.loads(self.out.strip().splitlines()[-1])


def run_client(command, cpu=CLIENT_CPU, check=True, timeout=900):
    """Runs a client to completion, and measures the CPU time of that process alone."""
    process = subprocess.Popen(pinned(command, cpu), stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True)
    before = children_cpu()
    try:
        out, err = process.communicate(timeout=timeout)
    except subprocess.TimeoutExpired:
        process.kill()
        process.communicate()
        raise RuntimeError(f"took longer than {timeout} s: {' '.join(map(str, command))}") from None
    except BaseException:
        process.kill()
        raise
    if check and process.returncode != 0:
        raise RuntimeError(f"{' '.join(map(str, command))}: exit {process.returncode}\n{out[-2000:]}\n{err[-2000:]}")
    return Finished(out, err, children_cpu() - before)


def meminfo(name):
    for line in Path("/proc/meminfo").read_text().splitlines():
        if line.startswith(name + ":"):
            return int(line.split()[1]) * 1024
    raise RuntimeError(f"no {name} in /proc/meminfo")


@contextmanager
def memory_held(left=8 * 10**9):
    """Makes another process hold all memory except `left` bytes. A virtual machine may return free
    pages to its host, and faulting them back in costs more than the broker does. This forces the
    remaining pages to be reused."""
    size = meminfo("MemAvailable") - left
    if size <= 0:
        yield
        return
    hold = ("import mmap, sys; held = mmap.mmap(-1, int(sys.argv[1]), flags=mmap.MAP_PRIVATE | mmap.MAP_ANONYMOUS | mmap.MAP_POPULATE); "
            "print('held', flush=True); sys.stdin.read()")
    command = [sys.executable, "-c", hold, str(size)]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as process:
        process.stdout.readline()
        log_progress(f"{size / 1e9:.1f} GB of memory held")
        yield
        # The process exits when its stdin closes.


def describe():
    model = next((line.split(":", 1)[1].strip() for line in Path("/proc/cpuinfo").read_text().splitlines()
                  if line.startswith("model name")), "unknown CPU")
    return {"cpu": model, "cores": len(CPUS), "memory_gb": round(meminfo("MemTotal") / 1e9, 1),
            "kernel": os.uname().release}
