"""The settings of a store's topic: those that safety needs, and those that only help (ADR 35).

The operator, the replicas and `check-kafka` judge a topic by this one table.

- If Kafka reports a sufficient value, the store uses it, even if Kafka refuses to change it.
- If Kafka reports an insufficient value of a needed setting, the operator corrects it or refuses the topic.
- If Kafka does not report a needed setting, the user must declare its value. A reported value overrides a declaration.
- If a helpful setting is insufficient or not reported, the store runs, and a condition states the cost.
"""

import enum
from collections.abc import Collection, Mapping
from dataclasses import dataclass
from typing import Final

CLEANUP_POLICY: Final = "cleanup.policy"
TIMESTAMP_TYPE: Final = "message.timestamp.type"
MIN_COMPACTION_LAG: Final = "min.compaction.lag.ms"
MIN_ISR: Final = "min.insync.replicas"
UNCLEAN_ELECTION: Final = "unclean.leader.election.enable"
MAX_MESSAGE_BYTES: Final = "max.message.bytes"
DELETE_RETENTION: Final = "delete.retention.ms"
SEGMENT_TIME: Final = "segment.ms"

_MINUTE_MS: Final = 60_000
_HOUR_MS: Final = 60 * _MINUTE_MS
_DAY_MS: Final = 24 * _HOUR_MS
_MAX_DIGITS: Final = 19  # of Kafka's type `long`

ReportedConfig = Mapping[str, str | None]
"""Settings as Kafka reports them. It hides a setting by leaving it out, or by giving it no value."""


class SettingsRefused(Exception):
    """Kafka refuses settings, or the replication factor. Each program's error class for this derives from this one."""


class Need(enum.Enum):
    """The stores that break a guarantee without a setting."""

    EVERY_STORE = enum.auto()
    WRITERS = enum.auto()  # the write modes Leader and Leaderless
    NO_STORE = enum.auto()


class Rule(enum.Enum):
    """The values that are as good as a given value. A member's value follows that value in messages."""

    EQUAL = ""
    AT_LEAST = " or more"
    AT_MOST = " or less"


@dataclass(frozen=True, slots=True)
class Setting:
    """A row of the table.

    Attributes:
        name: Kafka's name.
        need: the stores that need it.
        rule: how values compare.
        choices: the value for a new topic, and then the values to try if Kafka refuses it.
        broker_setting: the broker's setting that holds its default (Kafka's documentation, "Topic Configs"). None if
            the default must not be relied on.
        minimum: the least value that safety needs, if that is not the first choice.
        risk: the consequence if a needed setting does not suffice.
        cost: the consequence of a safe value that is worse than the first choice; empty if there is none.
        fallback: the value that a replica works with if the setting is unknown, and the store does not need it. No
            guarantee rests on it.
        words: the values that Kafka defines; empty for a number.
    """

    name: str
    need: Need
    rule: Rule
    choices: tuple[str, ...]
    broker_setting: str | None
    minimum: int | None = None
    risk: str = ""
    cost: str = ""
    fallback: str | None = None
    words: tuple[str, ...] = ()

    @property
    def value(self) -> str:
        """The value for a new topic."""
        return self.choices[0]

    @property
    def needed_value(self) -> str:
        """The worst value that is safe."""
        return self.value if self.minimum is None else str(self.minimum)

    def is_needed(self, *, writes: bool) -> bool:
        """Return True if a store that writes, or that only reads, needs the setting."""
        return self.need is Need.EVERY_STORE or (writes and self.need is Need.WRITERS)

    def meets(self, actual: str | None, wanted: str) -> bool:
        """Return True if `actual` is at least as good as `wanted`."""
        if self.rule is Rule.EQUAL:
            return is_equal(actual, wanted)
        number = parse_number(actual)
        if number is None:
            return False
        return number >= int(wanted) if self.rule is Rule.AT_LEAST else number <= int(wanted)


