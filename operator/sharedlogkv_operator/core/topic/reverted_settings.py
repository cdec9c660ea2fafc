"""Notices topic settings that the operator must correct again and again, because another program reverts them."""

from collections.abc import Mapping
from dataclasses import dataclass
from datetime import datetime, timedelta
from typing import Final

from sharedlogkv.api.reasons import Reason
from sharedlogkv_operator.core.model.conditions import Finding

REPORTED_FROM_COUNT: Final = 3
MEMORY: Final = timedelta(minutes=15)
"""A setting that stays for this long is forgotten. Strimzi's Topic Operator reverts settings every two minutes."""

PROPAGATION: Final = timedelta(seconds=5)
"""Corrections within this time count once, because a broker may still show the earlier value."""


@dataclass(frozen=True, slots=True)
class _Corrections:
    value: str
    count: int
    latest: datetime


class CorrectionLog:
    """The recent corrections of all topics. A restart of the operator empties it."""

    def __init__(self) -> None:
        self._by_topic: dict[str, dict[str, _Corrections]] = {}

    def record(self, topic_id: str, settings: Mapping[str, str], *, now: datetime) -> None:
        """Note that the operator has set these values. Another value than before begins a new count."""
        self._by_topic = {id_: recent for id_ in self._by_topic if (recent := self._select_recent(id_, now))}
        recent = self._by_topic.setdefault(topic_id, {})
        for name, value in settings.items():
            before = recent.get(name)
            if before is None or before.value != value:
                recent[name] = _Corrections(value, 1, now)
            elif now - before.latest >= PROPAGATION:
                recent[name] = _Corrections(value, before.count + 1, now)

    def find_reverted(self, topic_id: str, *, now: datetime) -> list[str]:
        """Return the names of the settings that do not stay."""
        recent = self._select_recent(topic_id, now)
        return sorted(name for name, corrections in recent.items() if corrections.count >= REPORTED_FROM_COUNT)

    def _select_recent(self, topic_id: str, now: datetime) -> dict[str, _Corrections]:
        return {name: each for name, each in self._by_topic.get(topic_id, {}).items() if now - each.latest < MEMORY}


def describe_reverted(names: list[str], topic: Finding) -> Finding:
    """Return the state of a topic in which these settings do not stay."""
    return Finding(
        Reason.SETTINGS_REVERTED,
        f"another program keeps reverting {', '.join(names)}, and the operator keeps correcting the topic. The usual "
        f"cause is a KafkaTopic of Strimzi that does not list all settings: add them there; {topic.message}",
    )
