"""Interleaved rounds, ratios and tables for the benchmarks in Python, as run.hpp has for C++."""
import json
import statistics
import sys
from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import TypeVar

Name = TypeVar("Name")
Sample = TypeVar("Sample")
NOISY_SPREAD = 1.15
# Each benchmark takes this option, and then prints a JSON row on each line in place of its table.
WANTS_JSON = "--json" in sys.argv
if WANTS_JSON:
    sys.argv.remove("--json")


def interleave(cases: Mapping[Name, Callable[[], Sample]], rounds: int,
               warm_up: int = 0) -> dict[Name, list[Sample]]:
    """Another case begins each pair of rounds, and every other round runs backwards."""
    names = list(cases)
    samples: dict[Name, list[Sample]] = {name: [] for name in names}
    for number in range(warm_up + rounds):
        first = number // 2 % len(names)
        for name in (names[first:] + names[:first])[::1 - number % 2 * 2]:
            samples[name].append(cases[name]())
    return {name: values[warm_up:] for name, values in samples.items()}


def quartiles(values: Iterable[float]) -> dict[str, float]:
    found = list(values)
    three = statistics.quantiles(found, method="inclusive") if len(found) > 1 else 3 * found
    return dict(zip(("q1", "median", "q3"), three))


def ratio(values: Sequence[float], to: Sequence[float]) -> dict[str, float]:
    """Returns the quartiles of the ratios within each round."""
    return quartiles(one / other for one, other in zip(values, to, strict=True))


def compare(one: Callable[[], float], other: Callable[[], float], rounds: int) -> dict[str, object]:
    """Returns the medians of both, and the ratio of the first to the second."""
    values, to = interleave({0: one, 1: other}, rounds).values()
    return {"value": statistics.median(values), "baseline": statistics.median(to),
            "ratio": ratio(values, to)}


def cell(value: object) -> str:
    if isinstance(value, dict):
        is_noisy = value["q1"] > 0 and value["q3"] > NOISY_SPREAD * value["q1"]
        return "{} ({} to {}){}".format(*(cell(value[key]) for key in ("median", "q1", "q3")),
                                        " NOISY" * is_noisy)
    return f"{float(f'{value:.3g}'):,.10g}" if isinstance(value, float) else str(value)


class Table:
    """Prints rows as they are measured, in Markdown. A row with other keys begins a new table."""

    def __init__(self) -> None:
        self._keys: list[str] = []

    def add(self, **row: object) -> None:
        if WANTS_JSON:
            print(json.dumps(row), flush=True)
            return
        if not self._keys:
            print("Durability was NOT CHECKED: `cinnabar bench device FOLDER` does that.\n")
        if self._keys != list(row):
            print("\n" * bool(self._keys) + f"| {' | '.join(row)} |\n{'|---' * len(row)}|")
            self._keys = list(row)
        print(f"| {' | '.join(map(cell, row.values()))} |", flush=True)
