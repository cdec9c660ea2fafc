"""Reads the stores for the rules in `core.upgrade`, and lets one pass at a time take a turn."""

import asyncio
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from dataclasses import dataclass, replace
from datetime import datetime, timedelta
from typing import Final

from msgspec import structs

from sharedlogkv_operator.clients.kube import KubeClient
from sharedlogkv_operator.config import Config
from sharedlogkv_operator.core.children.diff import Child
from sharedlogkv_operator.core.children.manifests import build_selector_text
from sharedlogkv_operator.core.children.upgrade import (
    PINNED_LABEL,
    TEMPLATE_LABEL,
    TRIAL_LABEL,
    Turn,
    has_new_pod_settings,
    needs_upgrade,
    read_label,
)
from sharedlogkv_operator.core.errors import KubeRefused, KubeUnavailable
from sharedlogkv_operator.core.model.conditions import Finding
from sharedlogkv_operator.core.model.outcome import Outcome
from sharedlogkv_operator.core.model.pods import view_pods
from sharedlogkv_operator.core.model.resource import PartialResource, Resource, parse_partial_resource
from sharedlogkv_operator.core.upgrade.fleet import Fleet, Need
from sharedlogkv_operator.core.upgrade.store_view import HALTED, StoreView, view_store
from sharedlogkv_operator.core.upgrade.trial import Pace, TrialState

MAX_VIEW_AGE: Final = timedelta(seconds=5)
"""Waiting stores share their views of the others for this time, so that not every pass reads every store."""


@dataclass(frozen=True, slots=True)
class Permit:
    """A store's turn, and the default image that its Deployment gets in this pass."""

    turn: Turn
    image: str


