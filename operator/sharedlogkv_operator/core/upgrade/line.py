"""Chooses the waiting stores that need a pass. They do not poll, so each change of the fleet must wake them."""

from dataclasses import replace
from itertools import islice

from sharedlogkv_operator.core.children.upgrade import Turn
from sharedlogkv_operator.core.upgrade.fleet import Fleet
from sharedlogkv_operator.core.upgrade.groups import Groups
from sharedlogkv_operator.core.upgrade.store_view import StoreView


class WaitingLine:
    """The stores whose last pass ended with `Turn.WAIT`. Stores with equal views share one decision."""

    def __init__(self, fleet: Fleet) -> None:
        self._fleet = fleet
        self._waiting: Groups[tuple[StoreView, bool]] = Groups()
        self._called: set[str] = set()  # woken for a trial; their passes have not ended yet
        self._failure: str | None = None

    def end_pass(self, key: str, *, waits: bool, gets_new_pods: bool) -> list[str]:
        """Note the end of a store's pass, and return the stores to wake.

        If the pass failed before its decision, the next store gets the place. The retry puts the store back in line.
        """
        view = self._fleet.stores.get(key)
        self._called.discard(key)
        self._waiting.put(key, (replace(view, key="", halt_message=""), gets_new_pods) if view and waits else None)
        return [*self._call_next(), *self._list_for_halt()]

    def _call_next(self) -> list[str]:
        woken: list[str] = []
        for (view, gets_new_pods), keys in self._waiting.members.items():
            turn = self._fleet.choose_turn(replace(view, key=next(iter(keys))), gets_new_pods=gets_new_pods)
            if turn is Turn.OUT_OF_TURN:
                woken += keys
            elif turn is Turn.TRIAL:
                called = list(islice(keys, max(0, self._fleet.count_places(view) - len(self._called))))
                self._called.update(called)
                woken += called
        for key in woken:
            self._waiting.put(key, None)
        return woken

    def _list_for_halt(self) -> list[str]:
        """Return the stores that must set or clear `UpgradeHalted`.

        A new cause in the same store wakes no store, because the cause changes with each attempt to pull or start.
        """
        halt, former = self._fleet.halt, self._failure
        self._failure = None if halt is None else halt.message.partition(": ")[0]
        if self._failure == former:
            return []
        return [key for key, view in self._fleet.stores.items() if view.halt_message or self._fleet.takes_part(key)]
