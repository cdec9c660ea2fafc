"""Runs `core.access.client_check`, and keeps each store's report until a Secret changes or a date passes."""

import asyncio
from datetime import datetime, timedelta
from typing import Final, NamedTuple

from sharedlogkv_operator.clients.handshake import find_load_problem, try_handshake
from sharedlogkv_operator.core.access.client_check import ClientReport, check_clients, find_next_change
from sharedlogkv_operator.core.access.store_secrets import UNLOADABLE_ADVICE, StoreSecrets
from sharedlogkv_operator.core.constants import CERTIFICATE_ENTRY, KEY_ENTRY

MAX_AGE: Final = timedelta(hours=1)
"""Reports are dropped after this time, so deleted stores leave none behind."""


class CheckedSecrets(NamedTuple):
    """The report for one version of a store's Secrets, and the time in which it holds.

    `load_problem` is set if `tls.secretRef` is well-formed, but the replicas refuse it, as for a weak key.
    """

    report: ClientReport
    load_problem: str | None
    version: object
    since: datetime
    until: datetime


class ClientReports:
    """The reports of all stores."""

    def __init__(self) -> None:
        """Begin without reports."""
        self._by_uid: dict[str, CheckedSecrets] = {}

    async def check(self, secrets: StoreSecrets) -> CheckedSecrets:
        """Return the current report."""
        uid, now = secrets.resource.identity.uid, secrets.now
        checked = self._by_uid.get(uid)
        if checked is None or checked.version != secrets.input_version or not checked.since <= now < checked.until:
            # A tenant chooses the size of its key, and all stores share the event loop.
            has_own_key = secrets.resource.spec.tls.secret_ref is not None
            checked = await asyncio.to_thread(_check, secrets) if has_own_key else _check(secrets)
            self._by_uid = {key: each for key, each in self._by_uid.items() if now < each.until} | {uid: checked}
        return checked


def _check(secrets: StoreSecrets) -> CheckedSecrets:
    source, entries = secrets.resource.spec.tls.secret_ref, secrets.read_own_certificate()
    handshake, load_problem = None, None
    if source is not None and secrets.find_key_pair_problem() is None:
        if problem := find_load_problem(entries[CERTIFICATE_ENTRY], entries[KEY_ENTRY]):
            load_problem = f"in the Secret {source.name}, {problem}. {UNLOADABLE_ADVICE}"
        else:
            handshake = try_handshake
    until = find_next_change(secrets, latest=secrets.now + MAX_AGE)
    return CheckedSecrets(check_clients(secrets, handshake), load_problem, secrets.input_version, secrets.now, until)
