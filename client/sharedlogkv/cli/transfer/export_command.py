"""The command `export`. It reads all keys of one revision and checks them, and only then writes to its target."""

import os
import re
from collections.abc import Callable, Iterable, Iterator
from datetime import UTC, datetime
from pathlib import Path
from typing import Final, NamedTuple

from sharedlogkv.cli import plain_data, results
from sharedlogkv.cli.backup.locations import Location
from sharedlogkv.cli.backup.storage import LocalStorage
from sharedlogkv.cli.backup.store_data import protect_data
from sharedlogkv.cli.errors import CommandFailed, ExitStatus
from sharedlogkv.cli.excerpts import format_visibly
from sharedlogkv.cli.files.errors import explain_errors
from sharedlogkv.cli.files.replacement import replace_file
from sharedlogkv.cli.options.export import ExportArguments
from sharedlogkv.cli.past.reading import open_past
from sharedlogkv.cli.plans.allowance import Allowance
from sharedlogkv.cli.plans.question import require_consent
from sharedlogkv.cli.points import describe_point
from sharedlogkv.cli.reads import advise_in_outage
from sharedlogkv.cli.scope import Scope, as_folder
from sharedlogkv.cli.terminal import streams
from sharedlogkv.cli.terminal.progress_bar import count_progress
from sharedlogkv.cli.terminal.text import escape_text, format_count
from sharedlogkv.cli.transfer.collector import Remarks, quote
from sharedlogkv.cli.transfer.folders.target import open_folder_target
from sharedlogkv.cli.transfer.formats import consul, env, json_object
from sharedlogkv.cli.transfer.recognition import recognise_target
from sharedlogkv.cli.transfer.spool import Spool, open_spool
from sharedlogkv.client import Store
from sharedlogkv.client.model import parse_member
from sharedlogkv.client.past.states import State
from sharedlogkv.inputs.typed import parse_path

_WRITERS: Final = {"json": json_object.write, "env": env.write, "consul": consul.write}
_URL: Final = re.compile(r"[A-Za-z][A-Za-z0-9+]*://")
_OUTPUT_BYTES: Final = 1 << 16


class _Outcome(NamedTuple):
    """Numbers of files. `written` includes `replaced`."""

    written: int
    replaced: int = 0
    deleted: int = 0


async def run_export(store: Store, arguments: ExportArguments) -> None:
    """Run `slkv export`."""
    if _URL.match(arguments.target):
        raise CommandFailed("the target must be on this machine; export to `-`, and upload that", ExitStatus.USAGE)
    is_output = Location(LocalStorage(), arguments.target).is_standard_output
    with explain_errors("write", arguments.target):
        format_name = _choose_format(arguments, is_output=is_output)
    if is_output and format_name == "env" and arguments.output == "json":
        streams.warn_unused("--output", "the keys take the output")
    if arguments.target.endswith(".age"):
        plain_data.warn(f"in spite of its name, {arguments.target} will not be encrypted; only a backup can be")
    scope = Scope(as_folder(arguments.prefix or b""), is_prefix=True)
    with open_spool() as items:
        chosen = arguments.consistency
        with advise_in_outage(chosen), open_past(store, scope, chosen, accepts_loss=arguments.accept_doubt) as past:
            state = await past.read_state(arguments.at)
            await _read_keys(state, scope, format_name, items)
        point = describe_point(arguments.at or state.revision, state.revision, now=datetime.now(UTC))
        if not items:
            raise CommandFailed(f"nothing was written: {scope.describe_no_match(f'at {point}')}", ExitStatus.NOT_FOUND)
        if state.doubt and (arguments.prune or (not is_output and parse_path(arguments.target).is_file())):
            problem = "nothing was written, because the target would lose the keys that this state may lack"
            raise CommandFailed(f"{problem}; export it to a new target, without --prune", ExitStatus.HISTORY_GONE)
        if (await Allowance.ask(store)).is_encrypted:
            plain_data.warn_of_copy("the store", "an export; `backup --recipient` encrypts it")
        if is_output:
            _write_output(items, format_name, is_dry_run=arguments.dry_run)
            return
        with explain_errors("write", arguments.target):
            path = parse_path(arguments.target)
            is_folder = format_name == "folder"
            outcome = _write_folder(items, path, arguments) if is_folder else _write_file(items, format_name, arguments)
        what = f"{format_count(len(items), 'key')} of {point} to {escape_text(arguments.target)}"
        line = f"{'Would export' if arguments.dry_run else 'Exported'} {what}: {_describe(outcome)}."
        document = {"target": arguments.target, "format": format_name, "revision": state.revision, "keys": len(items)}
        files = {f"{name}Files": count for name, count in outcome._asdict().items()}
        results.show(arguments, [line], document | files | {"dryRun": arguments.dry_run})


def _describe(outcome: _Outcome) -> str:
    counts = {"new": outcome.written - outcome.replaced, "replaced": outcome.replaced, "deleted": outcome.deleted}
    return ", ".join(format_count(count, f"{kind} file") for kind, count in counts.items() if count) or "no change"


