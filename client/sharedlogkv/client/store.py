"""`Store`, the client's entry point."""

import asyncio
import json
import os
import ssl
from collections.abc import Callable, Mapping, Sequence
from contextlib import AbstractAsyncContextManager
from dataclasses import replace
from typing import Final, Self, TypeAlias

from sharedlogkv.client.deletion import Deleted, PrefixDeletion
from sharedlogkv.client.errors import HistoryGone, Refused, Unavailable, Unsupported
from sharedlogkv.client.keepalives import Keepalives
from sharedlogkv.client.leases import Leases
from sharedlogkv.client.locks import DEFAULT_TTL_SECONDS, Election, HeldLock, Lock
from sharedlogkv.client.messages import Request, percent_encode
from sharedlogkv.client.mirror import Mirror
from sharedlogkv.client.model import (
    NO_VERSION,
    PAGE_ITEMS,
    Consistency,
    Item,
    Snapshot,
    Written,
    parse_item,
    to_bytes,
    to_key,
)
from sharedlogkv.client.multiplexer import Multiplexer
from sharedlogkv.client.transactions import (
    Compare,
    Operation,
    TransactionResult,
    build_transaction,
    has_writes,
    parse_transaction_result,
)
from sharedlogkv.client.transport import Transport
from sharedlogkv.client.watch import Watch
from sharedlogkv.inputs.addresses import complete_store_url, split_list
from sharedlogkv.inputs.files import Content, create_client_context, load_key_pair, read_file
from sharedlogkv.inputs.typed import parse_path

_Path: TypeAlias = str | os.PathLike[str]

LIST_ATTEMPTS: Final = 3
"""A list restarts if the replica drops its revision from the history between two pages."""