class UpgradeGate:
    """Decides for all stores. Its memory is only a cache: the Deployments and the statuses have the state."""

    def __init__(
        self, kube: KubeClient, *, config: Config, now: Callable[[], datetime], enqueue: Callable[[str], None]
    ) -> None:
        """Create the gate. It reads other stores only for a store that is new or takes part in an upgrade."""
        self._kube = kube
        self._image = config.replica_image
        self._pace = Pace(
            soak=timedelta(seconds=config.upgrade_pause_seconds),
            timeout=timedelta(seconds=config.upgrade_timeout_seconds),
        )
        self._now = now
        self._enqueue = enqueue
        self._lock = asyncio.Lock()
        self._views: dict[str, StoreView] = {}
        self._needs: dict[str, Need] = {}
        self._listed_at: datetime | None = None
        self._first_listed_at: datetime | None = None

    async def observe(self, resource: Resource) -> None:
        """Read the store at the start of a pass. A finished trial is removed, so that later problems halt nothing.

        Raises:
            KubeUnavailable, KubeRefused: a request failed.
        """
        view = await self._read(resource)
        state = TrialState.NONE if view is None else view.trial.state
        # Without a timeout, an unfinished rollout is inconclusive at once. Its label lets a correction find it.
        if state is TrialState.PASSED or (state is TrialState.INCONCLUSIVE and self._pace.timeout):
            patch = {"metadata": {"labels": {TRIAL_LABEL: None}}}
            await self._kube.merge_patch("Deployment", resource.identity.namespace, resource.identity.name, patch)

    @asynccontextmanager
    async def request_turn(self, resource: Resource, deployment: Child, *, is_able: bool) -> AsyncIterator[Permit]:
        """Yield the store's permit. The caller applies the Deployment inside the context.

        `deployment.wanted` has the operator's image. Without `is_able`, the store takes no turn.

        Raises:
            KubeUnavailable, KubeRefused: the stores can't be read.
        """
        key = resource.identity.key
        permit = await self._decide(resource, deployment, is_able=is_able)
        if permit.turn in (Turn.TRIAL, Turn.OUT_OF_TURN):
            async with self._lock:
                self._listed_at = None  # No turn may rest on old views.
                permit = await self._decide(resource, deployment, is_able=is_able)
                if permit.turn is not Turn.WAIT:
                    self._needs[key] = Need.UNABLE  # If the write fails, no store waits for this one.
                yield permit
                await self._read(resource)
                if not await self._still_needs_upgrade(resource, deployment):
                    self._needs[key] = Need.NONE
        else:
            yield permit
            await self._read(resource)

    async def would_wait(self, resource: Resource, deployment: Child) -> bool:
        """Return True if a paused store would wait for its turn now. No other store waits for it."""
        key = resource.identity.key
        permit = await self._decide(resource, deployment, is_able=True)
        if permit.turn is not Turn.NOT_NEEDED:
            self._needs[key] = Need.UNABLE
        return permit.turn is Turn.WAIT

    async def find_halt(self, resource: PartialResource) -> Finding | None:
        """Return the failure that halts the upgrade. Return None for a store that has finished its upgrade.

        Raises:
            KubeUnavailable, KubeRefused: the stores can't be read.
        """
        view = await self._read(resource)
        takes_part = view is not None and (view.trial.is_blocking or self._needs.get(view.key) is not Need.NONE)
        return (await self._read_fleet()).halt if takes_part else None

    async def add_halt(self, resource: PartialResource, outcome: Outcome) -> Outcome:
        """Set or clear the condition `UpgradeHalted`. It stays as it is while the stores can't be read."""
        try:
            return replace(outcome, notices={**outcome.notices, HALTED: await self.find_halt(resource)})
        except (KubeRefused, KubeUnavailable):
            return outcome

    def is_waiting(self, resource: Resource) -> bool:
        """Return True if the store is known to need the upgrade."""
        return self._needs.get(resource.identity.key) in (Need.WAITING, Need.UNABLE)

    def keep_image(self, resource: Resource) -> Resource:
        """Return the resource for building Jobs. Until its upgrade, its `spec.image` is the image of its replicas."""
        view = self._views.get(resource.identity.key)
        if view is None or resource.spec.image is not None or self._needs.get(view.key) is Need.NONE:
            return resource
        return replace(resource, spec=structs.replace(resource.spec, image=view.image))

    def forget(self, namespace: str, name: str) -> None:
        """Drop a store that no longer exists."""
        self._views.pop(f"{namespace}/{name}", None)
        self._needs.pop(f"{namespace}/{name}", None)

    async def _decide(self, resource: Resource, deployment: Child, *, is_able: bool) -> Permit:
        """Return the permit, and note the store's need."""
        key, wanted, live = resource.identity.key, deployment.wanted or {}, deployment.live
        if live is None and resource.spec.image is None:
            image = (await self._read_fleet()).choose_working_image() or self._image
            self._needs[key] = Need.NONE if image == self._image else Need.WAITING
            return Permit(Turn.NOT_NEEDED if image == self._image else Turn.WAIT, image)
        view = await self._read(resource) if live and needs_upgrade(resource, wanted, live) else None
        if live is None or view is None:
            self._needs[key] = Need.NONE
            return Permit(Turn.NOT_NEEDED, self._image)
        self._needs[key] = Need.WAITING if is_able else Need.UNABLE
        fleet, gets_new_pods = await self._read_fleet(), has_new_pod_settings(resource, wanted, live)
        turn = fleet.choose_turn(view, gets_new_pods=gets_new_pods) if is_able else Turn.WAIT
        if turn is not Turn.WAIT:
            return Permit(turn, self._image)
        if read_label(live, PINNED_LABEL):  # A removed `spec.image` may have been faulty, so it is not kept.
            return Permit(turn, fleet.choose_working_image() or view.image)
        return Permit(turn, view.image)

    async def _still_needs_upgrade(self, resource: Resource, deployment: Child) -> bool:
        """Return True if the Deployment was not upgraded, for example because of a conflict."""
        live = await self._kube.get_child("Deployment", resource.identity.namespace, resource.identity.name)
        return needs_upgrade(resource, deployment.wanted or {}, live or {})

    async def _read_fleet(self) -> Fleet:
        now = self._now()
        if self._listed_at is None or not self._listed_at <= now < self._listed_at + MAX_VIEW_AGE:
            stores = [parse_partial_resource(raw) for raw in await self._kube.list_resources()]
            for key in self._views.keys() - {store.identity.key for store in stores}:
                del self._views[key]
            for store in stores:
                await self._read(store)
            self._listed_at = now
        self._first_listed_at = self._first_listed_at or now
        # If all passes of a store fail, its need stays unknown. The others then wait only until the timeout.
        default = Need.UNKNOWN if now < self._first_listed_at + self._pace.timeout else Need.UNABLE
        needs = {key: self._needs.get(key, default) for key in self._views}
        return Fleet([self._views[key] for key in sorted(needs)], needs, self._image)

    async def _read(self, resource: PartialResource) -> StoreView | None:
        """Update and return the view of a store. Return None if it has no Deployment that takes turns."""
        identity = resource.identity
        try:
            deployment = await self._kube.get_child("Deployment", identity.namespace, identity.name) or {}
            has_trial = read_label(deployment, TRIAL_LABEL) is not None
            listed = await self._kube.list_pods(identity.namespace, build_selector_text(identity)) if has_trial else ()
        except KubeRefused:  # Our rights in a namespace end when it is deleted.
            deployment, listed = {}, ()
        if read_label(deployment, TEMPLATE_LABEL) is None:
            self._views.pop(identity.key, None)
            return None
        pods = view_pods(listed, deployment_name=identity.name)
        view = self._views[identity.key] = view_store(resource, deployment, pods, pace=self._pace, now=self._now())
        return view