_TABLE: Final = (
    Setting(
        CLEANUP_POLICY,
        Need.EVERY_STORE,
        Rule.EQUAL,
        ("compact",),
        broker_setting=None,  # a later change of the default would delete records
        risk="Kafka deletes current values of keys",
        words=("compact", "delete"),
    ),
    Setting(
        TIMESTAMP_TYPE,
        Need.WRITERS,
        Rule.EQUAL,
        ("LogAppendTime",),
        "log.message.timestamp.type",
        # Kafka forgets an epoch after a time that it counts by the timestamps of batches.
        risk="a writer with a slow clock could not fence earlier writers",
        fallback="CreateTime",
        words=("LogAppendTime", "CreateTime"),
    ),
    Setting(
        MIN_COMPACTION_LAG,
        Need.WRITERS,
        Rule.AT_LEAST,
        (str(10 * _MINUTE_MS), str(_HOUR_MS)),
        "log.cleaner.min.compaction.lag.ms",
        minimum=10 * _MINUTE_MS,
        risk="replicas could miss writes, and a retry with an Idempotency-Key could take effect twice",
        fallback="0",
    ),
    Setting(
        MIN_ISR,
        Need.WRITERS,
        Rule.AT_LEAST,
        ("2",),  # each store chooses its own value
        MIN_ISR,
        minimum=1,
        risk="an acknowledged write may have fewer copies than the store promises",
    ),
    Setting(
        UNCLEAN_ELECTION,
        Need.WRITERS,
        Rule.EQUAL,
        ("false",),
        UNCLEAN_ELECTION,
        risk="the loss of a broker can lose acknowledged writes",
        words=("false", "true"),
    ),
    Setting(
        MAX_MESSAGE_BYTES,
        Need.NO_STORE,
        Rule.AT_LEAST,
        (str(2 << 20),),  # a value of 1 MiB, with its key and framing
        "message.max.bytes",
        cost="a value or a transaction must be some kilobytes smaller than this, or it is refused with 413",
        fallback="1048588",  # Apache Kafka's default; a broker that accepts less refuses the write itself
    ),
    Setting(
        DELETE_RETENTION,
        Need.WRITERS,
        Rule.AT_LEAST,
        (str(7 * _DAY_MS), str(_DAY_MS), str(_HOUR_MS)),
        "log.cleaner.delete.retention.ms",
        minimum=_HOUR_MS,
        risk="a replica that starts slowly could bring back deleted keys",
        cost="a replica that is cut off for longer than this must read the whole topic again",
        fallback="0",
    ),
    Setting(
        SEGMENT_TIME,
        Need.NO_STORE,
        Rule.AT_MOST,
        (str(_HOUR_MS), str(4 * _HOUR_MS), str(_DAY_MS)),
        "log.roll.ms",
        cost="Kafka compacts later, so the topic takes more storage, and a start from the log takes longer",
    ),
)

SETTINGS: Final[Mapping[str, Setting]] = {setting.name: setting for setting in _TABLE}
"""All settings by name, the most important first."""

DECLARABLE: Final = tuple(each.name for each in _TABLE if each.need is not Need.NO_STORE or each.fallback is not None)
"""The settings on which a decision of the operator or of a replica depends."""

RAISABLE: Final = (MIN_COMPACTION_LAG, DELETE_RETENTION)
"""The needed settings for which users may choose a higher value. Raising them deletes no data."""


@dataclass(frozen=True, slots=True)
class KnownConfig:
    """The settings of a topic that Kafka reports or the user declares.

    Attributes:
        values: all known values. A setting of the table is missing if it is unknown.
        declared: the values among them that Kafka does not report.
    """

    values: Mapping[str, str]
    declared: Mapping[str, str]

    def list_unknown(self, *, writes: bool) -> list[Setting]:
        """Return the needed settings that the user must declare."""
        return [each for each in _TABLE if each.is_needed(writes=writes) and each.name not in self.values]

    def propose_declarations(self, *, writes: bool, wanted: Mapping[str, str]) -> dict[str, str]:
        """Return the value to confirm for each unknown setting: the `wanted` one, or else the worst safe one."""
        return {each.name: wanted.get(each.name, each.needed_value) for each in self.list_unknown(writes=writes)}

    def list_unsafe(self, *, writes: bool) -> list[Setting]:
        """Return the needed settings whose known value does not suffice."""
        known = [each for each in _TABLE if each.is_needed(writes=writes) and each.name in self.values]
        return [each for each in known if not each.meets(self.values[each.name], each.needed_value)]

    def describe_unsafe(self, setting: Setting) -> str:
        """Return the value of a setting that does not suffice, the needed value, and the risk."""
        verb = "is declared as" if setting.name in self.declared else "is"
        return (
            f"{setting.name} {verb} {self.values[setting.name]}, but must be {setting.needed_value}"
            f"{setting.rule.value}, or {setting.risk}"
        )

    def describe_declared(self, *, writes: bool) -> str:
        """Return the declarations on which the store's guarantees rest, as `a=1, b=2`."""
        # A reader needs none of the writers' settings, but trusts those that have a fallback once they are declared.
        trusted = [each for each in _TABLE if each.is_needed(writes=writes) or (each.risk and each.fallback)]
        return format_settings({each.name: self.declared[each.name] for each in trusted if each.name in self.declared})

    def list_costs(self, *, writes: bool, chosen: Collection[str] = ()) -> list[str]:
        """Return a sentence for each setting that a store goes without. A known value in `chosen` is as users want."""
        costs = []
        for each in _TABLE:
            actual = self.values.get(each.name)
            if actual is None and each.fallback is not None and not each.is_needed(writes=writes):
                if writes or each.need is Need.WRITERS:
                    cost = f": {each.cost}" if each.cost else ""
                    costs.append(f"{each.name} is not reported, so replicas work with {each.fallback}{cost}")
            elif not writes or not each.cost:
                continue
            elif actual is None:
                if not each.is_needed(writes=writes):
                    costs.append(f"{each.name} is not reported: perhaps {each.cost}")
            elif each.name not in chosen and not each.meets(actual, each.value):
                costs.append(f"{each.name} is {actual} instead of {each.value}: {each.cost}")
        return costs


