"""The step of a pass that writes a store's Secrets, and makes the kubelets deliver them.

It is the first step and depends on no other, so that no problem of Kafka or of a child prevents a revocation.
"""

import asyncio
import contextlib
from collections.abc import Callable
from dataclasses import dataclass, replace
from datetime import datetime, timedelta
from secrets import token_hex
from typing import Final

from cryptography.hazmat.primitives.asymmetric import ec

from sharedlogkv.api.names import STORE_LABEL
from sharedlogkv.api.reasons import Reason
from sharedlogkv_operator.clients.kube import KubeClient
from sharedlogkv_operator.core.access.access_file import Issuer
from sharedlogkv_operator.core.access.ca_changes import describe_ca_change
from sharedlogkv_operator.core.access.client_check import ClientReport, is_spec_applied, parse_last_report
from sharedlogkv_operator.core.access.store_secrets import StoreSecrets, list_user_secrets
from sharedlogkv_operator.core.children.diff import Child, find_foreign_child
from sharedlogkv_operator.core.children.manifests import build_selector_text
from sharedlogkv_operator.core.errors import KubeFailure, KubeRefused
from sharedlogkv_operator.core.json_fields import JsonObject, get_object
from sharedlogkv_operator.core.model.client_trust import ClientTrust
from sharedlogkv_operator.core.model.conditions import Finding
from sharedlogkv_operator.core.model.outcome import Event, Outcome
from sharedlogkv_operator.core.model.pods import SECRETS_VERSION, choose_secrets_version, view_pods
from sharedlogkv_operator.core.model.resource import Identity, Resource, SecretRole
from sharedlogkv_operator.logs import log
from sharedlogkv_operator.reconcile.children import describe_conflict, describe_failure
from sharedlogkv_operator.reconcile.client_reports import CheckedSecrets, ClientReports
from sharedlogkv_operator.reconcile.schedule import SOON_SECONDS
from sharedlogkv_operator.reconcile.settled import AccessInputs

TOKEN_BYTES: Final = 32
ISSUER_REFRESH: Final = timedelta(seconds=60)
MAX_REPEATED_WRITES: Final = 3
"""If a webhook alters what the operator writes, each write would cause the next one."""

RENEWAL_CHECK: Final = timedelta(minutes=10)
"""Unchanged Secrets are checked at this interval, because parsing keys and verifying signatures is slow."""


@dataclass(frozen=True, slots=True)
class AccessResult:
    """The result of the step.

    Attributes:
        problem: the reason why a Secret was not written.
        clients: tells whether clients can connect. It joins the outcome once the replicas were observed.
        unusable: the credentials and certificates of the spec that have no effect.
        is_waiting: True if the step has more to do after some time.
        client_trust: the CAs that clients must trust; None if they are unknown.
        events: the event about a change of these CAs.
        inputs: None if the Secrets could not be read.
    """

    problem: Finding | None
    clients: ClientReport
    unusable: Finding | None = None
    is_waiting: bool = False
    client_trust: ClientTrust | None = None
    events: tuple[Event, ...] = ()
    inputs: AccessInputs | None = None

    def add_to(self, outcome: Outcome) -> Outcome:
        """Return the outcome with this result."""
        return replace(
            outcome,
            problem=self.problem or outcome.problem,
            access=self.unusable,
            client_trust=self.client_trust,
            events=(*self.events, *outcome.events),
            requeue_seconds=outcome.requeue_seconds or (SOON_SECONDS if self.is_waiting else None),
        )


