"""Runs the benchmarks of docs/performance.md, and fails if a ratio is 15% worse than the one on that page."""

import argparse
import hashlib
import os
import subprocess
import sys
from pathlib import Path

from catalog import FIGURES, PROGRAMS
from figures import MissingFigure, recorded_ratios, updated_page

ROOT = Path(__file__).resolve().parents[2]
PAGE = ROOT / "docs/performance.md"
TARGET = Path(os.environ.get("CARGO_TARGET_DIR", ROOT / "target")).resolve()
BINARY = Path(os.environ.get("CLUSTER_BIN", TARGET / "dist/cluster")).resolve()


def previous_binary():
    return os.environ.get("CLUSTER_PREVIOUS_BIN") or subprocess.check_output([ROOT / "tests/last-release", "dist"], text=True).strip()


def run(name, directory):
    """Runs a benchmark, and keeps its output only if it has succeeded."""
    print(f"== {name}: {PROGRAMS[name]}", flush=True)
    binary = previous_binary() if name.endswith("-previous") else str(BINARY)
    log = directory / f"{name}.failed"
    with log.open("w") as file:
        options = {"cwd": ROOT, "env": os.environ | {"CLUSTER_BIN": binary}, "stdin": subprocess.DEVNULL, "stdout": file, "stderr": file}
        if subprocess.run(["bash", "-ec", PROGRAMS[name]], check=False, **options).returncode:
            sys.exit(f"the benchmark {name} has failed; see {log}, and continue with --resume")
    return log.rename(directory / name).read_text()


def worse_figures(figures, outputs):
    recorded = dict(recorded_ratios(PAGE.read_text()))
    worse = [figure for figure in figures if figure.is_worse(outputs, recorded.get(figure.label))]
    for figure in worse:
        print(f"{figure.row(outputs)} is worse than the recorded {recorded[figure.label]}", flush=True)
    return worse


def programs_of(figures):
    return [name for name in PROGRAMS if any(name in figure.programs() for figure in figures)]


def parse_arguments():
    parser = argparse.ArgumentParser(prog="tests/benchmarks/run", description=__doc__)
    parser.add_argument("--record", action="store_true", help="write the results to the page instead of checking them")
    parser.add_argument("--resume", action="store_true", help="reuse the results of the benchmarks that this binary has completed")
    parser.add_argument("names", nargs="*", metavar="NAME", help=f"run only these: {', '.join(PROGRAMS)}")
    arguments = parser.parse_args()
    if unknown := set(arguments.names) - set(PROGRAMS):
        parser.error(f"no benchmark is named {min(unknown)}; use one of: {', '.join(PROGRAMS)}")
    if arguments.record and arguments.names:
        parser.error("all figures on the page must come from one build, so --record takes no names")
    if not BINARY.is_file():
        parser.error(f"{BINARY} does not exist; run `deploy/build --train`, or set CLUSTER_BIN")
    return arguments


def main():
    arguments = parse_arguments()
    figures = [figure for figure in FIGURES if not arguments.names or figure.programs() & set(arguments.names)]
    directory = TARGET / "benchmarks" / hashlib.sha256(BINARY.read_bytes()).hexdigest()[:12]
    directory.mkdir(parents=True, exist_ok=True)
    if not arguments.resume:
        for name in programs_of(figures):
            (directory / name).unlink(missing_ok=True)
    outputs = {name: (directory / name).read_text() if (directory / name).exists() else run(name, directory) for name in programs_of(figures)}
    print("\n".join(figure.row(outputs) for figure in figures), flush=True)
    if arguments.record:
        PAGE.write_text(updated_page(PAGE.read_text(), figures, outputs))
    elif worse := worse_figures(figures, outputs):
        print("Measuring those again, because a regression repeats and noise rarely does.", flush=True)
        if worse := worse_figures(worse, {name: run(name, directory) for name in programs_of(worse)}):
            sys.exit(f"ratios that were worse than the recorded ones twice: {len(worse)}; the output is in {directory}")


try:
    main()
except MissingFigure as error:
    sys.exit(str(error))