class Store:
    """A client of one store. Open it with `async with`, and share it between the tasks of one event loop.

    Every read reflects all earlier reads and writes of this object, at any replica (session consistency).

    Args:
        urls: the URL of the store's Service, or the URLs of several replicas. An address without a scheme gets `https`
            if a CA or a certificate is given, or if a token would leave this machine. Otherwise it gets `http`.
        bearer_token: the secret of a user or a service account. A function is called for each request, so
            `Path(...).read_text` follows a file that is renewed.
        ca_file: PEM file with the CAs to trust, instead of the system's CAs.
        ca: the same as text, instead of `ca_file`.
        cert_file: PEM file with a client certificate.
        key_file: PEM file with the key of the client certificate, unless `cert_file` contains it.
        server_name: the name that the store's certificate must have, if the URL leads through a tunnel.
        timeout_seconds: the time for one request with all its retries.

    Attributes:
        leases: the operations on leases.

    Raises:
        OSError: a file can't be used. The message has its name and the cause.
        ValueError: another argument is not valid.
    """

    def __init__(
        self,
        urls: str | Sequence[str],
        *,
        bearer_token: str | Callable[[], str] | None = None,
        ca_file: _Path | None = None,
        ca: str | None = None,
        cert_file: _Path | None = None,
        key_file: _Path | None = None,
        server_name: str | None = None,
        timeout_seconds: float = 20.0,
    ) -> None:
        if key_file is not None and cert_file is None:
            raise ValueError("key_file is given without cert_file; a client certificate needs both")
        if timeout_seconds <= 0:
            raise ValueError(f"timeout_seconds is {timeout_seconds}; it must be greater than 0")
        tls = build_tls_context(ca, ca_file, cert_file, key_file)
        self._transport = Transport(
            [
                complete_store_url(url, has_tls_files=tls is not None, has_token=bool(bearer_token))
                for url in ([urls] if isinstance(urls, str) else urls)
            ],
            bearer_token=bearer_token,
            tls=tls,
            server_name=server_name,
            timeout_seconds=timeout_seconds,
        )
        self._accepts_idempotency_keys = True
        self._keepalives = Keepalives(self._transport)
        self._multiplexer = Multiplexer(self._transport)
        self.leases = Leases(self._transport, self._keepalives)

    @classmethod
    def from_environment(cls, *, timeout_seconds: float = 20.0) -> Self:
        """Return a client for `SLKV_URL`, `SLKV_TOKEN` and `SLKV_CA`, which a pod gets from a user's Secret."""
        urls, token, ca = (os.environ.get(name) for name in ("SLKV_URL", "SLKV_TOKEN", "SLKV_CA"))
        if not urls:
            raise ValueError("SLKV_URL is not set; in a pod, name the user's Secret in envFrom")
        return cls(split_list(urls), bearer_token=token, ca=ca, timeout_seconds=timeout_seconds)

    async def __aenter__(self) -> Self:
        self._transport.open()
        return self

    async def __aexit__(self, *_: object) -> None:
        try:
            await asyncio.gather(self._keepalives.close(), self._multiplexer.close())
        finally:
            await self._transport.close()

    @property
    def transport(self) -> Transport:
        """The connections, for the requests of `slkv` that this class has no method for. Programs do not need it."""
        return self._transport

    @property
    def token(self) -> str | None:
        """The consistency token of the newest state that this client has written or seen; not a credential.

        None before the first answer.
        """
        return self._transport.token

    @property
    def lag_seconds(self) -> float | None:
        """The replica's lag in the last answer, for display. None before the first answer."""
        return self._transport.lag_seconds

    def observe(self, token: str | None) -> None:
        """Make all later reads include the state named by another client's consistency token, `Store.token`."""
        if token is not None:
            self._transport.observe(token)

    async def get(
        self,
        key: str | bytes,
        *,
        consistency: Consistency | None = None,
        max_lag_seconds: float | None = None,
        revision: int | None = None,
    ) -> Item | None:
        """Return the item of a key, or None if the key does not exist.

        Args:
            key: the key.
            consistency: which writes of other clients the answer must include; by default the store's setting.
            max_lag_seconds: the bound of `consistency="bounded"`.
            revision: read the state at this past revision. Raises `HistoryGone` if it is too old.
        """
        query = _build_read_query(consistency, max_lag_seconds) | {"revision": revision}
        try:
            answer = await self._transport.call(Request("GET", _key_path(key), query))
        except Refused as error:
            if error.code == "key-not-found":
                return None
            raise
        return Item(to_key(key), answer.body, answer.version, answer.headers.get("SLKV-Lease"))

    async def put(
        self,
        key: str | bytes,
        value: str | bytes,
        *,
        if_version: int | None = None,
        lease: str | None = None,
        ttl_seconds: int | None = None,
    ) -> Written:
        """Write a value.

        Args:
            key: the key.
            value: the value; text is written as UTF-8.
            if_version: raise `ConditionFailed` unless the key has this version. 0 means that it must not exist.
            lease: delete the key when the lease with this id ends.
            ttl_seconds: delete the key after this time, by a new lease.
        """
        query = {"lease": lease, "ttl": ttl_seconds}
        request = Request("PUT", _key_path(key), query, _build_condition_headers(if_version), to_bytes(value))
        return await self._write(request)

    async def delete(self, key: str | bytes, *, if_version: int | None = None) -> Written:
        """Delete a key if it exists. With `if_version`, raise `ConditionFailed` unless the key has this version."""
        return await self._write(Request("DELETE", _key_path(key), headers=_build_condition_headers(if_version)))

    async def delete_in_parts(
        self, prefix: str | bytes, *, on_progress: Callable[[int, int], None] | None = None
    ) -> Deleted:
        """Delete all keys with a prefix, however many they are. This is not atomic, and safe to cancel and to repeat.

        Keys that others write meanwhile may remain.

        Args:
            prefix: the beginning of the keys; an empty one means all keys.
            on_progress: called after each page with the number of deleted keys, and their total so far. To learn the
                total, the keys are listed once more before the first deletion.
        """
        return await PrefixDeletion(self._transport, self.transaction, to_bytes(prefix)).run(on_progress)

    async def _write(self, request: Request) -> Written:
        """Send a put or a delete with an idempotency key, or without it if the store has no leader and refuses it."""
        # The only headers here are conditions, and the only parameters are `lease` and `ttl`.
        needs_leader = bool(request.headers) or any(value is not None for value in request.query.values())
        answer = None
        if needs_leader or self._accepts_idempotency_keys:
            try:
                answer = await self._transport.call(request.with_idempotency_key())
            except Unsupported:
                if needs_leader:
                    raise
            self._accepts_idempotency_keys = answer is not None
        if answer is None:
            answer = await self._transport.call(replace(request, is_write=True))
        return Written(answer.version, answer.headers.get("SLKV-Lease"))

    async def list(
        self,
        prefix: str | bytes = "",
        *,
        start: str | bytes | None = None,
        end: str | bytes | None = None,
        limit: int | None = None,
        consistency: Consistency | None = None,
        max_lag_seconds: float | None = None,
        revision: int | None = None,
    ) -> Snapshot:
        """Return the items of a range at one revision, from as many pages as needed.

        Args:
            prefix: only keys that begin with it.
            start: only keys from this key on.
            end: only keys below this key.
            limit: at most this many items; by default all.
            consistency: as for `get`.
            max_lag_seconds: as for `get`.
            revision: as for `get`.
        """
        query = {
            "prefix": prefix or None,
            "start": start,
            "end": end,
            "limit": PAGE_ITEMS if limit is None else min(limit, PAGE_ITEMS),
            "revision": revision,
            **_build_read_query(consistency, max_lag_seconds),
        }
        for _ in range(LIST_ATTEMPTS - 1 if revision is None else 0):
            try:
                return await self._read_pages(query, limit)
            except HistoryGone:
                continue
        return await self._read_pages(query, limit)

    async def _read_pages(self, query: Mapping[str, str | bytes | int | None], limit: int | None) -> Snapshot:
        items: list[Item] = []
        cursor = access_filter = None
        while True:
            answer = await self._transport.call(Request("GET", "/v1/kv", {**query, "cursor": cursor}))
            if cursor is not None and answer.headers.get("SLKV-Filter") != access_filter:
                raise Unavailable("the rules for the listed keys changed between two pages; list again")
            page, access_filter = answer.json(), answer.headers.get("SLKV-Filter")
            items.extend(map(parse_item, page["items"]))
            if (cursor := page.get("cursor")) is None or (limit is not None and len(items) >= limit):
                return Snapshot(page["revision"], tuple(items[:limit]), access_filter)

    async def transaction(
        self,
        *,
        if_: Sequence[Compare] = (),
        then: Sequence[Operation] = (),
        else_: Sequence[Operation] | None = None,
    ) -> TransactionResult:
        """Run `then` if all conditions hold, and otherwise `else_`, at one revision.

        Raises:
            ConditionFailed: a condition does not hold, and `else_` is not given.
        """
        body = json.dumps(build_transaction(if_, then, else_), ensure_ascii=False, separators=(",", ":")).encode()
        request = Request("POST", "/v1/txn", headers={"Content-Type": "application/json"}, body=body)
        is_write = has_writes(then) or has_writes(else_)
        while True:
            answer = await self._transport.call(request.with_idempotency_key() if is_write else request)
            document = answer.json()
            branch = then if document["succeeded"] else else_
            is_replayed = answer.is_replayed and bool(branch)
            # A replayed answer has no results. If its branch only read, nothing has happened, so run it anew.
            if not is_replayed or has_writes(branch):
                return parse_transaction_result(document, is_replayed=is_replayed)

    def watch(
        self,
        prefix: str | bytes = "",
        *,
        key: str | bytes | None = None,
        start: str | bytes | None = None,
        end: str | bytes | None = None,
        after: int | str | None = None,
        previous: bool = False,
        progress: bool = False,
        progress_seconds: int = 5,
        consistency: Consistency | None = None,
    ) -> Watch:
        """Return a watch: `async with store.watch("jobs/") as watch: async for change in watch: ...`.

        Starting and iterating raise `HistoryGone` if changes are no longer known, and `Forbidden` if the readable part
        of the range changes.

        Args:
            prefix: only keys that begin with it.
            key: only this key, instead of a range.
            start: only keys from this key on.
            end: only keys below this key.
            after: deliver the changes after this revision or token, or after `"oldest"`; by default from now on.
            previous: fill in `Event.previous`.
            progress: also deliver a change without events when the watch has caught up, and then at each interval.
            progress_seconds: that interval, 1 to 60. After two intervals and a second of silence, the watch reconnects.
            consistency: which writes the replica must have before the watch begins, as for `get`.
        """
        query = {
            "prefix": prefix or None,
            "key": key,
            "start": start,
            "end": end,
            "from": after,
            "previous": "true" if previous else None,
            "consistency": consistency,
        }
        return Watch(
            self._transport, query, progress=progress, progress_seconds=progress_seconds, multiplexer=self._multiplexer
        )

    def mirror(self, prefix: str | bytes = "", *, progress_seconds: int = 1) -> Mirror:
        """Return a local copy of the keys with a prefix: `async with store.mirror("flags/") as flags: flags["dark"]`.

        Every `progress_seconds`, the mirror learns the store's revision and its own staleness.
        """
        return Mirror(
            to_bytes(prefix),
            lambda: self.watch(prefix, progress=True, progress_seconds=progress_seconds),
            lambda: self.list(prefix),
        )

    def lock(
        self,
        name: str | bytes,
        *,
        ttl_seconds: int = DEFAULT_TTL_SECONDS,
        timeout_seconds: float | None = None,
        value: str | bytes = b"",
    ) -> AbstractAsyncContextManager[HeldLock]:
        """Return a lock that is held during a block: `async with store.lock("locks/report") as lock: ...`.

        Waiters get the lock in the order of their arrival. It is not reentrant.

        Args:
            name: the lock's keys begin with `NAME/lock-`.
            ttl_seconds: the lock of a process that has died is free after this time.
            timeout_seconds: the longest wait for other holders; 0 tries once. By default there is no limit.
            value: the value of the key, for example the holder's name.

        Raises:
            LockTimeout: the time has passed.
            LockLost: the lock or the place in its queue may be lost. The block is cancelled, as by `asyncio.timeout`.
        """
        return Lock(self, name).hold(value, ttl_seconds, timeout_seconds)

    def election(self, name: str | bytes) -> Election:
        """Return the election with this name. Its keys begin with `NAME/lock-`."""
        return Election(self, name)


