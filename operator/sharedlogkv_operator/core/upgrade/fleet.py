"""Decides which store is upgraded next. For a store that needs the upgrade, the first matching row holds.

| situation | turn |
|---|---|
| Its trial of an earlier upgrade still runs or fails, so this upgrade is the correction. | `TRIAL` |
| It is not healthy, and the upgrade is a rollback to its previous image. | `OUT_OF_TURN` |
| The upgrade is *halted*: a trial has failed. | `WAIT` |
| It is broken, and its image works in no store. | `OUT_OF_TURN` |
| It is broken or suspended. | `WAIT` until the upgrade is *proven*, then `OUT_OF_TURN` |
| It gets new pods anyway, and the upgrade is proven. | `OUT_OF_TURN` |
| A trial runs, or a store of an earlier `Rank` waits. | `WAIT` |
| It is degraded, and the upgrade is proven. | `OUT_OF_TURN` |
| Otherwise. | `TRIAL` |

An upgrade is proven once a healthy store runs it, and the labelled canaries have had their trials.
"""

from collections import Counter
from collections.abc import Collection, Mapping
from dataclasses import dataclass
from enum import Enum, IntEnum, auto
from functools import cached_property

from sharedlogkv.api.reasons import Reason
from sharedlogkv_operator.core import constants
from sharedlogkv_operator.core.children.upgrade import Turn
from sharedlogkv_operator.core.model.conditions import Finding
from sharedlogkv_operator.core.upgrade.store_view import Canary, Health, StoreView
from sharedlogkv_operator.core.upgrade.trial import TrialState


class Need(Enum):
    """Tells if a store needs the upgrade. Only the store's own pass can build its template and find out."""

    UNKNOWN = auto()  # the operator has just started
    NONE = auto()
    WAITING = auto()
    UNABLE = auto()  # it needs the upgrade, but is paused, lacks Kafka, or is refused


class Rank(IntEnum):
    """The order of the stores until the upgrade is proven."""

    CANARY = auto()
    ORDINARY = auto()
    PINNED = auto()  # it can try only the template
    FRAGILE = auto()
    NOT_FIRST = auto()
    DEGRADED = auto()
    NOT_SERVING = auto()


