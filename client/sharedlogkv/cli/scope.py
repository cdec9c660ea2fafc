"""The keys that a command is about: one key, or all keys with a prefix."""

from collections.abc import Iterable
from typing import Final, NamedTuple

from sharedlogkv.cli.excerpts import format_visibly

_ADD_PREFIX: Final = "; for the keys that begin with it, add --prefix"


class Scope(NamedTuple):
    """One key, or with `is_prefix` all keys that begin with `name`."""

    name: bytes
    is_prefix: bool

    def covers(self, key: bytes) -> bool:
        """Return whether `key` is one of the keys."""
        return key.startswith(self.name) if self.is_prefix else key == self.name

    @property
    def end(self) -> bytes | None:
        """For one key, the next possible key. With `name` as the prefix, this bound selects the scope in a request."""
        return None if self.is_prefix else self.name + b"\0"

    def describe(self) -> str:
        """Return the words for the keys, such as `the key 'a'`."""
        if not self.is_prefix:
            return f"the key '{format_visibly(self.name)}'"
        return f"the keys with the prefix '{format_visibly(self.name)}'" if self.name else "all keys"

    def describe_no_match(self, when: str = "") -> str:
        """Return the message that no key matches, with a hint about the usual mistakes.

        Args:
            when: follows the statement, such as `at revision 7`.
        """
        name = format_visibly(self.name)
        statement = f"no key {'begins with' if self.is_prefix else 'is named'} '{name}'" if name else "there is no key"
        return " ".join(filter(None, (statement, when))) + (self.suggest() or ("" if self.is_prefix else _ADD_PREFIX))

    def describe_spread(self, keys: Iterable[bytes]) -> str | None:
        """Return a warning if a prefix such as `app` looks like one folder, but some of `keys` are in `app-prod/`."""
        folder, stray, has_folders = as_folder(self.name), None, False
        for key in keys if folder != self.name else ():
            stray = stray or (None if key.startswith(folder) else key)
            has_folders = has_folders or b"/" in key[len(self.name) :]
            if stray and has_folders:
                name = format_visibly(self.name)
                return f"the prefix '{name}' also covers '{format_visibly(stray)}'; for one folder, write '{name}/'"
        return None

    def suggest(self) -> str:
        """Return a hint for a name that matches no key, beginning with `; `. It is empty if the name looks right."""
        if b"*" in self.name or b"?" in self.name:
            return "; there are no wildcards, and --prefix takes plain text"
        if not self.is_prefix and self.name.endswith(b"/"):
            return _ADD_PREFIX
        return "; a leading / is part of the name" if self.name.startswith(b"/") else ""


ALL_KEYS: Final = Scope(b"", is_prefix=True)


def as_folder(prefix: bytes) -> bytes:
    """Return the prefix below which names are put: `app` means `app/`, so that it does not cover `apple`.

    A prefix that ends with another separator stays as it is, such as `app:` or `app.`.
    """
    return prefix if not prefix or prefix[-1] in b"/:._-|=" else prefix + b"/"
