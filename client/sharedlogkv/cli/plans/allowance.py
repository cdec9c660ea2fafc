"""The writes that a store accepts from the caller. A plan is checked against them before its first write."""

from dataclasses import dataclass
from typing import Final, Self

from sharedlogkv.cli.errors import CommandFailed, ExitStatus
from sharedlogkv.cli.excerpts import format_visibly
from sharedlogkv.cli.plans.plan import Plan
from sharedlogkv.cli.terminal.text import format_count
from sharedlogkv.client import Store
from sharedlogkv.client.key_ranges import KeyRange
from sharedlogkv.client.model import Json, parse_member
from sharedlogkv.client.plans import ask_rights
from sharedlogkv.client.restores import read_status

_ALL_KEYS: Final = KeyRange(b"", None)


@dataclass(frozen=True, slots=True)
class Allowance:
    """The answer of `GET /v1/whoami`. The defaults stand for a replica that is too old to tell.

    Attributes:
        write_mode: `Leader`, `Leaderless` or `ReadOnly`.
        writable: the keys that the caller may write.
        value_limit_bytes: the largest value, and the largest body of a transaction; None if it is unknown.
        store_name: the name that the store's backups have.
        is_encrypted: True if the store's log is encrypted.
    """

    write_mode: str = "Leader"
    writable: tuple[KeyRange, ...] = (_ALL_KEYS,)
    value_limit_bytes: int | None = None
    store_name: str = ""
    is_encrypted: bool = False

    @classmethod
    async def ask(cls, store: Store) -> Self:
        """Ask a replica. Raises the errors of the client."""
        if (answer := await ask_rights(store)) is None:
            return cls()
        writable = tuple(map(_parse_range, answer["write"]))
        is_encrypted, may_read_status = answer.get("encrypted", False), answer.get("monitor", False)
        if not is_encrypted and may_read_status:  # release 0.4.0 tells it only there
            is_encrypted = bool((await read_status(store)).get("encryption"))
        return cls(answer["writeMode"], writable, answer.get("valueLimitBytes"), answer.get("store", ""), is_encrypted)

    def find_obstacle(self, plan: Plan, max_deletions: int | None) -> CommandFailed | None:
        """Return why the store or the option `--max-deletions` would refuse the plan, or a part of it."""
        if max_deletions is not None and (count := plan.counts["deleted"]) > max_deletions:
            problem = f"the plan deletes {format_count(count, 'key')}, and --max-deletions is {max_deletions}"
            return CommandFailed(problem, ExitStatus.CONDITION_FAILED)
        if self.write_mode == "ReadOnly":
            return CommandFailed("the store has writeMode ReadOnly; write through the program that fills its topic")
        if self.write_mode != "Leader":
            problem = f"a store with writeMode {self.write_mode} can't check that a key is still as the plan shows it"
            return CommandFailed(f"{problem}; use writeMode Leader, or write each key with `put`")
        if _ALL_KEYS in self.writable:
            return None
        forbidden = (write.key for write in plan if not any(write.key in keys for keys in self.writable))
        if (first := next(forbidden, None)) is None:
            return None
        others = sum(1 for _ in forbidden)
        keys = f"'{format_visibly(first)}'" + (f" and {format_count(others, 'other key')}" if others else "")
        return CommandFailed(f"the user may not write {keys}; have its rules changed", ExitStatus.ACCESS_DENIED)


def _parse_range(document: Json) -> KeyRange:
    has_end = "end" in document or "endBase64" in document
    return KeyRange(parse_member(document, "start"), parse_member(document, "end") if has_end else None)