@dataclass(frozen=True)
class Fleet:
    """All stores with a Deployment, their needs by key, and the operator's default image."""

    stores: Collection[StoreView]
    needs: Mapping[str, Need]
    image: str

    def choose_turn(self, store: StoreView, *, gets_new_pods: bool) -> Turn:
        """Return the turn of a store that needs the upgrade. `gets_new_pods`: its own settings have changed too."""
        if store.trial.is_blocking and store.health is not Health.SUSPENDED:
            return Turn.TRIAL
        if store.health is not Health.HEALTHY and self._is_rollback(store):
            return Turn.OUT_OF_TURN
        if self.halt is not None:
            return Turn.WAIT
        if store.health in (Health.BROKEN, Health.SUSPENDED):
            return Turn.OUT_OF_TURN if self.is_proven or self._is_broken_by_image(store) else Turn.WAIT
        if gets_new_pods and self.is_proven:
            return Turn.OUT_OF_TURN
        rank = Rank.DEGRADED if gets_new_pods else _rank(store)  # Its own change could make the trial fail.
        if any(self._is_ahead(other, of=rank) for other in self.stores if other.key != store.key):
            return Turn.WAIT
        return Turn.OUT_OF_TURN if rank is Rank.DEGRADED and self.is_proven else Turn.TRIAL

    def choose_working_image(self) -> str | None:
        """Return the image that most stores had before the upgrade.

        Return None if the upgrade is proven and not halted, or if no such image is known to work.
        """
        if self.is_proven and self.halt is None:
            return None
        stores = [each for each in self.stores if each.pinned_image is None]
        waiting = [each.image for each in stores if self._is_waiting(each) and _runs_well(each)]
        on_trial = [each.previous_image for each in stores if each.previous_image and each.trial.is_blocking]
        images = Counter([*waiting, *on_trial])
        return max(sorted(images), key=images.__getitem__, default=None)

    @cached_property
    def is_proven(self) -> bool:
        """True if a healthy store runs the upgrade, and no labelled canary has yet to pass."""
        canaries = [each for each in self.stores if each.canary is Canary.FIRST]
        return self._has_worked and not any(
            self._holds_turn(each) or (self._is_waiting(each) and each.health is Health.HEALTHY) for each in canaries
        )

    @cached_property
    def halt(self) -> Finding | None:
        """The failure that halts the upgrade, or None."""
        for store in self.stores:
            if store.trial.state is TrialState.FAILED and self._has_upgrade(store):
                return Finding(Reason.UPGRADE_FAILED, self._describe_failure(store))
        return None if self._has_worked else self._recall_halt()

    def _recall_halt(self) -> Finding | None:
        """Return the failure of this image that a store's status still has.

        So the halt lasts while a crashed pod starts again, and after the failed store is deleted, suspended or pinned.
        """
        prefix = _build_message_prefix(self.image)
        ignored = tuple(f"{prefix}{each.key}:" for each in self.stores if each.canary is Canary.IGNORED)
        messages = [each.halt_message for each in self.stores if each.halt_message.startswith(prefix)]
        message = min((each for each in messages if not each.startswith(ignored)), default=None)
        return None if message is None else Finding(Reason.UPGRADE_FAILED, message)

    def _describe_failure(self, store: StoreView) -> str:
        prefix = _build_message_prefix(store.pinned_image or self.image)
        return (
            f"{prefix}{store.key}: {store.trial.cause}. No other store is upgraded. Roll the operator back, or correct "
            f"the image. If that store alone is at fault, label it {constants.CANARY_LABEL}={Canary.IGNORED.value}. If "
            f"it is gone, set spec.image of another store to this image: the upgrade resumes when that store is healthy"
        )

    @cached_property
    def _has_worked(self) -> bool:
        return any(
            self.needs[each.key] is Need.NONE and _runs_well(each)
            for each in self.stores
            if each.pinned_image is None or each.image == self.image
        )

    def _is_rollback(self, store: StoreView) -> bool:
        is_changing = store.pinned_image is None and store.image != self.image
        return is_changing and store.previous_image == self.image

    def _is_broken_by_image(self, store: StoreView) -> bool:
        """Return True if a broken store's image works nowhere. A store on trial counts with its previous image."""
        working = {each.previous_image for each in self.stores if each.trial.state is not TrialState.NONE} | {
            each.image
            for each in self.stores
            if each.trial.state is TrialState.NONE and each.health in (Health.HEALTHY, Health.DEGRADED)
        }
        is_suspect = store.pinned_image is None and store.image not in working
        return store.health is Health.BROKEN and (is_suspect or not working)

    def _is_ahead(self, store: StoreView, *, of: Rank) -> bool:
        return self._holds_turn(store) or (not self.is_proven and self._is_waiting(store) and _rank(store) < of)

    def _holds_turn(self, store: StoreView) -> bool:
        return store.trial.is_blocking and (self._has_upgrade(store) or self._is_waiting(store))

    def _has_upgrade(self, store: StoreView) -> bool:
        """Return True if the store has this upgrade, and not an earlier one. Until it is reconciled, images tell."""
        need = self.needs[store.key]
        return need is Need.NONE or (need is not Need.WAITING and store.image == self.image)

    def _is_waiting(self, store: StoreView) -> bool:
        return self.needs[store.key] in (Need.UNKNOWN, Need.WAITING)


def _rank(store: StoreView) -> Rank:
    if store.health is not Health.HEALTHY:
        return Rank.DEGRADED if store.health is Health.DEGRADED else Rank.NOT_SERVING
    if store.canary is not None:
        return Rank.CANARY if store.canary is Canary.FIRST else Rank.NOT_FIRST
    if store.is_fragile:
        return Rank.FRAGILE
    return Rank.ORDINARY if store.pinned_image is None else Rank.PINNED


def _runs_well(store: StoreView) -> bool:
    return store.health is Health.HEALTHY and not store.trial.is_blocking


def _build_message_prefix(image: str) -> str:
    return f"the upgrade with the image {image} has failed on the store "