def merge_declared(reported: ReportedConfig, declared: Mapping[str, str]) -> KnownConfig:
    """Return the reported settings, and the declared value of each setting that is not reported."""
    values = {name: (text or "").strip() for name, text in reported.items()}
    values = {name: text for name, text in values.items() if text or name not in SETTINGS}
    used = {name: declared[name] for name in DECLARABLE if name in declared and name not in values}
    return KnownConfig({**values, **used}, used)


def build_config(min_in_sync_replicas: int, chosen: Mapping[str, str] | None = None) -> dict[str, str]:
    """Return all settings of a new topic. A user's `chosen` values replace ours, but never by an unsafe value."""
    config = {**{each.name: each.value for each in _TABLE}, MIN_ISR: str(min_in_sync_replicas)}
    for name, value in (chosen or {}).items():
        setting = SETTINGS.get(name)
        if setting is None or setting.need is Need.NO_STORE:
            config[name] = value
        elif name in RAISABLE:
            config[name] = value if setting.meets(value, setting.needed_value) else setting.needed_value
    return config


def parse_declared(text: str) -> dict[str, str]:
    """Return the settings in `name=value[,name=value...]`, with Kafka's spelling of each value.

    Raises:
        ValueError: the text has another form, or a setting can't be declared. The message continues a sentence.
    """
    declared: dict[str, str] = {}
    for item in filter(None, map(str.strip, text.split(","))):
        name, equals, value = (part.strip() for part in item.partition("="))
        if not equals:
            raise ValueError(f"must be name=value[,name=value...], such as {MIN_ISR}=2, not {item!r}")
        if name not in DECLARABLE:
            raise ValueError(f"can't declare {name}; the choices are {', '.join(DECLARABLE)}")
        words = SETTINGS[name].words
        spelled = next((word for word in words if is_equal(value, word)), None) if words else parse_number(value)
        if spelled is None:
            raise ValueError(f"must give {name} {' or '.join(words) or 'a whole number'}, not {value!r}")
        if declared.setdefault(name, str(spelled)) != str(spelled):
            raise ValueError(f"has two values for {name}")
    return declared


def format_settings(settings: Mapping[str, str], *, separator: str = ", ") -> str:
    """Return settings as `a=1, b=2`."""
    return separator.join(f"{name}={value}" for name, value in sorted(settings.items()))


def is_equal(actual: str | None, wanted: str) -> bool:
    """Compare two values of a setting. Kafka may format numbers and lists differently."""
    if actual is None:
        return False
    if actual.strip().lower() == wanted.strip().lower():
        return True
    try:
        return float(actual) == float(wanted)
    except ValueError:
        return [item.strip() for item in actual.split(",")] == [item.strip() for item in wanted.split(",")]


def parse_number(text: str | None) -> int | None:
    """Return the value of a setting as a number of 0 or more; None if it is no such number."""
    return int(text) if text and text.isascii() and text.isdigit() and len(text) <= _MAX_DIGITS else None
