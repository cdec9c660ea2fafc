"""Decides which stores are upgraded next. For a store that needs the upgrade, the first matching row holds.

| situation | turn |
|---|---|
| Its trial of an earlier upgrade has failed or broken it, so this upgrade is the correction. | `TRIAL` |
| It is not healthy, and the upgrade is a rollback to its previous image. | `OUT_OF_TURN` |
| The upgrade is *halted*: a trial has failed. | `WAIT` |
| Its trial of an earlier upgrade still runs. | `TRIAL` before all other stores, when the wave has a place |
| It is broken, and its image works in no store. | `OUT_OF_TURN` |
| It is broken or suspended. | `WAIT` until the upgrade is *proven*, then `OUT_OF_TURN` |
| It gets new pods anyway, and the upgrade is proven. | `OUT_OF_TURN` |
| The wave has no place, or a store of an earlier `Rank` waits. | `WAIT` |
| It is degraded, and the upgrade is proven. | `OUT_OF_TURN` |
| Otherwise. | `TRIAL` |

An upgrade is proven once a healthy store runs it, and the labelled canaries have had their trials.

The *wave* is the set of trials that run at the same time. It begins with one place, and each passed trial adds a place,
up to a limit. So it doubles whenever all its stores have passed, and a slow store holds only its own place. Only trials
that this process has started since the last failure count, and labelled canaries add no place. So after a failure, a
restart or a new image, the wave begins with one store.
"""

from collections import Counter
from enum import Enum, IntEnum, auto

from sharedlogkv.api.reasons import Reason
from sharedlogkv_operator.core import constants
from sharedlogkv_operator.core.children.upgrade import Turn
from sharedlogkv_operator.core.model.conditions import Finding
from sharedlogkv_operator.core.upgrade.groups import Groups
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


