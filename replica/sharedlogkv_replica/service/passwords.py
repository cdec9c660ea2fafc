"""Hashes and checks passwords in a thread, one at a time, so that wrong passwords hold up no other client.

- A password that was right is remembered as a quick hash, in memory. So only the first login at a replica is slow.
- The next attempt is the one whose user and client address have had the fewest wrong passwords, since no attempt last
  waited. If too many wait, the one with the most is refused.
- A pause follows each wrong password. So guessing takes only a part of a processor.
"""

import asyncio
import hashlib
import hmac
import os
from collections import Counter
from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from typing import Final, NamedTuple, final

from sharedlogkv_replica.aio.completion import fail
from sharedlogkv_replica.core.access.accounts import PasswordHash
from sharedlogkv_replica.core.access.passwords import (
    ITERATIONS,
    SALT_BYTES,
    build_hash,
    derive_client_key,
    is_client_key,
)
from sharedlogkv_replica.errors import Overloaded, WaitTimeout

MAX_WAITING: Final = 1024
TIMEOUT_SECONDS: Final = 30.0
PAUSE_SECONDS: Final = 0.25
_MAX_SUSPECTS: Final = 4096


class _KnownPassword(NamedTuple):
    password_hash: PasswordHash
    digest: bytes
    client_key: bytes


@dataclass(frozen=True, eq=False, repr=False)
class _Attempt:
    """A password that waits for its client key. `expected` is None if an admin sets it."""

    user: str
    client: str
    password: bytes
    salt: bytes
    iterations: int
    expected: PasswordHash | None
    client_key: "asyncio.Future[bytes]"


async def _derive_in_thread(password: bytes, salt: bytes, iterations: int) -> bytes:
    return await asyncio.to_thread(derive_client_key, password, salt, iterations)


@final
class PasswordHasher:
    """The slow hashes of one replica.

    Args:
        make_salt: returns so many random bytes.
        derive: works like `derive_client_key`, without blocking the event loop.
    """

    def __init__(
        self,
        *,
        make_salt: Callable[[int], bytes] = os.urandom,
        derive: Callable[[bytes, bytes, int], Awaitable[bytes]] = _derive_in_thread,
    ) -> None:
        self._make_salt = make_salt
        self._derive = derive
        self._known: dict[str, _KnownPassword] = {}  # by user
        self._waiting: dict[_Attempt, None] = {}  # the oldest first
        self._failures_of_users: Counter[str] = Counter()
        self._failures_of_clients: Counter[str] = Counter()
        self._worker: asyncio.Task[None] | None = None

    async def create(self, user: str, password: bytes, *, client: str, old: PasswordHash | None = None) -> PasswordHash:
        """Return the stored form of a password. Raises `Overloaded` or `WaitTimeout`.

        If `old` has the same password, it is returned, so that its token stays valid. Any other password gets a new
        salt, so that no earlier token comes back.
        """
        if old is not None and is_client_key(await self._queue(user, client, password, old), old):
            return old
        new = PasswordHash(ITERATIONS, self._make_salt(SALT_BYTES), b"")
        return build_hash(await self._queue(user, client, password, new), new.salt, new.iterations)

    async def verify(self, user: str, password: bytes, expected: PasswordHash, *, client: str) -> None:
        """Check a password. If it is right, `recall` knows it afterwards. Raises `Overloaded` or `WaitTimeout`."""
        if self.recall(user, password, expected) is None:
            await self._queue(user, client, password, expected, is_login=True)

    def recall(self, user: str, password: bytes, expected: PasswordHash) -> bytes | None:
        """Return the client key if `verify` has found this password right; otherwise None."""
        known = self._known.get(user)
        if known is None or known.password_hash != expected:
            return None
        return known.client_key if hmac.compare_digest(known.digest, _digest(password, expected)) else None

    def forget(self, user: str) -> None:
        """Free the memory of a deleted user."""
        self._known.pop(user, None)

    async def _queue(
        self, user: str, client: str, password: bytes, like: PasswordHash, *, is_login: bool = False
    ) -> bytes:
        """Return the client key of a password, with the salt and the iterations of `like`."""
        future = asyncio.get_running_loop().create_future()
        attempt = _Attempt(user, client, password, like.salt, like.iterations, like if is_login else None, future)
        self._waiting[attempt] = None
        if len(self._waiting) > MAX_WAITING:
            refused = max(reversed(self._waiting), key=self._count_failures)
            del self._waiting[refused]
            fail(refused.client_key, Overloaded("too many passwords wait for their check; retry later"))
        if self._worker is None:
            self._worker = asyncio.create_task(self._work(), name="passwords")
        try:
            async with asyncio.timeout(TIMEOUT_SECONDS):
                return await attempt.client_key
        except TimeoutError:
            raise WaitTimeout(f"the password has waited {TIMEOUT_SECONDS:g} s for its check; retry later") from None
        finally:
            self._waiting.pop(attempt, None)

    async def _work(self) -> None:
        try:
            while self._waiting:
                attempt = min(self._waiting, key=self._count_failures)
                del self._waiting[attempt]
                await self._serve(attempt)
        finally:
            self._worker = None
            self._forgive()

    async def _serve(self, attempt: _Attempt) -> None:
        """Finish `attempt` even if its client has gone. Otherwise a client could start many threads, or hide."""
        user, password, expected = attempt.user, attempt.password, attempt.expected
        client_key = None if expected is None else self.recall(user, password, expected)
        if client_key is None:
            client_key = await self._derive(password, attempt.salt, attempt.iterations)
        if not attempt.client_key.done():
            attempt.client_key.set_result(client_key)
        if expected is None:
            return
        if is_client_key(client_key, expected):
            self._known[user] = _KnownPassword(expected, _digest(password, expected), client_key)
            return
        if len(self._failures_of_clients) >= _MAX_SUSPECTS:
            self._forgive()
        self._failures_of_users[user] += 1
        self._failures_of_clients[attempt.client] += 1
        await asyncio.sleep(PAUSE_SECONDS)

    def _count_failures(self, attempt: _Attempt) -> int:
        return self._failures_of_users[attempt.user] + self._failures_of_clients[attempt.client]

    def _forgive(self) -> None:
        self._failures_of_users.clear()
        self._failures_of_clients.clear()


def _digest(password: bytes, password_hash: PasswordHash) -> bytes:
    return hashlib.sha256(password_hash.salt + password).digest()
