"""The content of a mirror and the ways to read it, which the asyncio mirror and the blocking one share."""

import abc
import math
import time
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any, TypeAlias, cast

from sharedlogkv.client import checks
from sharedlogkv.client.errors import LogChanged, StoreError
from sharedlogkv.client.model import parse_token, to_key
from sharedlogkv.client.retries import logger

if TYPE_CHECKING:
    from typing_extensions import TypeVar

    Value = TypeVar("Value", default=bytes)  # So a bare `Mirror` has bytes.
else:
    from typing import TypeVar

    Value = TypeVar("Value")

OnChange: TypeAlias = Callable[[dict[str, Value | None]], object]
"""Gets the changed keys, without the prefix, with their new values. A deleted key has None."""


@dataclass(slots=True)
class State:
    """A mirror at one revision. The properties of `MirrorContent` describe the fields.

    Attributes:
        fresh_at: the values include all writes acknowledged before this monotonic time.
        edits: grows with each change of `values`.
    """

    values: dict[str, bytes] = field(default_factory=dict)
    log_id: str = ""
    revision: int = 0
    access_filter: str | None = None
    error: StoreError | None = None
    fresh_at: float = -math.inf
    edits: int = 0

    def includes(self, log_id: str, revision: int) -> bool:
        """Return True if the values are at this revision or a later one. Raises `LogChanged` for another log."""
        if log_id != self.log_id:
            raise LogChanged(
                f"revision {revision} belongs to the log {log_id}, but the mirror shows the log {self.log_id}"
            )
        return revision <= self.revision

    def locate(self, state: str | int) -> tuple[str, int]:
        """Return the log id and the revision of a consistency token, or of a revision of the present log."""
        state = checks.state("state", state)
        return parse_token(state) if isinstance(state, str) else (self.log_id, state)


class MirrorContent(Mapping[str, Value]):
    """A read-only mapping from keys, without the prefix, to values. Reading sends no request.

    A value is decoded each time it is read. If that fails, the read raises a ValueError that names the key.
    """

    def __init__(self, prefix: bytes, decode: Callable[[str], Value] | None) -> None:
        if decode is cast(object, bool):
            raise TypeError('decode=bool would read "off" as True; read a flag with `mirror.is_on(key)`')
        self._prefix = prefix
        self._decode = None if decode is None else checks.function("decode", decode, ("text",))
        self._warnings: dict[str, bytes] = {}

    @abc.abstractmethod
    def _peek(self) -> State:
        """Return the state as it is, even if it is not loaded."""

    @abc.abstractmethod
    def _read(self) -> State:
        """Return the state that a reader may see."""

    def __getitem__(self, key: str) -> Value:
        return self._look_up(self._read().values, key)

    def __contains__(self, key: object) -> bool:
        return _to_name(key) in self._read().values

    def __iter__(self) -> Iterator[str]:
        return iter(tuple(self._read().values))

    def __len__(self) -> int:
        return len(self._read().values)

    def __repr__(self) -> str:
        state, name = self._peek(), type(self).__name__
        return f"<{name} of {len(state.values)} keys at revision {state.revision}>" if state.log_id else f"<new {name}>"

    def copy(self) -> dict[str, Value]:
        """Return the content at one revision."""
        values = self._read().values
        if self._decode is None:
            return cast("dict[str, Value]", values.copy())
        return {key: self._look_up(values, key) for key in values}

    def is_on(self, key: str, default: bool = False) -> bool:
        """Return True for `on`, `true`, `yes` or `1`, and False for `off`, `false`, `no` or `0`, in any letter case.

        Return `default` if the key is missing. Also do so for any other value, with one warning in the log, so that a
        mistyped flag fails no request.
        """
        key, default = _to_name(key), checks.flag("default", default)
        if (raw := self._read().values.get(key)) is None:
            return default
        truth = checks.TRUTH.get(raw.decode("utf-8-sig", "replace").strip().lower())
        if truth is None:
            message = f"the flag {self._name(key)!r} is neither on nor off, so it counts as {default}"
            self._warn_once(f"flag {key}", message, raw)
        return default if truth is None else truth

    @property
    def revision(self) -> int:
        """The revision that the mirror shows."""
        return self._read().revision

    @property
    def staleness_seconds(self) -> float:
        """Upper bound of the lag: the mirror has all writes acknowledged longer ago. Infinite while unknown.

        It grows while the client can't reach a replica, and while the replica can't reach Kafka.
        """
        fresh_at = self._read().fresh_at if self._peek().log_id else -math.inf
        return time.monotonic() - fresh_at

    @property
    def error(self) -> StoreError | None:
        """The reason why the mirror is being loaded again; None at all other times."""
        return self._peek().error

    @property
    def access_filter(self) -> str | None:
        """Identifies the part of the prefix that the caller may read; None if that is the whole prefix."""
        return self._read().access_filter

    def _look_up(self, values: Mapping[str, bytes], key: str) -> Value:
        raw = values[_to_name(key)]
        if self._decode is None:
            return cast(Value, raw)
        if self._decode is cast(object, str) and raw.endswith(b"\n") and raw.count(b"\n") == 1:
            message = f"the value of {self._name(key)!r} ends with a line break; decode=str.strip removes it"
            self._warn_once("line break", message)
        try:
            return self._decode(raw.decode("utf-8-sig"))
        except Exception as error:  # A KeyError would make the key look missing.
            raise ValueError(f"the value of {self._name(key)!r} can't be decoded: {type(error).__name__}") from error

    def _list_changes(self, old: dict[str, bytes], new: dict[str, bytes]) -> dict[str, Value | None]:
        """Return the argument of `on_change`. A value that can't be decoded is logged and left out."""
        changes: dict[str, Value | None] = {}
        for key in sorted({key for key, _ in old.items() ^ new.items()}):
            try:
                changes[key] = self._look_up(new, key) if key in new else None
            except ValueError as error:
                logger.warning("a change is not passed to on_change: %s", error)
        return changes

    def _warn_once(self, subject: str, message: str, value: bytes = b"") -> None:
        """Log one warning for each subject, and repeat it only for another value."""
        if self._warnings.get(subject) != value:
            self._warnings[subject] = value
            logger.warning("%s", message)

    def _log_failed_callback(self, error: BaseException) -> None:
        logger.error("on_change of the mirror of %r has failed", self._name(""), exc_info=error)

    def _name(self, key: str) -> str:
        return to_key(self._prefix) + to_key(key)


def _to_name(key: object) -> Any:
    """Return a key as text. Another type counts as missing, as None in `mirror.get(request.GET.get("name"))`."""
    return to_key(bytes(key)) if isinstance(key, bytes | bytearray | memoryview) else key
