"""The settings of a file: which of them were used, the files that they name, and their problems."""

import re
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from typing import Final

from sharedlogkv.inputs.files import Content, UnusableFile

_QUOTED: Final = re.compile(r"([\"']).*\1")
_SECRET_NAME: Final = re.compile(r"\.(password|passphrase|secret)$")
_REFERENCE: Final = re.compile(r"\$\{[A-Za-z_][\w.-]{2,}(?::[^{}]*)?\}")
_PLACEHOLDER: Final = re.compile(
    r"\{\{ *[A-Za-z.][\w .-]{2,}\}\}|(?:^|[/,])(?:<[A-Za-z][\w .-]{2,}>|\{[A-Za-z][\w .-]{2,}\})(?:$|[/:.])|^\*{3,}$"
)
"""Matches `{{ API_KEY }}`, `<password>`, `{YOUR.HOST}:9093` and `********`, and hardly any generated password."""


@dataclass(frozen=True, slots=True)
class Setting:
    """A setting of the file, or with `is_option` an option of its `sasl.jaas.config`. `line` counts from 1."""

    name: str
    value: str = field(repr=False)
    line: int
    is_option: bool = False

    def __str__(self) -> str:
        return f"the option {self.name} of sasl.jaas.config" if self.is_option else self.name


class BadSetting(Exception):
    """A setting can't be honoured. `complaint` continues a sentence that begins with the setting's name."""

    def __init__(self, setting: Setting, complaint: str) -> None:
        super().__init__(f"line {setting.line}: {setting} {complaint}")
        self.setting = setting


def base_name(path: str) -> str:
    """Return the key of a file in a Secret: the last part of its path, with `_` for each forbidden character."""
    return re.sub(r"[^-._A-Za-z0-9]", "_", re.split(r"[/\\]", path)[-1])


class Settings:
    """The settings of one file. Of two settings with one name, the later counts, as in Kafka's clients."""

    def __init__(self, settings: Iterable[Setting], read: Callable[[str], Content]) -> None:
        self._settings: dict[tuple[str, bool], Setting] = {}
        self._used: set[Setting] = set()
        self._problems: dict[Setting, str] = {}
        self._paths: dict[str, str] = {}  # by base name
        self._read = read
        self.add(settings)

    def add(self, settings: Iterable[Setting]) -> None:
        """Add further settings, or options."""
        self._settings |= {(setting.name, setting.is_option): setting for setting in settings}

    def peek(self, name: str, *, is_option: bool = False) -> Setting | None:
        """Return a setting, also an empty one. It does not count as used."""
        return self._settings.get((name, is_option))

    def take(self, *names: str, is_option: bool = False) -> Setting | None:
        """Return the last setting that has a value and one of these names, which are synonyms."""
        found = [setting for name in names if (setting := self.peek(name, is_option=is_option)) and setting.value]
        if not found:
            return None
        setting = max(found, key=lambda each: each.line)
        self._used.add(setting)
        if not is_option and _QUOTED.fullmatch(setting.value) and not _SECRET_NAME.search(setting.name):
            self.report(BadSetting(setting, "has quotation marks around its value; remove them"))
        if setting.name == "sasl.jaas.config":  # Its options are checked one by one.
            return setting
        if _REFERENCE.search(setting.value):
            complaint = "refers to a config provider or a variable, which are not supported; write the value itself"
            self.report(BadSetting(setting, complaint))
        elif _PLACEHOLDER.search(setting.value):
            self.report(BadSetting(setting, "still has a placeholder; replace it with your value"))
        return setting

    def take_option(self, *names: str) -> Setting | None:
        """Return an option of `sasl.jaas.config`, as `take` does."""
        return self.take(*names, is_option=True)

    def take_if_valid(self, name: str, pattern: str, *, is_option: bool = False) -> str | None:
        """Return a value in lower case if it matches. Any other value is left over, because the default may serve."""
        setting = self.peek(name, is_option=is_option)
        if setting is None or not re.fullmatch(pattern, setting.value.lower()):
            return None
        self._used.add(setting)
        return setting.value.lower()

    def read_file(self, setting: Setting, path: str | None = None) -> Content:
        """Return the file that a setting names. The default path is its value."""
        path = setting.value if path is None else path
        if "-----BEGIN" in path or len(path) > 512 or not path.isprintable() or not base_name(path).strip("."):
            raise BadSetting(setting, "must be the path of a file")
        if self._paths.setdefault(base_name(path), path) != path:
            raise BadSetting(
                setting, f"names a second file {base_name(path)}; rename it, because a Secret has no folders"
            )
        with blame(setting):
            return self._read(path)

    def report(self, problem: BadSetting) -> None:
        """Record a problem. Further problems of the same setting follow from the first, and are left out."""
        self._problems.setdefault(problem.setting, str(problem))

    @contextmanager
    def collect(self) -> Iterator[None]:
        """Record a `BadSetting` of the block, and go on after the block."""
        try:
            yield
        except BadSetting as problem:
            self.report(problem)

    @property
    def unused(self) -> list[Setting]:
        """The settings and options that `take` has not returned, in the order of the file."""
        return sorted((each for each in self._settings.values() if each not in self._used), key=lambda each: each.line)

    @property
    def problems(self) -> list[str]:
        """The recorded problems, in the order of the file."""
        return [self._problems[setting] for setting in sorted(self._problems, key=lambda each: each.line)]

    @property
    def paths(self) -> tuple[str, ...]:
        """The paths that were read."""
        return tuple(self._paths.values())


@contextmanager
def blame(setting: Setting) -> Iterator[None]:
    """Turn an `UnusableFile` of the block into a problem of this setting."""
    try:
        yield
    except UnusableFile as error:
        raise BadSetting(setting, f"can't be used: {error}") from error


def value_of(setting: Setting | None) -> str | None:
    """Return the value of a setting that may be absent."""
    return None if setting is None else setting.value
