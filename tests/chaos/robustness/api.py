"""Sends the requests of one client, and decodes the answers."""

import asyncio
import json
import random
from collections.abc import Collection, Mapping
from dataclasses import dataclass
from typing import Any, Final

from tests.chaos.history import now_ns
from tests.chaos.http_client import Answer, Connections, NoAnswer, NotSent
from tests.chaos.robustness.observations import Item
from tests.chaos.workload import BACK_OFF_SECONDS, READ_SECONDS, REPEAT_SECONDS, WRITE_SECONDS, SharedState

_NO_EFFECT: Final = 503
_UNKNOWN_OUTCOME: Final = 504


@dataclass(frozen=True, slots=True)
class Exchange:
    """The outcome of a request with all its attempts.

    Attributes:
        replica: name of the replica that got the last attempt.
        sent_at: time before the first attempt, in ns.
        ended_at: time after the last attempt, in ns.
        answer: the answer with an expected status; None if no attempt got one.
        is_in_doubt: True if an attempt has an unknown outcome, so it may have had an effect.
    """

    replica: str
    sent_at: int
    ended_at: int
    answer: Answer | None
    is_in_doubt: bool


class RequestSender:
    """Sends each attempt to a random replica. Use it from one task at a time."""

    def __init__(self, shared: SharedState, chance: random.Random) -> None:
        self._shared = shared
        self._chance = chance
        self._connections = Connections(shared.access_token)

    def close(self) -> None:
        """Close the connections."""
        self._connections.close()

    async def send(
        self, method: str, target: str, *, expected: Collection[int], body: bytes = b"", request_id: str | None = None
    ) -> Exchange:
        """Send a request, and return its outcome.

        A request without a `request_id` is sent once. A `request_id` becomes the `Idempotency-Key`, and the request is
        repeated until it gets an `expected` status or `REPEAT_SECONDS` have passed.
        """
        sent_at, is_in_doubt = now_ns(), False
        headers = {"Idempotency-Key": request_id} if request_id else {}
        seconds = READ_SECONDS if method == "GET" else WRITE_SECONDS
        while True:
            replica, host = self._chance.choice(list(self._shared.hosts.items()))
            try:
                answer = await self._connections.request(
                    host, method, target, headers=headers, body=body, timeout_seconds=seconds
                )
            except NotSent:
                pass
            except NoAnswer:
                is_in_doubt = True
            else:
                if answer.status in expected:
                    return Exchange(replica, sent_at, now_ns(), answer, is_in_doubt)
                if answer.status not in (_NO_EFFECT, _UNKNOWN_OUTCOME):
                    self._shared.unexpected_answers.append(f"{method} {target} {body!r} at {replica}: {answer}")
                is_in_doubt |= answer.status != _NO_EFFECT
            await asyncio.sleep(BACK_OFF_SECONDS)
            if request_id is None or now_ns() - sent_at > REPEAT_SECONDS * 1e9:
                return Exchange(replica, sent_at, now_ns(), None, is_in_doubt)


def parse_item(document: Mapping[str, Any]) -> Item:
    """Parse an item of a list, of the result of a get, or of a put event."""
    return Item(document["key"], document["value"], document["version"], document.get("lease"))


def parse_token(answer: Answer) -> int:
    """Return the revision in the token of an answer."""
    return int(answer.headers["slkv-token"].rpartition(":")[2])


def parse_oldest_revision(answer: Answer) -> int:
    """Return the oldest revision that a 410 `history-gone` names."""
    return int(json.loads(answer.body)["oldestRevision"])
