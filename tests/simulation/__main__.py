"""`make simulate-replicas`: runs whole stores in virtual time, with faults that a seed chooses, and judges them.

    python -m tests.simulation --seconds 600     random seeds for ten minutes, on all processors
    python -m tests.simulation --seed 7          the run of one seed; its files stay in build/simulation/7/
    python -m tests.simulation --seconds 900 --choose     also replace the fixed seeds by the best of these runs

The same seed gives the same run, byte for byte, until the code or the version of Python changes.
"""

import argparse
import itertools
import os
import platform
import random
import shutil
import sys
import time
from collections import Counter
from pathlib import Path

from tests.chaos import linearizability
from tests.chaos.robustness import validator
from tests.simulation.fixed_seeds import choose_seeds, read_seeds, write_seeds
from tests.simulation.rare_states import DRAWN, GOALS
from tests.simulation.run import Outcome, simulate_all

_RESULTS = Path("build/simulation")
_SHOWN_BREACHES = 3
_SHOWN_CHARACTERS = 3000


def main() -> int:
    """Run the command line, and return the exit status."""
    options = _parser().parse_args()
    if not (linearizability.PROGRAM.exists() and validator.PROGRAM.exists()):
        sys.exit("the checkers are missing; build them with `python -m tests.chaos prepare`")
    deadline = time.monotonic() + options.seconds
    chance = random.SystemRandom()
    random_seeds = (chance.randrange(1 << 32) for _ in itertools.count())
    seeds = options.seed or itertools.takewhile(lambda _: time.monotonic() < deadline, random_seeds)
    if options.choose:
        seeds = itertools.chain(read_seeds(), seeds)
    outcomes, counts = [], Counter[str]()
    for outcome in simulate_all(seeds, options.jobs, options.folder):
        outcomes.append(outcome)
        counts.update(outcome.counts)
        _tell(outcome)
        if not outcome.breaches and not options.seed:
            shutil.rmtree(outcome.folder)
    failed = [outcome for outcome in outcomes if outcome.breaches]
    seconds, cpu_seconds = sum(outcome.seconds for outcome in outcomes), sum(os.times()[:4])
    print("reached: " + "; ".join(f"{kind}: {count}" for kind, count in sorted(counts.items())))
    print(f"{len(outcomes)} seeds, {seconds:.0f} virtual s, {seconds / cpu_seconds:.1f} for each second of CPU time")
    print("\n".join(f"FAILED: {outcome.command}" for outcome in failed) or "no breach")
    if options.choose and not failed:
        _replace_fixed_seeds(outcomes)
    return 1 if failed else 0


def _replace_fixed_seeds(outcomes: list[Outcome]) -> None:
    chosen = choose_seeds(outcomes)
    write_seeds(chosen)
    print(f"chose {len(chosen)} seeds, which take {sum(each.cpu_seconds for each in chosen):.0f} s of CPU time")
    for goal in GOALS:
        if (count := sum(goal in each.counts for each in chosen)) < (1 if goal in DRAWN else 2):
            print(f"only {count} of them reach: {goal}; search for longer")


def _tell(outcome: Outcome) -> None:
    result = f"{len(outcome.breaches)} breaches" if outcome.breaches else "ok"
    print(
        f"seed {outcome.seed}: {outcome.settings.summary}, {outcome.seconds:.0f} s, trace {outcome.trace}: {result}",
        flush=True,
    )
    for breach in outcome.breaches[:_SHOWN_BREACHES]:
        print(f"  BREACH: {breach[:_SHOWN_CHARACTERS]}")
    if outcome.breaches:
        print(f"  `{outcome.command}` repeats this run, with Python {platform.python_version()}")
        print(f"  its files are in {outcome.folder}", flush=True)


def _parser() -> argparse.ArgumentParser:
    raw = argparse.RawDescriptionHelpFormatter
    parser = argparse.ArgumentParser(prog="python -m tests.simulation", description=__doc__, formatter_class=raw)
    parser.add_argument("--seed", type=int, nargs="+", help="run only these seeds (default: random ones)")
    parser.add_argument("--seconds", type=float, default=60, help="real time for random seeds (default: 60)")
    parser.add_argument("--choose", action="store_true", help="choose the fixed seeds anew, unless a run fails")
    parser.add_argument("--jobs", type=int, default=os.cpu_count(), help="runs at a time (default: one per processor)")
    parser.add_argument("--folder", type=Path, default=_RESULTS, help=f"for the files of runs (default: {_RESULTS})")
    return parser


if __name__ == "__main__":
    sys.exit(main())
