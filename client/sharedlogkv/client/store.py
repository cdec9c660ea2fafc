"""`Store`, the client's entry point."""

import asyncio
import copy
import functools
import json
import os
import ssl
from collections.abc import Callable, Mapping, Sequence
from contextlib import AbstractAsyncContextManager
from dataclasses import replace
from datetime import datetime
from typing import TYPE_CHECKING, Any, Final, Self, TypeAlias, overload
from urllib.parse import unquote

from sharedlogkv.client import checks
from sharedlogkv.client.deletion import Deleted, PrefixDeletion
from sharedlogkv.client.errors import HistoryGone, Refused, Unavailable, Unsupported
from sharedlogkv.client.keepalives import Keepalives
from sharedlogkv.client.leases import Leases
from sharedlogkv.client.locks import DEFAULT_TTL_SECONDS, Election, HeldLock, Lock
from sharedlogkv.client.messages import Query, Request, percent_encode
from sharedlogkv.client.mirror import Mirror
from sharedlogkv.client.mirror_content import OnChange, Value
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
from sharedlogkv.client.retries import logger
from sharedlogkv.client.transactions import (
    OPERATIONS,
    Compare,
    Operation,
    TransactionResult,
    build_transaction,
    has_writes,
    parse_transaction_result,
)
from sharedlogkv.client.transport import Transport
from sharedlogkv.client.watch import Watch
from sharedlogkv.inputs.addresses import complete_store_url, split_urls
from sharedlogkv.inputs.files import Content, create_client_context, load_key_pair, read_file
from sharedlogkv.inputs.saved import parse_token
from sharedlogkv.inputs.store_access import read_store_access
from sharedlogkv.inputs.typed import parse_path

_Path: TypeAlias = str | os.PathLike[str]

LIST_ATTEMPTS: Final = 3
"""A list restarts if the replica drops its revision from the history between two pages."""


