"""Reads the stores for the rules in `core.upgrade`, lets one pass at a time take a turn, and wakes waiting stores.

All stores are read once, when the first store is new or takes part in an upgrade. After that, each pass updates the
view of its own store. This is enough, because each change of a store, its Deployment or its pods causes a pass.
"""

import asyncio
from collections.abc import AsyncIterator, Callable, Iterable, Mapping
from contextlib import asynccontextmanager, suppress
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
from sharedlogkv_operator.core.errors import KubeFailure, KubeRefused
from sharedlogkv_operator.core.model.conditions import Condition, Finding, parse_conditions
from sharedlogkv_operator.core.model.outcome import Outcome
from sharedlogkv_operator.core.model.pods import view_pods
from sharedlogkv_operator.core.model.resource import PartialResource, Resource, parse_partial_resource
from sharedlogkv_operator.core.upgrade.fleet import Fleet, Need
from sharedlogkv_operator.core.upgrade.line import WaitingLine
from sharedlogkv_operator.core.upgrade.loading import Loading, has_running_start
from sharedlogkv_operator.core.upgrade.store_view import HALTED, StoreView, view_store
from sharedlogkv_operator.core.upgrade.trial import TrialState
from sharedlogkv_operator.reconcile.schedule import SOON_SECONDS

MAX_VIEW_AGE: Final = timedelta(seconds=2 * SOON_SECONDS)
"""The view of a store on trial is read again at this age, even if the store's own pass is late."""

