"""A median with its rounds. A figure that is missing or invalid is never estimated: its cell names
the reason, and so does every ratio and mean that depends on it."""

import statistics
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass
from itertools import product

from ..report import number
from ..steal import STEAL_MAX, Figures

NOT_MEASURED, NOISY = "not measured", "host too noisy"


@dataclass(frozen=True)
class Figure:
    value: float
    rounds: list[float]

    def __str__(self) -> str:
        # A mean of medians can lie outside the means of the rounds.
        low, high = min(self.value, *self.rounds), max(self.value, *self.rounds)
        return number(self.value) + (f" ({number(low)} to {number(high)})" if len(self.rounds) > 1 else "")


# A figure, or the reason why there is none.
Cell = Figure | str


def median(rounds: list[Figures], name: str) -> Cell:
    if not (values := [figures[name] for figures in rounds if name in figures]):
        return NOT_MEASURED
    if statistics.median(figures.get("stolen", 0) for figures in rounds) > STEAL_MAX:
        return NOISY
    return Figure(statistics.median(values), values)


def ratio(dividend: Cell, divisor: Cell) -> Cell:
    if isinstance(dividend, Figure) and isinstance(divisor, Figure) and len(dividend.rounds) != len(divisor.rounds):
        return Figure(dividend.value / divisor.value, [one / other for one, other in product(dividend.rounds, divisor.rounds)])
    return combine(lambda pair: pair[0] / pair[1], (dividend, divisor))


def geometric_mean(cells: Iterable[Cell]) -> Cell:
    return combine(statistics.geometric_mean, cells)


def combine(function: Callable[[Sequence[float]], float], cells: Iterable[Cell]) -> Cell:
    """Applies the function to the medians, and to each round that all cells have."""
    figures = []
    for cell in cells:
        if isinstance(cell, str):
            return cell
        figures.append(cell)
    if not figures:
        return NOT_MEASURED
    rounds = zip(*(figure.rounds for figure in figures), strict=False)
    return Figure(function([figure.value for figure in figures]), list(map(function, rounds)))
