"""The expected data. Each record follows from its id, so that no check needs a history."""

from collections.abc import Callable
from dataclasses import dataclass, field

# An event is in the partition `id % LANES`. A transaction has one event for each partition.
LANES = 3
EPOCH_MS = 1_704_067_200_000


class Violation(Exception):
    """A wrong result. It is never retried."""


def expect(subject: str, actual: object, expected: object) -> None:
    if actual != expected:
        raise Violation(f"{subject}: {actual!r:.1500}, expected {expected!r:.1500}")


def amount(id: int) -> int:
    return id * 7919 % 1009


def event(id: int) -> dict[str, int]:
    return {"id": id, "lane": id % LANES, "amount": amount(id), "ts": EPOCH_MS + id // LANES * 1000}


def changes(step: int) -> dict[int, int | None]:
    """Inserts a key, updates one and deletes one. The first five keys are never written again."""
    return {step: step} | {key: value for key, value in ((step - 10, step), (step - 20, None)) if key >= 5}


def table(steps: int) -> dict[int, int]:
    """The rows after this many steps of `changes`."""
    recent = {key: key + 10 if key + 10 < steps else key for key in range(max(steps - 20, 5), steps)}
    return {key: key for key in range(min(steps, 5))} | recent


@dataclass
class Delivery:
    """Checks that each id from `next` on arrives with its amount. A lost id keeps `next` from advancing."""

    next: int = 0
    expected: Callable[[int], int] = amount
    allows_duplicates: bool = False
    ahead: set[int] = field(default_factory=set)

    def add(self, id: int, value: int) -> int:
        """Returns how far `next` has advanced."""
        expect(f"the amount of id {id}", value, self.expected(id))
        if id < self.next or id in self.ahead:
            if self.allows_duplicates:
                return 0
            raise Violation(f"id {id} was delivered twice")
        self.ahead.add(id)
        before = self.next
        while self.next in self.ahead:
            self.ahead.remove(self.next)
            self.next += 1
        return self.next - before

    def __str__(self) -> str:
        return f"id {self.next} is missing, and {len(self.ahead)} later ones have arrived"