class Fleet:
    """All stores, and their needs. Indices keep a decision from looping over all stores.

    Attributes:
        image: the operator's default image.
        stores: the stores with a Deployment, by key.
        trials: the stores that hold a place in the wave, by key.
    """

    def __init__(self, image: str, *, max_wave_size: int) -> None:
        self.image = image
        self.stores: dict[str, StoreView] = {}
        self.trials: dict[str, StoreView] = {}
        self._max_wave_size = max_wave_size
        self._needs: dict[str, Need] = {}
        self._started: set[str] = set()  # the running trials that add a place if they pass
        self._successes: Counter[bool] = Counter()  # the passed trials, by the result of `_tries_image`
        self._waiting: Groups[Rank] = Groups()
        self._canaries: Groups[Canary] = Groups()
        self._proofs: Groups[str] = Groups()
        self._former_images: Groups[str] = Groups()
        self._working_images: Groups[str] = Groups()
        self._halt_messages: Groups[str] = Groups()

    def put(self, key: str, store: StoreView | None) -> None:
        """Replace the view of a store. None stands for a store without a Deployment."""
        if store is None:
            self.stores.pop(key, None)
        else:
            self.stores[key] = store
        self._index(key)

    def get_need(self, key: str) -> Need:
        """Return the need of a store."""
        return self._needs.get(key, Need.UNKNOWN)

    def set_need(self, key: str, need: Need) -> None:
        """Note the need of a store."""
        self._needs[key] = need
        self._index(key)

    def note_upgrade(self, key: str) -> None:
        """Note that the store's Deployment has just got the upgrade."""
        self._started.add(key)
        self.set_need(key, Need.NONE)

    def remove(self, key: str) -> None:
        """Drop a store that no longer exists."""
        self._needs.pop(key, None)
        self.put(key, None)

    def choose_turn(self, store: StoreView, *, gets_new_pods: bool) -> Turn:
        """Return the turn of a store that needs the upgrade. `gets_new_pods`: its own settings have changed too."""
        is_on_trial = store.trial.is_blocking and store.health is not Health.SUSPENDED
        if is_on_trial and (store.trial.state is TrialState.FAILED or store.health is Health.BROKEN):
            return Turn.TRIAL
        if store.health is not Health.HEALTHY and self._is_rollback(store):
            return Turn.OUT_OF_TURN
        if self.halt is not None:
            return Turn.WAIT
        if is_on_trial:
            return Turn.TRIAL if self.count_places(store) > 0 else Turn.WAIT
        if store.health in (Health.BROKEN, Health.SUSPENDED):
            return Turn.OUT_OF_TURN if self.is_proven or self._is_broken_by_image(store) else Turn.WAIT
        if gets_new_pods and self.is_proven:
            return Turn.OUT_OF_TURN
        rank = Rank.DEGRADED if gets_new_pods else _rank(store)  # Its own change could make the trial fail.
        if self.count_places(store) <= 0 or self._is_outranked(store, rank):
            return Turn.WAIT
        return Turn.OUT_OF_TURN if rank is Rank.DEGRADED and self.is_proven else Turn.TRIAL

    def count_places(self, store: StoreView) -> int:
        """Return the number of places in the wave that are free for this store. It may be negative.

        The trial of a store that is pinned to another image tests only the template. So it adds a place only for such
        stores. A store on trial of an earlier upgrade competes only with the trials of this upgrade.
        """
        successes = self._successes[True] if self._tries_image(store) else self._successes.total()
        taken = sum(map(self._has_upgrade, self.trials.values())) if store.trial.is_blocking else len(self.trials)
        return min(1 + successes, self._max_wave_size) - taken

    def choose_working_image(self) -> str | None:
        """Return the image that most stores had before the upgrade.

        Return None if the upgrade is proven and not halted, or if no such image is known to work.
        """
        if self.is_proven and self.halt is None:
            return None
        images = self._former_images.members
        return max(sorted(images), key=lambda image: len(images[image]), default=None)

    def takes_part(self, key: str) -> bool:
        """Return True if the store has a Deployment, and has not finished its upgrade."""
        return key in self.stores and (self.stores[key].trial.is_blocking or self.get_need(key) is not Need.NONE)

    @property
    def is_proven(self) -> bool:
        """True if a healthy store runs the upgrade, and no labelled canary has yet to pass."""
        is_canary_on_trial = any(each.canary is Canary.FIRST for each in self.trials.values())
        return bool(self._proofs.members) and not is_canary_on_trial and Rank.CANARY not in self._waiting.members

    @property
    def halt(self) -> Finding | None:
        """The failure that halts the upgrade, or None."""
        if failed := [key for key, store in self.trials.items() if self._has_failed(store)]:
            return Finding(Reason.UPGRADE_FAILED, self._describe_failure(self.trials[min(failed)]))
        return None if self._proofs.members else self._recall_halt()

    def _index(self, key: str) -> None:
        """Update the indices and the wave after the view or the need of one store has changed."""
        store, need = self.stores.get(key), self.get_need(key)
        is_waiting = need in (Need.UNKNOWN, Need.WAITING)
        is_proof = store and need is Need.NONE and _runs_well(store) and self._tries_image(store)
        self._waiting.put(key, _rank(store) if store and is_waiting else None)
        self._canaries.put(key, store.canary if store else None)
        self._proofs.put(key, self.image if is_proof else None)
        self._former_images.put(key, _find_former_image(store, is_waiting=is_waiting) if store else None)
        self._working_images.put(key, _find_working_image(store) if store else None)
        self._halt_messages.put(key, store.halt_message if store else None)
        if store and store.trial.is_blocking and (is_waiting or self._has_upgrade(store)):
            self.trials[key] = store
            if self._has_failed(store):
                self._started.clear()
                self._successes.clear()
            return
        if store and key in self._started and store.trial.state is TrialState.PASSED:
            self._successes[self._tries_image(store)] += store.canary is not Canary.FIRST
        self.trials.pop(key, None)
        self._started.discard(key)

    def _recall_halt(self) -> Finding | None:
        """Return the failure of this image that a store's status still has.

        So the halt lasts while a crashed pod starts again, and after the failed store is deleted, suspended or pinned.
        """
        prefix, ignored = _build_message_prefix(self.image), self._canaries.members.get(Canary.IGNORED, {})
        messages = [each for each in self._halt_messages.members if each.startswith(prefix)]
        valid = [each for each in messages if each.removeprefix(prefix).partition(":")[0] not in ignored]
        return Finding(Reason.UPGRADE_FAILED, min(valid)) if valid else None

    def _describe_failure(self, store: StoreView) -> str:
        prefix = _build_message_prefix(store.pinned_image or self.image)
        return (
            f"{prefix}{store.key}: {store.trial.cause}. No other store is upgraded. Roll the operator back, or correct "
            f"the image. If that store alone is at fault, label it {constants.CANARY_LABEL}={Canary.IGNORED.value}. If "
            f"it is gone, set spec.image of another store to this image: the upgrade resumes when that store is healthy"
        )

    def _is_rollback(self, store: StoreView) -> bool:
        is_changing = store.pinned_image is None and store.image != self.image
        return is_changing and store.previous_image == self.image

    def _is_broken_by_image(self, store: StoreView) -> bool:
        """Return True if a broken store's image works nowhere."""
        working = self._working_images.members
        is_suspect = store.pinned_image is None and store.image not in working
        return store.health is Health.BROKEN and (is_suspect or not working)

    def _is_outranked(self, store: StoreView, rank: Rank) -> bool:
        earlier = (keys for other, keys in self._waiting.members.items() if other < rank)
        return not self.is_proven and any(key != store.key for keys in earlier for key in keys)

    def _has_failed(self, store: StoreView) -> bool:
        return store.trial.state is TrialState.FAILED and self._has_upgrade(store)

    def _has_upgrade(self, store: StoreView) -> bool:
        """Return True if the store has this upgrade, and not an earlier one. Until it is reconciled, images tell."""
        need = self.get_need(store.key)
        return need is Need.NONE or (need is not Need.WAITING and store.image == self.image)

    def _tries_image(self, store: StoreView) -> bool:
        return store.pinned_image is None or store.image == self.image


def _find_former_image(store: StoreView, *, is_waiting: bool) -> str | None:
    """Return the default image that has worked in the store before the upgrade, or None."""
    if store.pinned_image is not None:
        return None
    if store.trial.is_blocking:
        return store.previous_image
    return store.image if is_waiting and _runs_well(store) else None


def _find_working_image(store: StoreView) -> str | None:
    """Return the image with which the store serves, or None. A store on trial counts with its previous image."""
    if store.trial.state is not TrialState.NONE:
        return store.previous_image or ""
    return store.image if store.health in (Health.HEALTHY, Health.DEGRADED) else None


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
