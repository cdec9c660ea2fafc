"""The settings of a program. Each is a field of a dataclass, a flag and an environment variable.

    @dataclass(frozen=True)
    class Config:
        http_port: int = declare("8080", in_range(parse_integer, minimum=0, maximum=65535), "port for clients")

This one line also gives `--help` and the manual their entries. A flag takes precedence over its variable. An empty text
counts as not set, because charts write empty variables.
"""

import dataclasses
import math
from collections.abc import Callable, Iterable, Mapping
from functools import partial
from typing import Any, TypeVar, cast

_Value = TypeVar("_Value")
_Number = TypeVar("_Number", int, float)


@dataclasses.dataclass(frozen=True, slots=True)
class Setting:
    """One setting.

    Attributes:
        field: the field of the dataclass.
        variable: the name of the environment variable.
        default: the default value as text; None if the setting is required.
        parse: converts the text, and raises a `ValueError` if it is invalid.
        help: the description for `--help`.
        default_meaning: words for a default that does not explain itself, such as `all` for an empty list.
    """

    field: str
    variable: str
    default: str | None
    parse: Callable[[str], Any]
    help: str
    default_meaning: str

    @property
    def flag(self) -> str:
        """Name of the command-line flag."""
        return "--" + self.field.replace("_", "-")

    def find_text(self, flags: Mapping[str, str | None], environment: Mapping[str, str]) -> str | None:
        """Return the text of the flag, or else of the variable; None if neither is set."""
        return flags[self.field] or environment.get(self.variable) or None


@dataclasses.dataclass(frozen=True, slots=True)
class Problem:
    """A setting that is unusable. `error` is the parser's refusal of `text`; None if a required setting is missing."""

    setting: Setting
    text: str = ""
    error: Exception | None = None


def declare(default: str | None, parse: Callable[[str], _Value], text: str, *, default_meaning: str = "") -> _Value:
    """Return a field of a dataclass, with the attributes of its `Setting`. `text` is the help."""
    metadata = {"default": default, "parse": parse, "help": text, "default_meaning": default_meaning}
    if default is None:
        return cast(_Value, dataclasses.field(metadata=metadata))
    return dataclasses.field(default_factory=partial(parse, default), metadata=metadata)


def list_settings(config: type, *, prefix: str) -> tuple[Setting, ...]:
    """Return the settings that a dataclass declares. The names of their variables begin with `prefix`."""
    declared = (each for each in dataclasses.fields(config) if each.metadata)
    return tuple(Setting(each.name, prefix + each.name.upper(), **each.metadata) for each in declared)


def in_range(parse: Callable[[str], _Number], *, minimum: float, maximum: float = math.inf) -> Callable[[str], _Number]:
    """Return a parser that also refuses numbers outside these limits."""

    def parse_in_range(text: str) -> _Number:
        value = parse(text)
        if not minimum <= value <= maximum:
            limits = f"from {minimum} to {maximum}" if maximum < math.inf else f"{minimum} or more"
            raise ValueError(f"must be {limits}")
        return value

    return parse_in_range


def parse_settings(
    settings: Iterable[Setting],
    flags: Mapping[str, str | None],
    environment: Mapping[str, str],
    *,
    refusals: tuple[type[Exception], ...] = (ValueError,),
) -> tuple[dict[str, Any], list[Problem]]:
    """Return the valid values by field, and the problems of all other settings.

    `flags` has the texts of the command line, by field. `refusals` are the errors with which the parsers refuse a text.
    """
    values, problems = {}, []
    for setting in settings:
        text = setting.find_text(flags, environment) or setting.default
        if text is None:
            problems.append(Problem(setting))
            continue
        try:
            values[setting.field] = setting.parse(text)
        except refusals as error:
            problems.append(Problem(setting, text, error))
    return values, problems


def list_unknown_variables(settings: Iterable[Setting], environment: Mapping[str, str], *, prefix: str) -> list[str]:
    """Return the variables that begin with `prefix`, but belong to no setting."""
    known = {setting.variable for setting in settings}
    return sorted(name for name in environment if name.startswith(prefix) and name not in known)
