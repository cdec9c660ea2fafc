"""Tests that the broker sets the timestamps of records, if the topic's settings say so.

Of the needed settings, only this one can be tested at once. If the records keep the writer's time:

| `LogAppendTime` is | result |
|---|---|
| declared | No writes, because the declaration is wrong. |
| reported by a broker that reports no defaults | `WritesUnfenced`. It only repeats what it was sent, as Tansu does. |
| reported by another broker, such as kfake | A warning. The fence holds unless a writer's clock is far behind. |

The answer to a batch has the broker's time, or -1 (the Kafka protocol guide, "Produce API"). So the test costs nothing
on Apache Kafka. After -1, the record is read back, because a broker might stamp it without telling.
"""

import asyncio
import logging
from collections.abc import Awaitable, Callable
from typing import Final

from sharedlogkv.kafka.topic_settings import SETTINGS, TIMESTAMP_TYPE, KnownConfig
from sharedlogkv_replica.core.records import Position
from sharedlogkv_replica.errors import LogTruncated, LogUnavailable
from sharedlogkv_replica.log.fenced_writer import NoClock
from sharedlogkv_replica.log.kafka.topic_settings import promises_clock

logger = logging.getLogger(__name__)

_USUAL_DEFAULTS: Final = frozenset({"compression.type", "retention.bytes", "retention.ms"})
"""Settings that a store does not send."""

_FINDING: Final = f"keeps the writer's timestamps, although {TIMESTAMP_TYPE} is {{}} as LogAppendTime"


class ClockCheck:
    """Judges the last batch that a writer of the log has appended.

    Args:
        recall_settings: returns the settings that the topic had before this batch.
        is_stamped: reads the record at a position, and returns True if it has the broker's time.

    Attributes:
        warning: the finding of a test that has passed with a risk; otherwise empty.
        is_echo: True if the broker of that test seems to apply no setting at all.
    """

    def __init__(
        self, recall_settings: Callable[[], Awaitable[KnownConfig]], is_stamped: Callable[[Position], Awaitable[bool]]
    ) -> None:
        self._recall_settings = recall_settings
        self._is_stamped = is_stamped
        self._doubtful: Position | None = None
        self._has_passed = False  # a record was read back; later claims need not wait for that
        self.warning = ""
        self.is_echo = False

    def note_batch(self, offset: int, append_time_ms: int) -> None:
        """Note the broker's answer to a batch that it has written."""
        self._doubtful = Position(offset) if append_time_ms < 0 else None

    async def run(self, deadline: float) -> None:
        """Return if a store may write. The deadline is a time of the event loop's clock.

        Raises:
            NoClock: the test has failed.
            LogUnavailable, LogRefused: the test has no result.
        """
        if (position := self._doubtful) is None or self._has_passed:
            return
        try:
            async with asyncio.timeout_at(deadline):
                known = await self._recall_settings()
                if not promises_clock(known):
                    return
                is_stamped = await self._is_stamped(position)
        except (TimeoutError, LogTruncated) as error:
            raise LogUnavailable(f"the record at offset {position} could not be read back for its timestamp") from error
        if not is_stamped:
            if TIMESTAMP_TYPE in known.declared:
                raise NoClock(
                    f"the broker {_FINDING.format('declared')}; the store takes no writes, because its guarantees "
                    "depend on the topic's settings; use a Kafka that applies them, or the write mode ReadOnly"
                )
            self.warning = f"the broker {_FINDING.format('reported')}, so {SETTINGS[TIMESTAMP_TYPE].risk}"
            self.is_echo = not known.values.keys() >= _USUAL_DEFAULTS
            if self.is_echo:
                self.warning += "; it seems to repeat all settings without applying them, so only ReadOnly is safe"
            logger.warning("the broker does not set the timestamps of records", extra={"detail": self.warning})
        self._has_passed = True