MAX_VIEW_AGE_FOR_TURN: Final = timedelta(seconds=1)
"""The age limit before a store takes a turn. So a failure halts the upgrade before the failed store's next pass."""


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
        """Create the gate. `enqueue` requests a pass of the store `namespace/name`."""
        self._kube = kube
        self._image = config.replica_image
        self._pace = config.upgrade_pace
        self._now = now
        self._enqueue = enqueue
        self._fleet = Fleet(self._image, max_wave_size=self._pace.max_wave_size)
        self._line = WaitingLine(self._fleet)
        self._turn_lock = asyncio.Lock()
        self._unfinished_turn: str | None = None
        self._list_lock = asyncio.Lock()
        self._is_listed = False
        self._unknown_until: datetime | None = None
        self._read_at: dict[str, datetime] = {}
        self._loading: dict[str, Loading] = {}  # of each store on trial
        self._told_to_wait: dict[str, bool] = {}  # `gets_new_pods` of each store that its running pass left waiting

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
            async with self._turn_lock:
                if self._unfinished_turn is not None:  # Its pass may have failed after the write.
                    await self._read_again(self._unfinished_turn)
                await self._read_fleet(MAX_VIEW_AGE_FOR_TURN)
                permit = await self._decide(resource, deployment, is_able=is_able)
                if permit.turn is not Turn.WAIT:
                    self._give_up_turn(key)  # If the write fails, no store waits for this one.
                self._unfinished_turn = key
                yield permit
                await self._read(resource)
                self._unfinished_turn = None
                if not await self._still_needs_upgrade(resource, deployment):
                    self._fleet.note_upgrade(key)
        else:
            yield permit
            await self._read(resource)

    async def would_wait(self, resource: Resource, deployment: Child) -> bool:
        """Return True if a paused store would wait for its turn now. No other store waits for it."""
        key = resource.identity.key
        permit = await self._decide(resource, deployment, is_able=True)
        if permit.turn is not Turn.NOT_NEEDED:
            self._give_up_turn(key)
        return permit.turn is Turn.WAIT

    async def find_halt(self, resource: PartialResource) -> Finding | None:
        """Return the failure that halts the upgrade. Return None for a store that has finished its upgrade.

        Raises:
            KubeUnavailable, KubeRefused: the stores can't be read.
        """
        key = resource.identity.key
        if self._fleet.takes_part(key) or key not in self._fleet.stores:
            await self._read(resource)
        return (await self._read_fleet()).halt if self._fleet.takes_part(key) else None

    async def add_halt(self, resource: PartialResource, outcome: Outcome) -> Outcome:
        """Set or clear the condition `UpgradeHalted`. It stays as it is while the stores can't be read."""
        if outcome.replicas is not None and (loading := self._loading.get(resource.identity.key)):
            loading.observe(outcome.replicas, self._now())
        try:
            return replace(outcome, notices={**outcome.notices, HALTED: await self.find_halt(resource)})
        except KubeFailure:
            return outcome

    async def conclude(self, resource: PartialResource, outcome: Outcome, conditions: Iterable[Condition]) -> Outcome:
        """Note the conditions that the pass has written. Request an early pass for a store on trial."""
        by_type = {condition.type: condition for condition in conditions}
        if by_type != parse_conditions(resource.raw):
            with suppress(KubeFailure):
                await self._read(resource, by_type)
        view = self._fleet.stores.get(resource.identity.key)
        if view is None or view.trial.state is TrialState.NONE:  # A finished trial needs a pass that removes it.
            return outcome
        return replace(outcome, requeue_seconds=min(outcome.requeue_seconds or SOON_SECONDS, SOON_SECONDS))

    def end_pass(self, namespace: str, name: str) -> None:
        """Wake the stores whose turn has come, or whose `UpgradeHalted` must change. Each pass must end with this."""
        key = f"{namespace}/{name}"
        gets_new_pods = self._told_to_wait.pop(key, None)
        if not self._is_listed:
            return
        if self._unknown_until is not None and self._now() >= self._unknown_until:
            # If all passes of a store fail, its need stays unknown. The others then wait only until the timeout.
            self._unknown_until = None
            for unknown in [each for each in self._fleet.stores if self._fleet.get_need(each) is Need.UNKNOWN]:
                self._fleet.set_need(unknown, Need.UNABLE)
        for woken in self._line.end_pass(key, waits=gets_new_pods is not None, gets_new_pods=bool(gets_new_pods)):
            self._enqueue(woken)

    def is_waiting(self, resource: Resource) -> bool:
        """Return True if the store is known to need the upgrade."""
        return self._fleet.get_need(resource.identity.key) in (Need.WAITING, Need.UNABLE)

    def keep_image(self, resource: Resource) -> Resource:
        """Return the resource for building Jobs. Until its upgrade, its `spec.image` is the image of its replicas."""
        view = self._fleet.stores.get(resource.identity.key)
        if view is None or resource.spec.image is not None or self._fleet.get_need(view.key) is Need.NONE:
            return resource
        return replace(resource, spec=structs.replace(resource.spec, image=view.image))

    def forget(self, namespace: str, name: str) -> None:
        """Drop a store that no longer exists."""
        self._fleet.remove(f"{namespace}/{name}")
        self._read_at.pop(f"{namespace}/{name}", None)
        self._loading.pop(f"{namespace}/{name}", None)

    async def _decide(self, resource: Resource, deployment: Child, *, is_able: bool) -> Permit:
        """Return the permit, and note the store's need."""
        key, wanted, live = resource.identity.key, deployment.wanted or {}, deployment.live
        if live is None and resource.spec.image is None:
            image = (await self._read_fleet()).choose_working_image() or self._image
            self._fleet.set_need(key, Need.NONE if image == self._image else Need.WAITING)
            return Permit(Turn.NOT_NEEDED if image == self._image else Turn.WAIT, image)
        view = await self._read(resource) if live and needs_upgrade(resource, wanted, live) else None
        if live is None or view is None:
            self._fleet.set_need(key, Need.NONE)
            return Permit(Turn.NOT_NEEDED, self._image)
        self._fleet.set_need(key, Need.WAITING if is_able else Need.UNABLE)
        fleet, gets_new_pods = await self._read_fleet(), has_new_pod_settings(resource, wanted, live)
        turn = fleet.choose_turn(view, gets_new_pods=gets_new_pods) if is_able else Turn.WAIT
        if turn is not Turn.WAIT:
            return Permit(turn, self._image)
        if is_able:
            self._told_to_wait[key] = gets_new_pods
        if read_label(live, PINNED_LABEL):  # A removed `spec.image` may have been faulty, so it is not kept.
            return Permit(turn, fleet.choose_working_image() or view.image)
        return Permit(turn, view.image)

    def _give_up_turn(self, key: str) -> None:
        self._fleet.set_need(key, Need.UNABLE)
        self._told_to_wait.pop(key, None)

    async def _still_needs_upgrade(self, resource: Resource, deployment: Child) -> bool:
        """Return True if the Deployment was not upgraded, for example because of a conflict."""
        live = await self._kube.get_child("Deployment", resource.identity.namespace, resource.identity.name)
        return needs_upgrade(resource, deployment.wanted or {}, live or {})

    async def _read_fleet(self, max_age: timedelta = MAX_VIEW_AGE) -> Fleet:
        """Return the fleet, with views of the stores on trial that are younger than `max_age`."""
        async with self._list_lock:
            if not self._is_listed:
                for store in map(parse_partial_resource, await self._kube.list_resources()):
                    if store.identity.key not in self._read_at:
                        await self._read(store)
                self._is_listed, self._unknown_until = True, self._now() + self._pace.timeout
        now = self._now()
        for key in [each for each in self._fleet.trials if not now - max_age < self._read_at[each] <= now]:
            await self._read_again(key)
        return self._fleet

    async def _read_again(self, key: str) -> None:
        namespace, _, name = key.partition("/")
        try:
            raw = await self._kube.get_resource(namespace, name)
        except KubeRefused:
            raw = None
        if raw is None:
            self.forget(namespace, name)
        else:
            await self._read(parse_partial_resource(raw))

    async def _read(
        self, resource: PartialResource, conditions: Mapping[str, Condition] | None = None
    ) -> StoreView | None:
        """Update and return the view of a store. Return None if it has no Deployment that takes turns."""
        identity = resource.identity
        try:
            deployment = await self._kube.get_child("Deployment", identity.namespace, identity.name) or {}
            has_trial = read_label(deployment, TRIAL_LABEL) is not None
            listed = await self._kube.list_pods(identity.namespace, build_selector_text(identity)) if has_trial else ()
        except KubeRefused:  # Our rights in a namespace end when it is deleted.
            deployment, listed = {}, ()
        view, now = None, self._now()
        if read_label(deployment, TEMPLATE_LABEL) is not None:
            pods, conditions = (
                view_pods(listed, deployment_name=identity.name),
                conditions or parse_conditions(resource.raw),
            )
            # A restarted operator has seen no progress yet. It trusts a running start, unless the upgrade has halted.
            is_trusted = has_running_start(resource.raw) and HALTED not in conditions
            loading = self._loading.pop(identity.key, None) or Loading(now if is_trusted else None)
            if read_label(deployment, TRIAL_LABEL) is not None:
                self._loading[identity.key] = loading
            view = view_store(
                resource, conditions, deployment, pods, pace=self._pace, now=now, advanced_at=loading.advanced_at
            )
        self._read_at[identity.key] = now
        self._fleet.put(identity.key, view)
        return view