class AccessStep:
    """Manages the certificates, tokens and access rules of stores."""

    def __init__(self, kube: KubeClient, *, now: Callable[[], datetime]) -> None:
        """Create the step. All stores share it, and the issuer that it has read."""
        self._kube = kube
        self._now = now
        self._issuer: Issuer | None = None
        self._issuer_asked_at: datetime | None = None
        self._issuer_lock = asyncio.Lock()
        self._up_to_date: dict[str, object] = {}  # `input_version` by uid
        self._repeated_writes: dict[str, tuple[object, int]] = {}  # by uid: the last `input_version`, and a count
        self._cleared_at = now()
        self._reports = ClientReports()

    async def reconcile(self, resource: Resource) -> AccessResult:
        """Write the outdated Secrets, and annotate the pods that may have older files."""
        try:
            secrets, problem = await self._read(resource, fresh=False), None
            if self._needs_write(secrets):
                # A stale cache could bring back a revoked token, so no write may depend on it.
                secrets, problem = await self._write(await self._read(resource, fresh=True))
                self._count_write(secrets, has_failed=problem is not None)
            is_delivering = await self._annotate_pods(resource.identity, secrets.mounted_version)
        except KubeFailure as error:
            return AccessResult(describe_failure(error), parse_last_report(resource))
        trust, checked = secrets.find_client_trust(), await self._reports.check(secrets)
        return AccessResult(
            problem,
            checked.report,
            _describe_unusable(secrets, checked),
            is_waiting=is_delivering or secrets.is_rotating,
            client_trust=trust,
            events=describe_ca_change(secrets, trust),
            inputs=AccessInputs(secrets.issuer, checked.until),
        )

    async def is_current(self, resource: Resource, inputs: AccessInputs) -> bool:
        """Return True if `reconcile` would have the same result with unchanged Secrets."""
        return self._now() < inputs.valid_until and await self._read_issuer(resource) == inputs.issuer

    async def plan(self, resource: Resource) -> tuple[list[str], Finding | None]:
        """Return the pending changes without their content, and `AccessResult.unusable`.

        Raises:
            KubeUnavailable, KubeRefused: a Secret can't be read.
        """
        secrets, lines = await self._read(resource, fresh=False), []
        for name in secrets.names:
            if conflict := _find_conflict(secrets, name):
                lines.append(conflict.message)
            elif secrets.may_adopt(name):
                lines.append(f"adopt Secret {name}")
            elif _is_outdated(secrets, name):
                lines.append(f"{'change' if secrets.live[name] else 'create'} Secret {name}")
        lines += (f"delete Secret {name}" for name in secrets.obsolete_names)
        return lines, _describe_unusable(secrets, await self._reports.check(secrets))

    async def check_paused(self, resource: Resource) -> ClientReport:
        """Return `AccessResult.clients` without a write. In a paused store, nothing repairs or renews the Secrets."""
        with contextlib.suppress(KubeFailure):  # `plan` reports these errors
            deployment = await self._kube.get_child("Deployment", resource.identity.namespace, resource.identity.name)
            if deployment is not None and is_spec_applied(resource, deployment):
                return (await self._reports.check(await self._read(resource, fresh=False))).report
        return parse_last_report(resource)

    def _needs_write(self, secrets: StoreSecrets) -> bool:
        if abs(secrets.now - self._cleared_at) >= RENEWAL_CHECK:
            self._up_to_date, self._repeated_writes, self._cleared_at = {}, {}, secrets.now
        uid = secrets.resource.identity.uid
        if self._up_to_date.get(uid) == secrets.input_version and not secrets.is_rotating:
            return False
        version, count = self._repeated_writes.get(uid, (None, 0))
        if version != secrets.input_version:
            self._repeated_writes.pop(uid, None)
        elif count >= MAX_REPEATED_WRITES:
            return False
        if secrets.obsolete_names or any(_is_outdated(secrets, name) for name in secrets.names):
            return True
        self._up_to_date[uid] = secrets.input_version
        self._repeated_writes.pop(uid, None)
        return False

    def _count_write(self, secrets: StoreSecrets, *, has_failed: bool) -> None:
        """Count the successful writes that follow each other although no other program has changed an input."""
        identity = secrets.resource.identity
        _, count = self._repeated_writes.pop(identity.uid, (None, 0))
        if not has_failed:
            self._repeated_writes[identity.uid] = secrets.input_version, count + 1
            if count + 1 == MAX_REPEATED_WRITES:
                log.warning("Secrets are not stored as written; check the admission webhooks", resource=identity.key)

    async def _read(self, resource: Resource, *, fresh: bool) -> StoreSecrets:
        issuer = await self._read_issuer(resource)
        identity = resource.identity
        live = {name: await self._read_secret(identity, name, fresh=fresh) for name in resource.access_secret_names}
        if (operator_secret := live[identity.name_secret(SecretRole.OPERATOR)]) is not None:
            for name in set(list_user_secrets(identity, operator_secret)).difference(live):
                live[name] = await self._read_secret(identity, name, fresh=fresh)
        elif fresh:  # The list of the users' Secrets is lost, so find them by their label.
            listed = await self._kube.list_secrets(identity.namespace, f"{STORE_LABEL}={identity.name}")
            for secret in listed:
                live.setdefault(str(get_object(secret, "metadata")["name"]), secret)
        return StoreSecrets(
            resource,
            live,
            issuer=issuer,
            now=self._now(),
            generate_key=lambda: ec.generate_private_key(ec.SECP256R1()),
            generate_token=lambda: token_hex(TOKEN_BYTES).encode(),
        )

    async def _read_secret(self, identity: Identity, name: str, *, fresh: bool) -> JsonObject | None:
        """Return a Secret of the store's namespace. A referenced Secret that may not be read counts as missing."""
        try:
            return await self._kube.get_secret(identity.namespace, name, fresh=fresh)
        except KubeRefused as error:
            if name in identity.secret_names:
                raise
            log.warning("a Secret can't be read, and counts as missing", resource=identity.key, error=str(error))
            return None

    async def _read_issuer(self, resource: Resource) -> Issuer | None:
        """Return the latest issuer that this process could read; None for a store without service accounts."""
        if not resource.spec.access.has_service_accounts:
            return None
        async with self._issuer_lock:
            if self._issuer_asked_at is None or abs(self._now() - self._issuer_asked_at) >= ISSUER_REFRESH:
                try:
                    self._issuer = await self._kube.get_issuer()
                except KubeFailure as error:
                    log.warning("the keys of service accounts can't be read, so the last keys stay", error=str(error))
                self._issuer_asked_at = self._now()
        return self._issuer

    async def _write(self, secrets: StoreSecrets) -> tuple[StoreSecrets, Finding | None]:
        """Return the stored Secrets and the first problem. A problem with one Secret does not stop the others."""
        problems: list[Finding] = []
        for name in secrets.names:
            if conflict := _find_conflict(secrets, name):
                problems.append(conflict)
                continue
            for write in (self._write_patch, self._write_entries):
                try:
                    secrets = await write(secrets, name)
                except KubeFailure as error:
                    problems.append(describe_failure(error, f"the Secret {name} can't be written: "))
        for name in secrets.obsolete_names:
            try:
                await self._delete(secrets, name)
            except KubeFailure as error:
                problems.append(describe_failure(error, f"the Secret {name} can't be deleted: "))
        return secrets, next(iter(problems), None)

    async def _write_patch(self, secrets: StoreSecrets, name: str) -> StoreSecrets:
        if (patch := secrets.plan_patch(name)) is None:
            return secrets
        identity = secrets.resource.identity
        await self._kube.merge_patch("Secret", identity.namespace, name, patch)
        log.info("a Secret was patched", resource=identity.key, secret=name)
        stored = await self._kube.get_secret(identity.namespace, name, fresh=True)
        return replace(secrets, live={**secrets.live, name: stored})

    async def _write_entries(self, secrets: StoreSecrets, name: str) -> StoreSecrets:
        if secrets.is_foreign(name) or (manifest := secrets.plan_write(name)) is None:
            return secrets
        stored = await self._kube.write_secret(manifest, replaces=secrets.live[name])
        log.info("a Secret was written", resource=secrets.resource.identity.key, secret=name)
        return replace(secrets, live={**secrets.live, name: stored})

    async def _delete(self, secrets: StoreSecrets, name: str) -> None:
        """Delete the Secret of a former user."""
        identity, uid = secrets.resource.identity, str(get_object(secrets.live[name] or {}, "metadata")["uid"])
        await self._kube.delete_child("Secret", identity.namespace, name, uid=uid)
        log.info("a Secret was deleted", resource=identity.key, secret=name)

    async def _annotate_pods(self, identity: Identity, version: str) -> bool:
        """Annotate the running pods. Return True if a pod needs another annotation later.

        This only makes the kubelet faster, so errors are logged.
        """
        try:
            listed = await self._kube.list_pods(identity.namespace, build_selector_text(identity))
            running = [pod for pod in view_pods(listed, deployment_name=identity.name) if pod.ip is not None]
            values = {pod: choose_secrets_version(pod.secrets_version, version, now=self._now()) for pod in running}
            for pod, value in values.items():
                if value != pod.secrets_version:
                    await self._kube.annotate_pod(identity.namespace, pod.name, {SECRETS_VERSION: value})
        except KubeFailure as error:
            log.warning("pods may get changed Secrets late", resource=identity.key, error=str(error))
            return True
        return any(value != version for value in values.values())


def _is_outdated(secrets: StoreSecrets, name: str) -> bool:
    return bool(secrets.plan_patch(name) or secrets.plan_write(name))


def _find_conflict(secrets: StoreSecrets, name: str) -> Finding | None:
    if not secrets.is_foreign(name):
        return None
    foreign = find_foreign_child(secrets.resource.identity, [Child("Secret", {}, secrets.live[name])])
    return None if foreign is None else describe_conflict(foreign)


def _describe_unusable(secrets: StoreSecrets, checked: CheckedSecrets) -> Finding | None:
    problems = [*secrets.find_problems(), *filter(None, [checked.load_problem])]
    return Finding(Reason.ACCESS_INVALID, "; ".join(problems)) if problems else None
