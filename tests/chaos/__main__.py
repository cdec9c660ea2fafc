"""`make chaos`: breaks replicas, brokers and the network, and checks that every promise of a store holds.

    python -m tests.chaos prepare                            build the checkers and the clock library (needs Go, gcc)
    python -m tests.chaos run --seconds 1800                 run all nemeses in rounds for half an hour
    python -m tests.chaos run --seed 7 --nemesis race        run one nemesis once, with the requests of seed 7
    python -m tests.chaos run --beside b905986               with replicas of an earlier release among the others
    python -m tests.chaos run --encrypted                    on an encrypted topic; each restart switches the key
    python -m tests.chaos check FOLDER/history.jsonl         check a recorded history again

`run` works inside `testbed sh`, in a testbed with `--brokers 3 --hosts 4`. The same seed gives the same requests and
the same faults. Their timing, and so the result, may differ.

A run leaves these files in build/chaos/MODE-SEED/, beside the output of each replica:

| file | content |
|---|---|
| `breaches.txt` | all breaches; the output shows only the first ones |
| `history.jsonl` | the requests to single keys; a key that is not linearizable also gets a drawing for a browser |
| `observations.json` | the transactions, lists, lease requests and watch lines |
| `etcd/GROUP/` | the validator's input for one group of keys, `validator.log`, and after a failure `history.html` |
| `etcd-traffic/ROUND.json`, `etcd/grpc-ROUND/` | one round of etcd's traffic, and the validator's files for it |
"""

import argparse
import asyncio
import os
import random
import shlex
import sys
import time
from collections.abc import Callable
from dataclasses import replace
from pathlib import Path

from sharedlogkv_replica.core.writes.write_mode import WriteMode
from tests.chaos import linearizability, wall_clock
from tests.chaos.answers import check_answers
from tests.chaos.history import operations, read
from tests.chaos.lost_writes.nemeses import LOSS_NEMESES, choose_losses
from tests.chaos.lost_writes.run import run_losses
from tests.chaos.nemeses.table import NEMESES
from tests.chaos.nemesis_runner import Report
from tests.chaos.releases import name_releases
from tests.chaos.robustness import validator
from tests.chaos.run import Options, choose, run
from tests.upgrade.releases import Release
from tools.replica_program import replica_program

RESULTS = Path("build/chaos")
_SHOWN = 20


def main() -> int:
    """Run the command line, and return the exit status."""
    options = _parser().parse_args()
    status: int = options.act(options)
    return status


def _prepare(options: argparse.Namespace) -> int:
    linearizability.build()
    validator.build()
    if not options.checkers:
        wall_clock.build()
    return 0


def _check(options: argparse.Namespace) -> int:
    verdict = linearizability.check_linearizability(options.history)
    validation = validator.validate(sorted(options.history.parent.glob(f"{validator.FOLDER_NAME}/*")))
    events = read(options.history)
    answers = name_releases(check_answers(operations(events), events), events)
    return _tell([*verdict.failures, *validation.failures, *answers])


def _run(options: argparse.Namespace) -> int:
    if "TESTBED" not in os.environ or "SLKV_KAFKA" not in os.environ:
        print("chaos: use `make chaos`, which starts a testbed, because this program breaks brokers", file=sys.stderr)
        return 2
    begin = time.monotonic()

    def say(what: str) -> None:
        print(f"{time.monotonic() - begin:6.1f} s  {what}", flush=True)

    seed = options.seed if options.seed is not None else random.SystemRandom().randrange(1 << 32)
    say(f"seed {seed}: `make chaos SEED={seed}` repeats this run")
    common = Options(
        testbed=os.environ["TESTBED"],
        bootstrap_servers=os.environ["SLKV_KAFKA"],
        folder=options.folder,
        seed=seed,
        seconds=options.seconds,
        write_mode=WriteMode(options.write_mode),
        nemeses=options.nemesis,
        recreation=not options.no_recreation,
        clients=options.clients,
        program=options.program or replica_program(),
        earlier_program=options.beside.replica_program() if options.beside else (),
        is_encrypted=options.encrypted,
        say=say,
    )
    try:
        others, losses = split_nemeses(common)
    except ValueError as error:
        print(f"chaos: {error}", file=sys.stderr)
        return 2

    def finish(report: Report) -> int:
        (report.folder / "breaches.txt").write_text("".join(f"{breach}\n" for breach in report.breaches))
        say(f"seed {seed}; history, drawings and output of the replicas are in {report.folder}")
        return conclude(report, say=say)

    status = finish(asyncio.run(run(replace(common, nemeses=others)))) if others else 0
    if losses and not status:  # after a breach, a broker may still be broken
        status = finish(asyncio.run(run_losses(replace(common, nemeses=losses))))
    return status


