"""Checks the types of arguments before anything is sent. Messages name the argument and the type, never the value.

Earlier releases checked no types. A form that gave the right result there is still accepted. For example,
an id, a token or a number may have been stored as a value, and so be bytes.
"""

import contextlib
import inspect
import os
from collections.abc import Callable, Iterable
from typing import Any, Final, NoReturn, SupportsFloat, SupportsInt, TypeVar

from sharedlogkv.inputs.typed import parse_whole_seconds

_T = TypeVar("_T")

TRUTH: Final = {
    **dict.fromkeys(("on", "true", "yes", "1"), True),
    **dict.fromkeys(("off", "false", "no", "0"), False),
}

_VALUE_ADVICE: Final = {
    bool: 'write a flag as "on" or "off"',
    dict: "use json.dumps(value)",
    list: "use json.dumps(value)",
    type(None): 'delete the key, or write ""',
}


def refuse(name: str, given: object, expected: str, advice: str = "") -> NoReturn:
    """Raise the TypeError for the argument `name`."""
    kind = "None" if given is None else type(given).__name__
    raise TypeError(f"{name} must be {expected}, not {kind}" + (f"; {advice}" if advice else ""))


def optional(check: Callable[[str, Any], _T], name: str, given: object) -> _T | None:
    """Return None for None, and otherwise the result of `check`."""
    return None if given is None else check(name, given)


def key(name: str, given: object, advice: str = "") -> str | bytes:
    """Return a key or a prefix. A buffer is copied, so that a retry sends the same bytes."""
    if isinstance(given, str | bytes):
        return given
    if isinstance(given, bytearray | memoryview):
        return bytes(given)
    refuse(name, given, "str or bytes", advice)


def prefix(name: str, given: object) -> str | bytes:
    """Return a prefix or a bound of a range. A number, such as a year, stands for its digits."""
    if isinstance(given, int) and not isinstance(given, bool):
        return str(given)
    return key(name, given, '"" means all keys' if given is None else "")


def value(name: str, given: object) -> str | bytes:
    """Return the value of a key."""
    return key(name, given, _VALUE_ADVICE.get(type(given), "convert it, for example with str(value)"))


def text(name: str, given: object) -> str:
    """Return a string."""
    if not isinstance(given := _decode(given), str):
        refuse(name, given, "str")
    return given


def lease_id(name: str, given: object) -> str:
    """Return the id of a lease."""
    if not isinstance(given := _decode(given), str):
        refuse(name, given, "the id of a lease as str", "pass `lease.id`" if hasattr(given, "id") else "")
    return given


def flag(name: str, given: object) -> bool:
    """Return a truth value. Text must mean true, because Python takes "false" or a misplaced prefix as true."""
    if given and isinstance(word := _decode(given), str | os.PathLike) and not TRUTH.get(str(word).lower()):
        refuse(name, given, "True or False")
    return bool(given)


def integer(name: str, given: object, advice: str = "") -> int:
    """Return a whole number. `NO_VERSION` stays the same object."""
    if isinstance(given, bool) or not isinstance(given, SupportsInt) or not _is_whole(given):
        refuse(name, given, "int", advice)
    return given if isinstance(given, int) else int(given)


def version(name: str, given: object) -> int:
    """Return a version. "0" is refused, because `NO_VERSION` prints so too."""
    if (number := revision(name, given)) == 0 and isinstance(_decode(given), str):
        refuse(name, given, "int")
    return number


def revision(name: str, given: object) -> int:
    """Return a revision, also from its digits."""
    if given is False:  # as from `exists and version`
        return 0
    if isinstance(digits := _decode(given), str) and digits.isdecimal():
        return int(digits)
    field = next((field for field in ("version", "revision") if hasattr(given, field)), None)
    return integer(name, given, f"pass its `.{field}`" if field else "")


def state(name: str, given: object) -> int | str:
    """Return a revision or a consistency token."""
    return text(name, given) if isinstance(given, str | bytes) else revision(name, given)


def ttl_seconds(name: str, given: object) -> int:
    """Return a time to live, also from the text that the HTTP API takes."""
    if isinstance(duration := _decode(given), str):
        with contextlib.suppress(ValueError):
            return parse_whole_seconds(duration)
    return integer(name, given, "give whole seconds")


def seconds(name: str, given: object) -> float:
    """Return a duration."""
    if not isinstance(given, SupportsFloat):
        refuse(name, given, "a number of seconds")
    return given if isinstance(given, int) else float(given)


def function(name: str, given: _T, parameters: tuple[str, ...]) -> _T:
    """Return a callback that takes these parameters. A mismatch would otherwise show only at its first call."""
    if not callable(given):
        refuse(name, given, "a function")
    try:
        inspect.signature(given).bind(*parameters)
    except TypeError as error:
        raise TypeError(f"{name} is called as {name}({', '.join(parameters)}): {error}") from None
    except ValueError:
        pass  # Many built-in functions have no signature.
    return given


def sequence(name: str, given: Iterable[_T], kinds: tuple[type, ...]) -> tuple[_T, ...]:
    """Return the members of an iterable, which must be instances of `kinds`."""
    expected = " or ".join(kind.__name__ for kind in kinds)
    if not hasattr(given, "__iter__"):
        refuse(name, given, f"a list of {expected}", "put it in brackets" if isinstance(given, kinds) else "")
    members = tuple(given)
    for index, member in enumerate(members):
        if not isinstance(member, kinds):
            refuse(f"{name}[{index}]", member, expected)
    return members


def _is_whole(number: SupportsInt) -> bool:
    try:
        return number == int(number)
    except (OverflowError, ValueError):  # infinite, or NaN
        return False


def _decode(given: object) -> object:
    return given.decode(errors="replace") if isinstance(given, bytes | bytearray) else given
