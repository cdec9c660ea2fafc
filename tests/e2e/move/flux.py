"""A store's manifest in a file, which Flux's engine applies every five seconds (`flux_sync/`)."""

import hashlib
import json
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

import yaml

from tests.e2e.move.process import Process, running
from tests.e2e.move.programs import FLUX_SYNC
from tests.support.cluster.kubectl import Manifest
from tests.support.cluster.store import Store
from tests.support.waiting import HANG_SECONDS, wait_until


@dataclass(frozen=True)
class Flux:
    """The running engine. `file` stands for the manifest in git."""

    store: Store
    file: Path
    process: Process

    def commit(self, **spec: object) -> None:
        """Replace the manifest with `Store.build_manifest(**spec)`, and wait until it is applied."""
        manifest = self.store.build_manifest(**spec)
        manifest["metadata"]["namespace"] = self.store.namespace
        draft = self.file.with_suffix(".new")
        draft.write_text(yaml.safe_dump(manifest, sort_keys=False))
        draft.replace(self.file)
        self.await_syncs(1)

    def await_syncs(self, count: int = 2) -> None:
        """Wait for further syncs of the present file, and check that no sync has ever failed.

        The first of them may have begun before this call.
        """
        digest, seen = hashlib.sha256(self.file.read_bytes()).hexdigest(), len(self._list_syncs())
        wait_until(
            lambda: sum(sync["digest"] == digest for sync in self._list_syncs()[seen:]) >= count,
            what=f"Flux applies the file {count} times",
            timeout_seconds=HANG_SECONDS * count,
        )
        assert [sync["error"] for sync in self._list_syncs() if "error" in sync] == []

    def _list_syncs(self) -> list[Manifest]:
        return [json.loads(line) for line in self.process.read_lines()]


@contextmanager
def syncing(store: Store, folder: Path) -> Iterator[Flux]:
    """Yield the engine with an empty file."""
    assert FLUX_SYNC.exists(), "the program is not built: python -m tests.e2e.move.programs"
    file = folder / f"{store.name}.yaml"
    file.touch()
    environ = {"KUBECONFIG": store.cluster.environment.kubeconfig}
    with running([FLUX_SYNC, file], environ, folder / "flux.jsonl") as process:
        yield Flux(store, file, process)
