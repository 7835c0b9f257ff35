"""Tests of how benchmark results are read, compared and recorded."""

import unittest
from pathlib import Path

from catalog import FIGURES, PROGRAMS
from figures import Figure, Json, MissingFigure, Text, recorded_ratios, updated_page

PAGE = "Text.\n\n| Measurement | `cluster` | Peer | Ratio |\n|---|--:|--:|--:|\n| Writes | 1 writes/s | etcd: 2 writes/s | 0.5 |\n"


def figure(unit):
    return Figure("Writes", unit, Json("ours", "result.rate", bench="write"), "etcd", Text("peer", r"^etcd: (\S+)"))


def outputs(*rates):
    lines = [f'{{"bench":"write","result":{{"rate":{rate}}}}}' for rate in rates]
    return {"ours": "\n".join(["Starting", '{"bench":"read","result":{"rate":1}}', *lines]), "peer": "etcd: 1,000"}


class FiguresTest(unittest.TestCase):
    def test_only_a_ratio_that_is_more_than_the_tolerance_worse_fails(self):
        for unit, expected in [("writes/s", [True, False, False, False]), ("ms", [False, False, False, True])]:
            self.assertEqual([figure(unit).is_worse(outputs(rate), 0.5) for rate in [420, 430, 570, 580]], expected)

    def test_a_missing_result_or_record_is_an_error(self):
        self.assertRaises(MissingFigure, figure("ms").is_worse, outputs(), 0.5)
        self.assertRaises(MissingFigure, figure("ms").is_worse, outputs(500), None)

    def test_recording_replaces_the_row_with_the_median(self):
        page = updated_page(PAGE, [figure("writes/s")], outputs(9000, 1234, 1))
        self.assertEqual(page, PAGE.replace("1 writes/s | etcd: 2 writes/s | 0.5", "1,234 writes/s | etcd: 1,000 writes/s | 1.23"))
        self.assertEqual(recorded_ratios(page), [("Writes", 1.23)])

    def test_the_page_has_exactly_the_figures_of_the_benchmarks(self):
        rows = recorded_ratios((Path(__file__).parents[2] / "docs/performance.md").read_text())
        expected = [(figure.label, bool(figure.peer and figure.is_checked)) for figure in FIGURES]
        self.assertEqual([(label, ratio is not None) for label, ratio in rows], expected)
        self.assertEqual(len(dict(rows)), len(rows))
        self.assertEqual(set().union(*(figure.programs() for figure in FIGURES)), set(PROGRAMS))
