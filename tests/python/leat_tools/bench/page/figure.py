"""A median with its rounds. A missing figure is never estimated. Its cell says so, as does that of a
latency on a noisy host, and so does every ratio and mean that depends on either."""

import math
import statistics
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass
from itertools import product

from ..steal import STEAL_MAX, Figures

NOT_MEASURED = "not measured"


def number(value: float) -> str:
    if value == 0:
        return "0"
    if abs(value) >= 10_000:
        return f"{value:,.0f}"
    digits = max(0, 2 - math.floor(math.log10(abs(value))))
    return f"{value:.{min(digits, 3)}f}"


@dataclass(frozen=True)
class Figure:
    value: float
    rounds: list[float]
    is_noisy: bool

    def __str__(self) -> str:
        # A mean of medians can lie outside the means of the rounds.
        low, high = min(self.value, *self.rounds), max(self.value, *self.rounds)
        spread = f" ({number(low)} to {number(high)})" if len(self.rounds) > 1 else ""
        return number(self.value) + spread + (", noisy host" if self.is_noisy else "")


# A figure, or the reason why there is none.
Cell = Figure | str


def median(rounds: list[Figures], name: str) -> Cell:
    if not (values := [figures[name] for figures in rounds if name in figures]):
        return NOT_MEASURED
    is_noisy = name.endswith("_us") and statistics.median(figures.get("stolen", 0) for figures in rounds) > STEAL_MAX
    return Figure(statistics.median(values), values, is_noisy)


def ratio(dividend: Cell, divisor: Cell) -> Cell:
    if isinstance(dividend, Figure) and isinstance(divisor, Figure) and len(dividend.rounds) != len(divisor.rounds):
        rounds = [one / other for one, other in product(dividend.rounds, divisor.rounds)]
        return Figure(dividend.value / divisor.value, rounds, dividend.is_noisy or divisor.is_noisy)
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
    return Figure(function([figure.value for figure in figures]), list(map(function, rounds)), any(figure.is_noisy for figure in figures))
