"""Decides which store is upgraded next. For a store that needs the upgrade, the first matching row holds.

| situation | turn |
|---|---|
| Its trial of an earlier upgrade has not passed, so this upgrade is the correction. | `TRIAL` |
| It is not healthy, and the upgrade is a rollback to its previous image. | `OUT_OF_TURN` |
| The upgrade is *halted*: a trial has failed. | `WAIT` |
| It is broken, and its image works in no store. | `OUT_OF_TURN` |
| The upgrade is *proven*, and the store is broken or suspended, or gets new pods anyway. | `OUT_OF_TURN` |
| A trial runs, or a store of an earlier `Rank` waits. | `WAIT` |
| It is suspended, or it is degraded and the upgrade is proven. | `OUT_OF_TURN` |
| Otherwise. | `TRIAL` |

An upgrade is proven once a healthy store runs it, and the labelled canaries have had their trials.
"""

from collections import Counter
from collections.abc import Collection, Mapping
from dataclasses import dataclass
from enum import Enum, IntEnum, auto
from functools import cached_property

from sharedlogkv_operator.core import constants
from sharedlogkv_operator.core.children.manifests import compute_digest
from sharedlogkv_operator.core.children.upgrade import Turn
from sharedlogkv_operator.core.model.conditions import Finding
from sharedlogkv_operator.core.reasons import Reason
from sharedlogkv_operator.core.upgrade.store_view import Canary, Health, StoreView
from sharedlogkv_operator.core.upgrade.trial import TrialState


class Need(Enum):
    """Tells if a store needs the upgrade. Only the store's own pass can build its template and find out."""

    UNKNOWN = auto()  # the operator has just started
    NONE = auto()
    WAITING = auto()
    UNABLE = auto()  # it needs the upgrade, but could not take a turn: it is paused, or lacks Kafka


class Rank(IntEnum):
    """The order of the stores until the upgrade is proven."""

    CANARY = auto()
    ORDINARY = auto()
    FRAGILE = auto()
    NO_CANARY = auto()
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
        if store.trial.is_blocking:
            return Turn.OUT_OF_TURN if store.health is Health.SUSPENDED else Turn.TRIAL
        if store.health is not Health.HEALTHY and self._is_rollback(store):
            return Turn.OUT_OF_TURN
        if self.halt is not None:
            return Turn.WAIT
        rank = max(_rank(store), Rank.DEGRADED) if gets_new_pods else _rank(store)
        if self._is_broken_by_image(store) or (self.is_proven and (gets_new_pods or rank is Rank.NOT_SERVING)):
            return Turn.OUT_OF_TURN
        if any(self._is_ahead(other, of=rank) for other in self.stores if other.key != store.key):
            return Turn.WAIT
        proves_nothing = store.health is Health.SUSPENDED or (self.is_proven and rank is Rank.DEGRADED)
        return Turn.OUT_OF_TURN if proves_nothing else Turn.TRIAL

    def choose_working_image(self) -> str | None:
        """Return the image of most healthy stores that wait. Return None if the default image is as safe."""
        if self.is_proven and self.halt is None:
            return None
        images = Counter(
            each.image for each in self.stores if self._is_waiting(each) and _runs_well(each) and not each.pinned_image
        )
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
        opening = _open_message(self.image)
        ignored = tuple(f"{opening}{each.key}:" for each in self.stores if each.canary is Canary.IGNORED)
        messages = [each.halt_message for each in self.stores if each.halt_message.startswith(opening)]
        message = min((each for each in messages if not each.startswith(ignored)), default=None)
        return None if message is None else Finding(Reason.UPGRADE_FAILED, message)

    def _describe_failure(self, store: StoreView) -> str:
        return (
            f"{_open_message(store.pinned_image or self.image)}{store.key}: {store.trial.cause}. No other store is "
            f"upgraded. Roll the operator back, or correct the image. If that store alone is at fault, label it "
            f"{constants.CANARY_LABEL}={Canary.IGNORED.value}. If it is gone, prove the image in another "
            f"store's spec.image"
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
        return is_changing and store.previous_image_digest == compute_digest(self.image)

    def _is_broken_by_image(self, store: StoreView) -> bool:
        """Return True if no store serves with the image of this broken store, or did so until its present trial."""
        if store.health is not Health.BROKEN or store.pinned_image is not None or store.image == self.image:
            return False
        digest = compute_digest(store.image)
        return not any(
            each.previous_image_digest == digest
            if each.trial.state is not TrialState.NONE
            else each.image == store.image and each.health in (Health.HEALTHY, Health.DEGRADED)
            for each in self.stores
        )

    def _is_ahead(self, store: StoreView, *, of: Rank) -> bool:
        return self._holds_turn(store) or (not self.is_proven and self._is_waiting(store) and _rank(store) < of)

    def _holds_turn(self, store: StoreView) -> bool:
        return store.trial.is_blocking and (self._has_upgrade(store) or self._is_waiting(store))

    def _has_upgrade(self, store: StoreView) -> bool:
        """Return True if the store has this upgrade, and not an earlier one. Without a pass, its image must tell."""
        need = self.needs[store.key]
        return need is Need.NONE or (need is not Need.WAITING and store.image == self.image)

    def _is_waiting(self, store: StoreView) -> bool:
        return self.needs[store.key] in (Need.UNKNOWN, Need.WAITING)


def _rank(store: StoreView) -> Rank:
    if store.health is not Health.HEALTHY:
        return Rank.DEGRADED if store.health is Health.DEGRADED else Rank.NOT_SERVING
    if store.canary is not None:
        return Rank.CANARY if store.canary is Canary.FIRST else Rank.NO_CANARY
    return Rank.FRAGILE if store.is_fragile else Rank.ORDINARY


def _runs_well(store: StoreView) -> bool:
    return store.health is Health.HEALTHY and not store.trial.is_blocking


def _open_message(image: str) -> str:
    return f"the upgrade with the image {image} has failed on the store "
