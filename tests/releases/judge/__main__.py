"""Selects a test. The script `run` describes them."""

import argparse
import sys

import broken
import good

parser = argparse.ArgumentParser(prog="tests/releases/judge/run")
tests = parser.add_subparsers(required=True)

of_broken = tests.add_parser("broken")
of_broken.add_argument("names", nargs="*", help="the defects or single cases to try, or none for all defects")
of_broken.add_argument("--all", action="store_true", help="try all sixteen variants of each")
of_broken.add_argument("--at-once", type=int, default=4, help="the number of stacks that run at the same time")
of_broken.set_defaults(test=broken.run)

of_good = tests.add_parser("good")
of_good.add_argument("--releases", type=int, default=200)
of_good.add_argument("--seed", type=int, default=1)
of_good.set_defaults(test=good.run)

options = parser.parse_args()
sys.stdout.reconfigure(line_buffering=True)
failures = options.test(options)
print(*failures, sep="\n", file=sys.stderr)
sys.exit(1 if failures else 0)
