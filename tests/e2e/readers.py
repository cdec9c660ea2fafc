"""Clients that read a store in a loop through its Service.

They keep their connections. Retryable responses are counted, and any other error is a failure.
"""

import http.client
import random
from collections import Counter
from collections.abc import Callable
from contextlib import AbstractContextManager

from tests.support.replica.client import ReplicaClient, Reply
from tests.support.replica.client_threads import ClientThreads


class Readers(ClientThreads):
    """Readers of one path, running while the context lasts.

    Attributes:
        rest: The mean seconds that a reader waits between two reads. May be changed at any time. The waits vary, so
            that the readers do not ask in bursts.
    """

    def __init__(
        self,
        connect: Callable[[], AbstractContextManager[ReplicaClient]],
        path: str,
        *,
        clients: int,
        rest: float = 0.0,
    ) -> None:
        """Reads `path` by `clients` clients.

        `connect` yields a client that has no connection yet.
        """
        super().__init__("reader", [self._run] * clients)
        self._connect = connect
        self._path = path
        self.rest = rest
        self.answered = 0
        self.retried: Counter[str] = Counter()
        self.failures: list[object] = []

    def _run(self) -> None:
        with self._connect() as client:
            while not self._stop.wait(self.rest * random.uniform(0.5, 1.5)):
                try:
                    self._judge(client.request("GET", self._path))
                except (OSError, http.client.HTTPException) as error:
                    self.failures.append(error)

    def _judge(self, reply: Reply) -> None:
        if reply.status == 200:
            self.answered += 1
        elif reply.status in (503, 504) and "retry-after" in reply.headers:
            self.retried.update([str(reply.status)])
        else:
            self.failures.append(reply)