def _choose_format(arguments: ExportArguments, *, is_output: bool) -> str:
    format_name: str = arguments.format or ("json" if is_output else recognise_target(arguments.target))
    path, problem = parse_path(arguments.target), None
    if format_name == "folder" and (is_output or (path.exists() and not path.is_dir())):
        problem = f"{arguments.target} is not a folder; name a folder, or add --format json, env or consul"
    elif format_name != "folder" and not is_output and (arguments.target.endswith("/") or path.is_dir()):
        problem = f"{arguments.target} is a folder; for --format {format_name}, name a file"
    elif format_name != "folder" and arguments.prune:
        problem = "--prune is for a folder; a file is always written as a whole"
    if problem:
        raise CommandFailed(problem, ExitStatus.USAGE)
    return format_name


async def _read_keys(state: State, scope: Scope, format_name: str, items: Spool) -> None:
    """Fill `items` with the names that the format has. Raises `CommandFailed` if it can't hold all keys."""
    start, remarks = 0 if format_name == "consul" else len(scope.name), Remarks()
    first_refusal, refused, leased = "", 0, 0
    with count_progress() as advance:
        async for key, item in state:
            value = parse_member(item, "value")
            if format_name == "env":
                obstacle = env.add_variable(items, key[start:], value, quote(key), remarks)
            else:
                obstacle = consul.find_obstacle(key) if format_name == "consul" else None
                items.add(key[start:], value)
            if obstacle:
                first_refusal, refused = first_refusal or f"the key {quote(key)}: {obstacle}", refused + 1
            leased += bool(item.get("lease"))
            advance()
    if refused:
        others = f" (nor {format_count(refused - 1, 'other key')})" if refused > 1 else ""
        problem = f"nothing was written, because the format {format_name} can't hold {first_refusal}{others}"
        raise CommandFailed(f"{problem}; a folder or a JSON file holds every key")
    remarks.show_remarks()
    if leased:
        streams.note(f"the export lacks the leases of {format_count(leased, 'key')}; an import would make them last")


def _render(items: Spool, format_name: str, advance: Callable[[], None]) -> Iterator[bytes]:
    """Yield the content of a file, in parts that end between characters."""

    def read_items() -> Iterator[tuple[bytes, bytes]]:
        for item in items.read_items():
            yield item
            advance()

    part = bytearray()
    for piece in _WRITERS[format_name](read_items()):
        part += piece
        if len(part) >= _OUTPUT_BYTES:
            yield bytes(part)
            part.clear()
    yield bytes(part)


def _write_output(items: Spool, format_name: str, *, is_dry_run: bool) -> None:
    if is_dry_run:
        streams.note(f"would export {format_count(len(items), 'key')}")
    elif streams.is_terminal():
        for part in _render(items, format_name, lambda: None):
            streams.write("\n".join(map(escape_text, part.decode().split("\n"))).encode())
    else:
        with count_progress(len(items)) as advance:
            for part in _render(items, format_name, advance):
                streams.write(part)


def _write_file(items: Spool, format_name: str, arguments: ExportArguments) -> _Outcome:
    path = parse_path(arguments.target)
    if is_loss := path.is_file() and path.stat().st_size > 0:
        protect_data(path)
        if _has_content(path, _render(items, format_name, lambda: None)):
            return _Outcome(0)
        _ask([(os.fsencode(arguments.target), b"~")], arguments)
    if not arguments.dry_run:
        with replace_file(path) as file, count_progress(len(items)) as advance:
            file.writelines(_render(items, format_name, advance))
    return _Outcome(1, replaced=int(is_loss))


def _has_content(path: Path, parts: Iterable[bytes]) -> bool:
    with path.open("rb") as file:
        return all(file.read(len(part)) == part for part in parts) and not file.read(1)


def _write_folder(items: Spool, path: Path, arguments: ExportArguments) -> _Outcome:
    with open_folder_target(path, is_dry_run=arguments.dry_run) as target:
        with count_progress(len(items)) as advance:
            target.stage(items.read_items(descending=True), advance)
        with count_progress(target.count) as advance:
            target.compare(advance, prunes=arguments.prune)
        if target.backups:
            streams.note(f"--prune keeps {format_count(len(target.backups), 'backup')}, such as {max(target.backups)}")
        if target.losses:
            _ask(target.losses.read_items(), arguments)
        if not arguments.dry_run:
            try:
                with count_progress(target.count) as advance:
                    target.commit(advance)
            finally:
                if target.is_half_done:
                    streams.note(f"{arguments.target} is incomplete, and `import` refuses it; repeat the export")
        if target.stale:
            streams.note(f"{arguments.target} also has files that belong to no key; --prune deletes them")
        replaced = sum(sign == b"~" for _, sign in target.losses.read_items())
        return _Outcome(target.written, replaced, len(target.losses) - replaced)


def _ask(losses: Iterable[tuple[bytes, bytes]], arguments: ExportArguments) -> None:
    """Show the files that would be lost, and return if the command may go on."""
    if arguments.output != "json":
        streams.write_lines(["Plan to replace (~) or delete (-) these files:"])
    for path, sign in losses:
        line = f"{sign.decode()} {format_visibly(path)}"
        if arguments.output != "json":
            streams.write_lines([line])
        elif not arguments.yes:
            streams.note(line)
    if not arguments.yes and not arguments.dry_run:
        require_consent()
