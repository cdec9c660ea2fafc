"""Runs `kubectl slkv` for one store, and kills it at a chosen step."""

import json
import signal
import subprocess
from dataclasses import dataclass
from pathlib import Path

from tests.support.cluster.kubectl import Manifest
from tests.support.cluster.store import Store
from tests.support.replica.cli import build_environ


@dataclass(frozen=True)
class Plugin:
    """The plugin in a working folder, which also gets its temporary files."""

    store: Store
    folder: Path

    def start(self, command: str, *words: str) -> subprocess.Popen[str]:
        """Start a command with JSON as its output."""
        return subprocess.Popen(
            ["kubectl", "slkv", command, self.store.name, *words, "-n", self.store.namespace, "-o", "json"],
            env=build_environ(KUBECONFIG=self.store.cluster.environment.kubeconfig, TMPDIR=str(self.folder)),
            cwd=self.folder,
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.PIPE,
            text=True,
        )

    def run(self, *words: str) -> Manifest:
        """Return the result of a command that succeeds."""
        process = self.start(*words)
        output, notes = process.communicate()
        assert process.returncode == 0, notes
        return json.loads(output)

    def fail(self, *words: str) -> str:
        """Return the error of a command that fails."""
        process = self.start(*words)
        _, notes = process.communicate()
        assert process.returncode > 0, notes
        assert "Traceback" not in notes, notes
        return notes.splitlines()[-1]

    def interrupt(self, *words: str, at: str, by: signal.Signals = signal.SIGTERM) -> None:
        """Run a command until one of its notes begins with `at`."""
        notes = []
        with self.start(*words) as process:
            for note in process.stderr:
                notes.append(note)
                if note.startswith(f"slkv: {at}"):
                    process.send_signal(by)
        assert process.returncode == -by, "".join(notes)
