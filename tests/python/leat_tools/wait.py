"""How all Python tests wait for a condition. The timeout only ends a failing test: it is long enough
for a busy machine, and no test may depend on it."""

import time
from collections.abc import Callable
from typing import TypeVar

T = TypeVar("T")
TIMEOUT_S = 120


class Timeout(RuntimeError):
    """A condition did not hold in time."""


def wait_until(
    description: str | Callable[[], object], condition: Callable[[], T | None], timeout_s: float = TIMEOUT_S, *,
    retry_on: type[Exception] | tuple[type[Exception], ...] = (), interval_s: float | None = None,
) -> T:
    """Calls `condition` until it returns a true value, and returns that. An exception of `retry_on`
    is raised only after the timeout. A callable `description` reports the state at the timeout.

    The pause between calls grows, so that they leave the CPU to what they are waiting for.
    Benchmarks fix it with `interval_s`."""
    started = time.monotonic()
    while True:
        failure = None
        try:
            if value := condition():
                return value
        except retry_on as error:
            failure = error
        if (elapsed := time.monotonic() - started) >= timeout_s:
            message = f"not within {timeout_s} s: {description() if callable(description) else description}"
            if failure is None:
                raise Timeout(message)
            failure.add_note(message)
            raise failure
        time.sleep(interval_s or min(max(elapsed / 8, 0.02), 0.5))
