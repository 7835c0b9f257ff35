"""Reads figures from the output of benchmarks, compares their ratios with those on a page, and updates the page."""

import functools
import json
import re
import statistics
from dataclasses import dataclass

# A ratio may be this much worse than the recorded one.
TOLERANCE = 0.15


class MissingFigure(Exception):
    pass


def median(numbers, source):
    if not numbers:
        raise MissingFigure(f"the benchmark {source.program} printed no {source}")
    return statistics.median(numbers) * source.scale


class Json:
    """The median of a key, such as `started.per_second`, in the JSON lines that have the given values."""

    def __init__(self, program, key, scale=1, **values):
        self.program, self.key, self.scale, self.values = program, key, scale, values

    def __str__(self):
        return f"{self.key} for {self.values}"

    def read(self, output):
        lines = [json.loads(line) for line in output.splitlines() if line.startswith('{"')]
        selected = [line for line in lines if self.values.items() <= line.items()]
        found = [functools.reduce(lambda value, key: (value or {}).get(key), self.key.split("."), line) for line in selected]
        return median([value for value in found if value is not None], self)


@dataclass
class Text:
    """The median of the numbers that a pattern captures, or one of them."""

    program: str
    pattern: str
    scale: float = 1
    occurrence: int | None = None

    def __str__(self):
        return f"line that matches {self.pattern}"

    def read(self, output):
        found = [float(text.replace(",", "")) for text in re.findall(self.pattern, output, re.MULTILINE)]
        return median(found if self.occurrence is None else found[self.occurrence : self.occurrence + 1], self)


def three_digits(number):
    return f"{number:,.0f}" if number >= 99.95 else f"{number:.3g}"


@dataclass
class Figure:
    """A row of the page. More is better only for a rate, whose unit ends in `/s`."""

    label: str
    unit: str
    ours: Json | Text
    peer_name: str = ""
    peer: Json | Text | None = None
    is_checked: bool = True

    def programs(self):
        return {source.program for source in [self.ours, self.peer] if source}

    def ratio(self, outputs):
        if not (self.peer and self.is_checked):
            return None
        return self.ours.read(outputs[self.ours.program]) / self.peer.read(outputs[self.peer.program])

    def row(self, outputs):
        def cell(source):
            return f"{three_digits(source.read(outputs[source.program]))} {self.unit}"

        peer, ratio = f"{self.peer_name}: {cell(self.peer)}" if self.peer else "", self.ratio(outputs)
        return f"| {self.label} | {cell(self.ours)} | {peer} | {'' if ratio is None else three_digits(ratio)} |"

    def is_worse(self, outputs, recorded):
        ratio = self.ratio(outputs)
        if ratio is None:
            return False
        if recorded is None:
            raise MissingFigure(f"the page has no ratio for: {self.label}")
        return ratio < recorded * (1 - TOLERANCE) if self.unit.endswith("/s") else ratio > recorded * (1 + TOLERANCE)


def cells(line):
    return [cell.strip() for cell in line.strip("|").split("|")] if line.startswith("| ") else [None]


def recorded_ratios(page):
    """Returns the label and the ratio, if any, of each row in the page's tables."""
    rows = [row for row in map(cells, page.splitlines()) if row[0] not in (None, "Measurement")]
    return [(row[0], float(row[-1].replace(",", "")) if row[-1] else None) for row in rows]


def updated_page(page, figures, outputs):
    rows = {figure.label: figure.row(outputs) for figure in figures}
    return "".join(rows.get(cells(line)[0], line) + "\n" for line in page.splitlines())