class Store:
    """A client of one store. Open it with `async with`, and share it between the tasks of one event loop.

    Every read reflects all earlier reads and writes of this object, at any replica (session consistency).

    Without `urls`, it connects as `slkv` does: to `SLKV_URL`, or else to the store of `slkv serve`. Credentials that
    are not given then come from `SLKV_TOKEN_FILE` or `SLKV_TOKEN`, `SLKV_CA_FILE` or `SLKV_CA`, `SLKV_CERT_FILE` and
    `SLKV_KEY_FILE`. With `urls`, it reads no variable, because the variables may belong to another store.

    A request is retried at each URL, with the answer's `Retry-After` and an exponential back-off. If an attempt gets no
    answer, another one is sent beside it on another connection, and the first answer counts. With the default timeout,
    that happens after 1.1 s for a read, and after 2.2 s for a write of up to 128 KiB.

    A write has an idempotency key, so it is carried out at most once. This needs a topic whose `min.compaction.lag.ms`
    exceeds `timeout_seconds`, as the operator's topics have by default. A store without a leader refuses such keys.
    There, a write is retried only if it is certain that nothing was written.

    Args:
        urls: the URL of the store's Service, or the URLs of several replicas, as a list or with commas. An address
            without a scheme gets `https` if a CA or a certificate is given, or if a token would leave this machine.
            Otherwise it gets `http`.
        bearer_token: the secret of a user or a service account. A function is called for each request, so
            `Path(...).read_text` follows a file that is renewed.
        ca_file: PEM file with the CAs to trust, instead of the system's CAs. Files of certificates are read once.
        ca: the same as text, instead of `ca_file`.
        cert_file: PEM file with a client certificate.
        key_file: PEM file with the key of the client certificate, unless `cert_file` contains it.
        server_name: the name that the store's certificate must have, if the URL leads through a tunnel.
        timeout_seconds: the time for one request with all its retries.

    Attributes:
        leases: the operations on leases.

    Raises:
        OSError: a file can't be used. The message has its name and the cause.
        TypeError: an argument has a wrong type. All methods check this before they send anything.
        ValueError: another argument is not valid.
    """

    def __init__(
        self,
        urls: str | Sequence[str] | None = None,
        *,
        bearer_token: str | Callable[[], str] | None = None,
        ca_file: _Path | None = None,
        ca: str | None = None,
        cert_file: _Path | None = None,
        key_file: _Path | None = None,
        server_name: str | None = None,
        timeout_seconds: float = 20.0,
    ) -> None:
        if bearer_token and not hasattr(bearer_token, "encode") and not callable(bearer_token):  # A lazy str is fine.
            checks.refuse("bearer_token", bearer_token, "str or a function")
        ca = checks.optional(checks.text, "ca", ca or None)
        timeout_seconds = checks.seconds("timeout_seconds", timeout_seconds)
        if urls is None:
            access = read_store_access(os.environ)
            urls = access.list_urls()
            if bearer_token is None:
                bearer_token = access.choose_token(_read_token_file)
                if callable(bearer_token):
                    bearer_token()  # A wrong path fails now, and not after the timeout of a request.
            if ca is None and ca_file is None:
                ca, ca_file = access.ca, access.ca_file
            if cert_file is None:
                cert_file, key_file = access.cert_file, key_file or access.key_file
        if key_file is not None and cert_file is None:
            raise ValueError("key_file is given without cert_file; a client certificate needs both")
        if not timeout_seconds > 0:
            raise ValueError(f"timeout_seconds is {timeout_seconds}; it must be greater than 0")
        tls = build_tls_context(ca, ca_file, cert_file, key_file)
        self._create_transport = functools.partial(
            Transport,
            [
                complete_store_url(url, has_tls_files=tls is not None, has_token=bool(bearer_token))
                for url in (split_urls(urls) if isinstance(urls, str) else checks.sequence("urls", urls, (str,)))
            ],
            bearer_token=bearer_token,
            tls=tls,
            server_name=checks.optional(checks.text, "server_name", server_name or None),
            timeout_seconds=timeout_seconds,
        )
        self._create_parts()

    def _create_parts(self) -> None:
        self._transport = self._create_transport()
        self._accepts_idempotency_keys = True
        self._keepalives = Keepalives(self._transport)
        self._multiplexer = Multiplexer(self._transport)
        self.leases = Leases(self._transport, self._keepalives)

    def _clone(self) -> Self:
        """Return a client that is not open, with the same settings and consistency token. No file is read again."""
        clone = copy.copy(self)
        clone._create_parts()
        clone.observe(self.token)
        return clone

    @classmethod
    def from_environment(cls, *, timeout_seconds: float = 20.0) -> Self:
        """Return a client for the variables of `slkv`. It is the same as `Store()`."""
        return cls(None, timeout_seconds=timeout_seconds)

    async def __aenter__(self) -> Self:
        self._transport.open()
        return self

    async def __aexit__(self, *_: object) -> None:
        try:
            await asyncio.gather(self._keepalives.close(), self._multiplexer.close())
        finally:
            await self._transport.close()

    if not TYPE_CHECKING:  # A type checker reports the mistake only if it does not see these methods.

        def __enter__(self, *_):
            raise TypeError("Store is for asyncio: write `async with Store(...)`, or use BlockingStore without asyncio")

        __exit__ = __enter__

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
            self._transport.observe(checks.text("token", token))

    async def get(
        self,
        key: str | bytes,
        *,
        consistency: Consistency | None = None,
        max_lag_seconds: float | None = None,
        revision: int | None = None,
        metadata: bool = False,
        accept_doubt: bool = False,
    ) -> Item | None:
        """Return the item of a key, or None if the key does not exist.

        Args:
            key: the key.
            consistency: which writes of other clients the answer must include; by default the store's setting.
            max_lag_seconds: the bound of `consistency="bounded"`.
            revision: read the state at this past revision. Raises `HistoryGone` if it is too old.
            metadata: fill in `Item.time` and `Item.user`, as lists and watches always do. This makes the read slower.
            accept_doubt: read `revision` even if Kafka has lost keys that it may have had, and only log a warning.
        """
        key, query = checks.key("key", key), _build_read_query(consistency, max_lag_seconds, revision)
        try:
            query = {**query, "metadata": "true" if metadata else None}
            answer = await self._transport.call(
                Request("GET", _key_path(key), query, _build_doubt_headers(accept_doubt))
            )
        except Refused as error:
            if error.code == "key-not-found":
                return None
            if metadata and error.code == "bad-request":  # an earlier release does not know the parameter
                return await self.get(
                    key,
                    consistency=consistency,
                    max_lag_seconds=max_lag_seconds,
                    revision=revision,
                    accept_doubt=accept_doubt,
                )
            raise
        time, user = answer.headers.get("SLKV-Time"), answer.headers.get("SLKV-User")
        return Item(
            to_key(key),
            answer.body,
            answer.version,
            answer.headers.get("SLKV-Lease"),
            None if time is None else datetime.fromisoformat(time),
            None if user is None else unquote(user),
        )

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
        query = {
            "lease": checks.optional(checks.lease_id, "lease", lease),
            "ttl": checks.optional(checks.ttl_seconds, "ttl_seconds", ttl_seconds),
        }
        if (content := checks.optional(checks.value, "value", value)) is None:
            logger.warning('None is stored as an empty value of %r; write "", or delete the key', key)
        body = to_bytes(content or b"")
        return await self._write(Request("PUT", _key_path(key), query, _build_condition_headers(if_version), body))

    async def delete(self, key: str | bytes, *, if_version: int | None = None) -> Written:
        """Delete a key if it exists. With `if_version`, raise `ConditionFailed` unless the key has this version."""
        return await self._write(Request("DELETE", _key_path(key), headers=_build_condition_headers(if_version)))

    async def delete_in_parts(
        self, prefix: str | bytes, *, on_progress: Callable[[int, int], None] | None = None
    ) -> Deleted:
        """Delete all keys with a prefix, however many they are. This is not atomic, and safe to cancel and to repeat.

        Keys that others write meanwhile may remain. A failure after the first deletion raises `OutcomeUnknown`.

        Args:
            prefix: the beginning of the keys; an empty one means all keys.
            on_progress: called after each page with the number of deleted keys, and their total so far. To learn the
                total, the keys are listed once more before the first deletion.
        """
        deletion = PrefixDeletion(self._transport, self.transaction, to_bytes(checks.prefix("prefix", prefix)))
        if on_progress is not None:
            checks.function("on_progress", on_progress, ("count", "total"))
        return await deletion.run(on_progress)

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
        accept_doubt: bool = False,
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
            accept_doubt: as for `get`.
        """
        limit = checks.optional(checks.integer, "limit", limit)
        query = {
            **_build_range_query(prefix, start, end),
            "limit": PAGE_ITEMS if limit is None else min(limit, PAGE_ITEMS),
            **_build_read_query(consistency, max_lag_seconds, revision),
        }
        for _ in range(LIST_ATTEMPTS - 1 if revision is None else 0):
            try:
                return await self._read_pages(query, limit, accept_doubt=accept_doubt)
            except HistoryGone:
                continue
        return await self._read_pages(query, limit, accept_doubt=accept_doubt)

    async def _read_pages(
        self, query: Mapping[str, str | bytes | int | None], limit: int | None, *, accept_doubt: bool
    ) -> Snapshot:
        items: list[Item] = []
        headers = _build_doubt_headers(accept_doubt)
        cursor = access_filter = None
        while True:
            answer = await self._transport.call(Request("GET", "/v1/kv", {**query, "cursor": cursor}, headers))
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
        if_, then = checks.sequence("if_", if_, (Compare,)), checks.sequence("then", then, OPERATIONS)
        else_ = None if else_ is None else checks.sequence("else_", else_, OPERATIONS)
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
        of the range changes. To read the history, pass `after="oldest"` and `progress=True`, and stop at the first
        change without events.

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
            **_build_range_query(prefix, start, end),
            "key": checks.optional(checks.key, "key", key),
            "from": checks.optional(checks.state, "after", after),
            "previous": "true" if previous else None,
            "consistency": checks.optional(checks.text, "consistency", consistency),
        }
        checks.seconds("progress_seconds", progress_seconds)
        return Watch(
            self._transport, query, progress=progress, progress_seconds=progress_seconds, multiplexer=self._multiplexer
        )

    @overload
    def mirror(
        self,
        prefix: str | bytes = "",
        *,
        decode: None = None,
        on_change: OnChange[bytes] | None = None,
        progress_seconds: int = 1,
    ) -> Mirror[bytes]: ...

    @overload
    def mirror(
        self,
        prefix: str | bytes = "",
        *,
        decode: Callable[[str], Value],
        on_change: OnChange[Value] | None = None,
        progress_seconds: int = 1,
    ) -> Mirror[Value]: ...

    def mirror(
        self,
        prefix: str | bytes = "",
        *,
        decode: Callable[[str], Any] | None = None,
        on_change: OnChange[Any] | None = None,
        progress_seconds: int = 1,
    ) -> Mirror[Any]:
        """Return a local copy of the keys with a prefix: `async with store.mirror("flags/") as flags: flags["dark"]`.

        Args:
            prefix: the beginning of the keys, with its final slash. The mirror's keys lack it.
            decode: makes a value from its text, such as `str.strip`, `int` or `json.loads`. The default is bytes.
            on_change: a plain or async function. After the content has changed, it gets a dict of the changed keys with
                their new values, and None for a deleted key. It is not called for the first load. Calls never overlap:
                changes during a call are merged into the next one. An exception is logged.
            progress_seconds: at this interval, the mirror learns the store's revision and its own staleness.
        """
        prefix = checks.prefix("prefix", prefix)
        checks.seconds("progress_seconds", progress_seconds)
        return Mirror(
            to_bytes(prefix),
            lambda: self.watch(prefix, progress=True, progress_seconds=progress_seconds),
            lambda: self.list(prefix),
            decode=decode,
            on_change=on_change,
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


def _read_token_file(path: str) -> str:
    return read_file(parse_path(path)).parse(parse_token)


def _key_path(key: str | bytes) -> str:
    return f"/v1/kv/{percent_encode(checks.key('key', key))}"


def _build_condition_headers(version: int | None) -> dict[str, str]:
    if version is None:
        return {}
    version = checks.version("if_version", version)
    return {"If-None-Match": "*"} if version == 0 and version is not NO_VERSION else {"If-Match": f'"{version}"'}


def _build_range_query(prefix: object, start: object, end: object) -> Query:
    return {
        "prefix": checks.prefix("prefix", prefix) if prefix or type(prefix) is int else None,
        "start": checks.optional(checks.prefix, "start", start),
        "end": checks.optional(checks.prefix, "end", end),
    }


def _build_doubt_headers(is_accepted: bool) -> dict[str, str]:
    return {"SLKV-Accept-Doubt": "true"} if is_accepted else {}


def _build_read_query(consistency: Consistency | None, max_lag_seconds: float | None, revision: int | None) -> Query:
    max_lag_seconds = checks.optional(checks.seconds, "max_lag_seconds", max_lag_seconds)
    return {
        "consistency": checks.optional(checks.text, "consistency", consistency),
        "max_lag_ms": None if max_lag_seconds is None else int(max_lag_seconds * 1000),
        "revision": checks.optional(checks.revision, "revision", revision),
    }
