"""The commands that run another program."""

import argparse
import re
import signal
from collections.abc import Sequence
from pathlib import Path
from typing import Any, Final, Literal

from sharedlogkv.cli import argument_types as types
from sharedlogkv.cli.options import scopes
from sharedlogkv.cli.options.command import Command, Parser, UsageError
from sharedlogkv.cli.records import Arguments, Handler
from sharedlogkv.cli.scope import as_folder
from sharedlogkv.cli.terminal import streams
from sharedlogkv.inputs.typed import parse_path

LOCK_TTL_SECONDS: Final = 15
PAUSE_SECONDS: Final = 1
MAX_PAUSE_FACTOR: Final = 10
GRACE_SECONDS: Final = 10

_LOCK_RULES: Final = (
    "The command gets the lock's key in SLKV_LOCK_KEY, and the version of that key in SLKV_FENCING_NUMBER. Signals "
    "reach its whole process group, and its exit status is that of slkv."
)
_RUN_RULES: Final = (
    "The command does not start without its settings. If no replica confirms within half of --timeout that they are "
    "current, a warning tells their age. Then it keeps the last usable ones while the store is away, a "
    "value can't be passed on, or the prefix has no keys. Signals reach it, and its exit status is that of slkv."
)


class LockArguments(Arguments):
    """The arguments of `lock`."""

    key: bytes
    program: Sequence[str]
    cron_seconds: float | None
    wait_seconds: float | None
    ttl_seconds: int


def _add_lock(command: Parser) -> None:
    scopes.add_key(command, metavar="NAME", summary="the lock's keys begin with NAME/lock-")
    _add_program(command, form="lock NAME", default=" (default: hold the lock until interrupted)")
    command.epilog = _LOCK_RULES
    add = command.add_argument
    summary = (
        "for a job that several hosts start every INTERVAL, such as 5m or 1d: one runs it, and the others end silently "
        "with status 0. They do so while the lock is held, and for half of INTERVAL after the job's start"
    )
    add("--cron", dest="cron_seconds", metavar="INTERVAL", type=_parse_interval, help=summary)
    summary = "give up after this time, with status 9; 0 tries once (default: no limit, or 0 with --cron)"
    add("--wait", dest="wait_seconds", metavar="DURATION", type=types.parse_duration, help=summary)
    summary = "free the lock this long after a crash (default: %(default)ss)"
    add("--ttl", dest="ttl_seconds", metavar="TTL", type=types.parse_ttl, default=LOCK_TTL_SECONDS, help=summary)


def _parse_interval(text: str) -> float:
    """Refuse a bare number, which a user of cron may mean as minutes, and cron's own syntax."""
    if not text[:1].isdecimal() or not text[-1:].isalpha() or "*" in text:
        raise argparse.ArgumentTypeError(f"{text!r} must be the shortest time between two runs, such as 5m, 1h or 7d")
    if (seconds := types.parse_duration(text)) < 1:
        raise argparse.ArgumentTypeError(f"{text!r} must be at least 1s")
    return seconds


def _finish_lock(arguments: argparse.Namespace, words: Sequence[str]) -> None:
    _find_program(arguments, words, is_required=arguments.cron_seconds is not None)


class RunArguments(Arguments):
    """The arguments of `run`."""

    prefixes: Sequence[bytes]
    program: Sequence[str]
    folder: Path | None
    on_change: Literal["restart", "none"] | signal.Signals
    pause_seconds: float
    max_pause_seconds: float
    splay_seconds: float
    grace_seconds: float
    has_grace: bool
    allowed: Sequence[str]
    keep_case: bool
    allow_empty: bool
    pass_credentials: bool


def _add_run(command: Parser) -> None:
    summary = "the keys below PREFIX become variables: with app/, app/db/host sets DB_HOST. Of several, the later wins"
    scopes.add_prefix(command, summary=summary, takes_several=True)
    _add_program(command, form="run --prefix PREFIX")
    command.epilog = _RUN_RULES
    add = command.add_argument
    summary = (
        "give the keys as files in this folder instead; all change at once, and other files in it stay as they are"
    )
    add(
        "--dir", dest="folder", metavar="FOLDER", type=lambda text: parse_path(types.parse_location(text)), help=summary
    )
    summary = "after a change: `restart` the command (default), `none`, or with --dir send it a signal such as HUP"
    add("--on-change", metavar="ACTION", type=_parse_action, default="restart", help=summary)
    duration: dict[str, Any] = {"metavar": "DURATION", "type": types.parse_duration}
    summary = f"act when no key has changed for this time (default: {PAUSE_SECONDS}s)"
    add("--pause", dest="pause_seconds", **duration, help=summary)
    summary = f"act after this time even if the changes go on (default: {MAX_PAUSE_FACTOR} times --pause)"
    add("--max-pause", dest="max_pause_seconds", **duration, help=summary)
    summary = "act later by a random time of up to this, so that the copies of a service do not restart together"
    add("--splay", dest="splay_seconds", **duration, default=0.0, help=summary)
    summary = (
        "time between SIGTERM for the command and for its children, which a restart then kills (default: "
        f"{GRACE_SECONDS}s, after which a stop signals only the program that a shell script waits for)"
    )
    add("--grace", dest="grace_seconds", **duration, help=summary)
    summary = (
        "let keys set these variables, as in PORT,'JAVA_*'. Otherwise a key sets no variable that is already set, "
        "and none that steers loaders, interpreters, shells, proxies or TLS, such as PATH and LD_PRELOAD"
    )
    add("--allow", dest="allowed", metavar="NAMES", type=_parse_names, action="extend", default=[], help=summary)
    add("--keep-case", action="store_true", help="do not turn the names of variables into upper case")
    add("--allow-empty", action="store_true", help="start and restart the command even if the prefix has no keys")
    summary = "let the command inherit SLKV_TOKEN, SLKV_TOKEN_FILE, SLKV_CERT_FILE and SLKV_KEY_FILE"
    add("--pass-credentials", action="store_true", help=summary)