def build_tls_context(
    ca: str | None, ca_file: _Path | None, cert_file: _Path | None, key_file: _Path | None
) -> ssl.SSLContext | None:
    """Return the context for these arguments of `Store`; None if the default context will do."""
    if not ca and ca_file is None and cert_file is None:
        return None
    authorities = Content("the CA given as text (SLKV_CA)", ca.encode(errors="replace")) if ca else None
    context = create_client_context(read_file(parse_path(ca_file)) if ca_file else authorities)
    if cert_file is not None:
        chain = read_file(parse_path(cert_file))
        key = chain if key_file is None else read_file(parse_path(key_file))
        load_key_pair(context, chain, key, may_ask_passphrase=True)
    return context


def _key_path(key: str | bytes) -> str:
    return f"/v1/kv/{percent_encode(key)}"


def _build_condition_headers(version: int | None) -> dict[str, str]:
    if version is None:
        return {}
    return {"If-None-Match": "*"} if version == 0 and version is not NO_VERSION else {"If-Match": f'"{version}"'}


def _build_read_query(consistency: Consistency | None, max_lag_seconds: float | None) -> dict[str, str | int | None]:
    return {"consistency": consistency, "max_lag_ms": None if max_lag_seconds is None else int(max_lag_seconds * 1000)}
