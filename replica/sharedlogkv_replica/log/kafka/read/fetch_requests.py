"""The requests of a reader: Fetch and OffsetForLeaderEpoch. Each raises `ConnectionError` like `BrokerConnection`."""

import functools
from typing import Final

from sharedlogkv.kafka.cluster.connection import BrokerConnection
from sharedlogkv_replica.log.kafka.errors import name_of_error
from sharedlogkv_replica.log.kafka.read import fetch_codec
from sharedlogkv_replica.log.kafka.read.fetch_codec import Fetch, Fetched

FETCH_KEY: Final = 1
EPOCH_END_KEY: Final = 23  # OffsetForLeaderEpoch

FETCH_VERSIONS: Final = range(11, 3, -1)
"""Version 5 adds the log's beginning, 7 sessions, 9 the leader's epoch, 10 zstd, and 11 the zone."""

ANSWER_LIMIT_BYTES: Final = 100 << 20
"""A broker sends a whole batch of any size (KIP-74). It accepts no larger one by default."""


class BrokerError(ConnectionError):
    """The broker has answered with the error `code`."""

    def __init__(self, connection: BrokerConnection, code: int) -> None:
        super().__init__(f"the broker {connection} answers {name_of_error(code)}")
        self.code = code


async def send_fetch(
    connection: BrokerConnection, topic: str, fetch: Fetch, *, epoch: int, zone: str | None
) -> Fetched:
    """Return the answer to a fetch. A broker that knows another leader epoch than `epoch` answers with an error.

    If `zone` is None, the broker can't name another broker instead. Some choose it by our address, without a zone.
    """
    version = connection.choose_version("Fetch", FETCH_KEY, (10, *FETCH_VERSIONS) if zone is None else FETCH_VERSIONS)
    body = fetch_codec.build_fetch(version, topic, fetch, epoch=epoch, zone=zone or "")
    sent = connection.channel.send(
        FETCH_KEY, version, body, wait_seconds=fetch.wait_seconds, limit_bytes=ANSWER_LIMIT_BYTES
    )
    fetched = connection.parse(functools.partial(fetch_codec.parse_fetched, version), await sent)
    connection.note_pause(fetched.pause_seconds)
    seconds = connection.channel.heard_at - connection.channel.answer_began
    return fetched._replace(download_seconds=seconds) if seconds else fetched


async def find_epoch_end(connection: BrokerConnection, topic: str, epoch: int, *, current_epoch: int) -> int:
    """Return the offset at which the records up to the leader epoch `epoch` end; -1 if the log has no such epoch."""
    version = connection.choose_version("OffsetForLeaderEpoch", EPOCH_END_KEY, (3, 2))
    body = fetch_codec.build_epoch_end(version, topic, epoch, current_epoch=current_epoch)
    answer = await connection.channel.send(EPOCH_END_KEY, version, body)
    code, end, pause_seconds = connection.parse(fetch_codec.parse_epoch_end, answer)
    connection.note_pause(pause_seconds)
    if code:
        raise BrokerError(connection, code)
    return end