def _parse_action(text: str) -> str | signal.Signals:
    if text.lower() in ("restart", "none"):
        return text.lower()
    number = signal.Signals.__members__.get("SIG" + text.upper().removeprefix("SIG"))
    if number is None or number.name in ("SIGKILL", "SIGSTOP"):
        raise argparse.ArgumentTypeError(f"{text!r} must be restart, none, or a signal to handle, such as HUP or USR1")
    return number


def _parse_names(text: str) -> list[str]:
    names = text.replace(",", " ").split()
    if not names or not all(re.fullmatch(r"[A-Za-z0-9_*?]+", name) for name in names):
        raise argparse.ArgumentTypeError(f"{text!r} must be names of variables, not of keys, such as DB_HOST or 'DB_*'")
    return names


def _finish_run(arguments: argparse.Namespace, words: Sequence[str]) -> None:
    _find_program(arguments, words, is_required=True)
    if isinstance(arguments.on_change, signal.Signals) and arguments.folder is None:
        raise UsageError("a signal needs --dir, because the variables of a running process can't change")
    if arguments.folder is not None and (arguments.allowed or arguments.keep_case):
        raise UsageError("--allow and --keep-case are for variables, and with --dir the keys set none")
    pauses = {
        "--pause": arguments.pause_seconds,
        "--max-pause": arguments.max_pause_seconds,
        "--splay": arguments.splay_seconds or None,
    }
    for option, seconds in pauses.items():
        if seconds is not None and arguments.on_change == "none" and arguments.folder is None:
            streams.warn_unused(option, "--on-change none without --dir follows no change")
    has_options = any(word.startswith(("--token-", "--cert-", "--key-")) for word in arguments.connection_words)
    if arguments.pass_credentials and (has_options or arguments.parser.is_plugin):
        streams.note("warning: --pass-credentials passes only variables, not credentials from options or a Secret")
    arguments.has_grace = arguments.grace_seconds is not None
    if not arguments.has_grace:
        arguments.grace_seconds = GRACE_SECONDS
    if arguments.pause_seconds is None:
        arguments.pause_seconds = PAUSE_SECONDS
    if arguments.max_pause_seconds is None:
        arguments.max_pause_seconds = MAX_PAUSE_FACTOR * arguments.pause_seconds
    prefixes = [as_folder(prefix) for prefix in arguments.prefix]
    arguments.prefixes = [prefix for at, prefix in enumerate(prefixes, 1) if prefix not in prefixes[at:]]


def _add_program(command: Parser, *, form: str, default: str = "") -> None:
    summary = f"after `--`: the command and its arguments{default}"
    command.add_argument("program", metavar="COMMAND", nargs="*", default=[], help=summary)
    command.program_hint = f"write the command at the end, after `--`: {form} -- COMMAND"


def _find_program(arguments: argparse.Namespace, words: Sequence[str], *, is_required: bool) -> None:
    """Take the words after the first `--` as the program. argparse may drop a later `--`, which belongs to it."""
    program = words[words.index("--") + 1 :] if "--" in words else []
    is_complete = [word for word in program if word != "--"] == [word for word in arguments.program if word != "--"]
    if not is_complete or (not program and (is_required or "--" in words)):
        raise UsageError(arguments.parser.program_hint)
    if program and arguments.output == "json" and getattr(arguments, "cron_seconds", None) is None:
        streams.warn_unused("--output json", "the output is that of the command")
    arguments.program = program


COMMANDS: Final = (
    Command(
        "run",
        "run a command with the keys of a prefix as variables or files, and restart it when they change",
        Handler("run.command:run_with_settings"),
        RunArguments,
        _add_run,
        _finish_run,
    ),
    Command(
        "lock",
        "run a command while holding a lock",
        Handler("run.lock:run_with_lock"),
        LockArguments,
        _add_lock,
        _finish_lock,
    ),
)
