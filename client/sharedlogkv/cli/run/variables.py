"""Keys as environment variables: `db/host`, `db-host`, `db.host` and `DB_HOST` all become `DB_HOST`.

| a key | outcome |
|---|---|
| has a protected name, or one that is already set, and is not allowed | it is left out, with a note |
| has a name that is empty or not printable ASCII | it is left out, with a note |
| shares its variable with a key of a later prefix | the later key wins |
| shares its variable with a key of the same prefix and another value | all keys are refused |
| has a zero byte, or is too large for execve(2) | all keys are refused |

A key of the first two kinds never reaches the command. To leave out one of the last two would take a setting away.
A variable that kubelet has made for a Service does not count as set.
"""

import fnmatch
import os
import sys
from collections.abc import Mapping, Sequence
from typing import Final

from sharedlogkv.cli.errors import CommandFailed
from sharedlogkv.cli.excerpts import format_visibly
from sharedlogkv.cli.run.protected_names import explain_protection
from sharedlogkv.cli.run.service_links import list_service_links
from sharedlogkv.cli.run.settings import Layers, list_changed
from sharedlogkv.cli.terminal import streams
from sharedlogkv.cli.terminal.text import format_size
from sharedlogkv.cli.variable_forms import to_variable_name, to_variable_value

_CREDENTIALS: Final = ("SLKV_TOKEN", "SLKV_TOKEN_FILE", "SLKV_CERT_FILE", "SLKV_KEY_FILE")

_UNIQUE_LENGTH: Final = 8
"""A shorter token may be part of another value by chance."""

_VARIABLE_LIMIT_BYTES: Final = 128 << 10
"""Linux's MAX_ARG_STRLEN with the smallest pages. It includes the name, `=` and a zero byte."""

_TOTAL_LIMIT_BYTES: Final = 6 << 20
"""Linux's bound for arguments and variables, however large the stack is. An old libc reports more."""

_RESERVED_BYTES: Final = 8 << 10
"""For the path of the program, and for the interpreter of a script."""

_POINTER_BYTES: Final = 8
_USE_FILES: Final = "--dir gives keys as files"


def remove_credentials(environ: Mapping[str, str], token: str = "") -> dict[str, str]:
    """Return the environment without the credentials for the store. Programs often log their environment.

    Another variable that contains `token` or SLKV_TOKEN gets a warning. It stays, because the command may need it.
    """
    tokens = {token, environ.get("SLKV_TOKEN", "").strip()} - {""}
    rest = {name: value for name, value in environ.items() if name not in _CREDENTIALS}
    for name, value in rest.items():
        if any(each in value if len(each) >= _UNIQUE_LENGTH else each == value.strip() for each in tokens):
            streams.note(f"warning: the command gets the store's token in {name}; unset it, or pass --pass-credentials")
    return rest


class Variables:
    """See `settings.Target`.

    Args:
        inherited: the command's environment without the keys.
        program: the command's words, which count for the system's limit.
        allowed: patterns of the protected or inherited names that keys may set.
        keeps_case: do not turn names into upper case.
    """

    def __init__(
        self,
        inherited: Mapping[str, str],
        program: Sequence[str],
        *,
        allowed: Sequence[str] = (),
        keeps_case: bool = False,
    ) -> None:
        self.environ = self._inherited = inherited
        self._set_names = inherited.keys() - list_service_links(inherited)
        self._program = program
        self._allowed = allowed
        self._keeps_case = keeps_case
        self._notes: list[str] = []

    def apply(self, layers: Layers) -> list[str]:
        """See `settings.Target`."""
        environ = dict(self._inherited)
        for name, (key, value) in self._choose_keys(layers).items():
            self._check_value(name, key, value)
            environ[name] = os.fsdecode(value)
        self._check_size(environ)
        before, self.environ = self.environ, environ
        return list_changed(_encode(before), _encode(environ))

    def _choose_keys(self, layers: Layers) -> dict[str, tuple[str, bytes]]:
        """Return the quoted key and the value for each variable, and tell which keys are newly left out."""
        keys, notes = dict[str, tuple[str, bytes]](), list[str]()
        for prefix, values in reversed(list(layers.items())):
            overridden = set(keys)
            for rest in sorted(values):
                key, value = f"'{format_visibly(prefix + rest)}'", to_variable_value(values[rest])
                if (name := to_variable_name(rest, keeps_case=self._keeps_case)) is None:
                    notes.append(f"{key} is left out: a variable needs a name in printable ASCII; {_USE_FILES}")
                elif name in overridden:
                    continue
                elif reason := self._explain_refusal(name, value):
                    notes.append(f"{key} is left out: {name} {reason}; to set it, pass --allow {name}")
                elif keys.setdefault(name, (key, value))[1] != value:
                    both = f"{keys[name][0]} and {key}"
                    raise CommandFailed(f"{both} both set {name}, to different values; delete or rename one of them")
        for note in sorted(set(notes).difference(self._notes)):
            streams.note(note)
        self._notes = notes
        return keys

    def _explain_refusal(self, name: str, value: bytes) -> str | None:
        if self._inherited.get(name) == os.fsdecode(value):
            return None
        if any(fnmatch.fnmatchcase(name.upper(), pattern.upper()) for pattern in self._allowed):
            return None
        return explain_protection(name, value) or ("is already set" if name in self._set_names else None)

    def _check_value(self, name: str, key: str, value: bytes) -> None:
        if b"\0" in value:
            raise CommandFailed(f"the value of {key} has a zero byte, which no variable can; {_USE_FILES}")
        if len(name) + len(value) + 2 > _VARIABLE_LIMIT_BYTES and sys.platform == "linux":
            problem = f"{key} has {len(value):,} bytes, and a variable with its name must be below 128Ki"
            raise CommandFailed(f"{problem}; {_USE_FILES}")

    def _check_size(self, environ: Mapping[str, str]) -> None:
        strings = [*self._program, *map("=".join, environ.items())]
        size_bytes = sum(len(os.fsencode(string)) + 1 + _POINTER_BYTES for string in strings)
        limit_bytes = min(os.sysconf("SC_ARG_MAX"), _TOTAL_LIMIT_BYTES) - _RESERVED_BYTES
        if size_bytes > limit_bytes:
            problem = f"the variables need {format_size(size_bytes)}, and the system allows {format_size(limit_bytes)}"
            raise CommandFailed(f"{problem}; choose a narrower prefix; {_USE_FILES}")


def _encode(environ: Mapping[str, str]) -> dict[bytes, bytes]:
    return {os.fsencode(name): os.fsencode(value) for name, value in environ.items()}