def split_nemeses(options: Options) -> tuple[list[str], list[str]]:
    """Return the names of the nemeses that lose no write, and of those that do. Each kind has a run of its own.

    Raises:
        ValueError: encryption, or a nemesis that `options` names, does not work with the other options.
    """
    if options.is_encrypted and (options.earlier_program or options.write_mode is WriteMode.READ_ONLY):
        raise ValueError("--encrypted needs replicas that write, and no --beside")
    may_lose = options.write_mode is WriteMode.LEADER and not options.earlier_program
    if not options.nemeses:
        losses = choose_losses(is_short_run=options.seconds is None) if may_lose else []
        return [nemesis.name for nemesis in choose(options)], list(losses)
    for name in options.nemeses:
        if name in LOSS_NEMESES and not may_lose:
            raise ValueError(f"{name} needs the write mode Leader, and no --beside")
        if name in NEMESES and options.write_mode not in NEMESES[name].write_modes:
            raise ValueError(f"{name} does not work in the write mode {options.write_mode.value}")
    others = [name for name in options.nemeses if name in NEMESES]
    return others, [name for name in options.nemeses if name in LOSS_NEMESES]


def conclude(report: Report, *, say: Callable[[str], None]) -> int:
    """Print the results of a run, and return the exit status. It is 0 if no promise was broken."""
    for line in report.summary():
        say(line)
    return _tell(report.breaches)


def _tell(breaches: list[str]) -> int:
    for breach in breaches[:_SHOWN]:
        print(f"BREACH: {breach}", file=sys.stderr)
    if len(breaches) > _SHOWN:
        print(f"... and {len(breaches) - _SHOWN} more", file=sys.stderr)
    print("no breach" if not breaches else f"{len(breaches)} breaches")
    return 1 if breaches else 0


def _parser() -> argparse.ArgumentParser:
    raw = argparse.RawDescriptionHelpFormatter
    parser = argparse.ArgumentParser(prog="python -m tests.chaos", description=__doc__, formatter_class=raw)
    actions = parser.add_subparsers(required=True, metavar="COMMAND")
    prepare = actions.add_parser("prepare", help="build the checkers and the clock library")
    prepare.add_argument("--checkers", action="store_true", help="build only the checkers, which need no gcc")
    prepare.set_defaults(act=_prepare)
    check = actions.add_parser("check", help="check a recorded history")
    check.add_argument("history", type=Path, metavar="FILE")
    check.set_defaults(act=_check)
    start = actions.add_parser("run", help="run the nemeses, and check the results")
    start.add_argument("--seed", type=int, help="seed of an earlier run, to repeat it (default: a random one)")
    start.add_argument("--seconds", type=float, help="duration (default: run each nemesis of the short run once)")
    start.add_argument(
        "--nemesis",
        action="append",
        default=[],
        choices=[*NEMESES, *LOSS_NEMESES],
        help="run only this nemesis; may be repeated",
    )
    modes = [mode.value for mode in WriteMode]
    start.add_argument("--write-mode", default="Leader", choices=modes, help="default: Leader")
    start.add_argument("--encrypted", action="store_true", help="encrypt the topic and the backups")
    start.add_argument("--no-recreation", action="store_true", help="do not delete the topic at the end")
    start.add_argument("--clients", type=int, default=10, help="number of concurrent clients (default: 10)")
    start.add_argument("--program", type=shlex.split, help="command that starts a replica (default: the compiled one)")
    start.add_argument("--beside", type=Release, metavar="COMMIT", help="an earlier release for one or two replicas")
    start.add_argument("--folder", type=Path, default=RESULTS, help=f"folder for the results (default: {RESULTS})")
    start.set_defaults(act=_run)
    return parser


if __name__ == "__main__":
    sys.exit(main())
