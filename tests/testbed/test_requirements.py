"""A machine that lacks something is refused in one sentence, before anything is downloaded."""

import platform
import shutil
from collections.abc import Callable
from types import SimpleNamespace

import pytest

from tools.testbed import cgroup, errors, requirements


@pytest.mark.parametrize(
    ("change", "reason"),
    [
        (lambda patch: patch.setattr(platform, "machine", lambda: "riscv64"), "its processor is riscv64"),
        (lambda patch: patch.setattr(cgroup, "memory_limit_bytes", lambda: 2**30), "it has 1.0 GiB of memory"),
        (lambda patch: patch.setattr(shutil, "disk_usage", lambda _: SimpleNamespace(free=0)), "0.0 GiB of free"),
        (lambda patch: patch.setattr(shutil, "which", lambda _: None), "it lacks apt-get and the programs .* buildah"),
    ],
)
def test_a_missing_resource_is_named(
    monkeypatch: pytest.MonkeyPatch, change: Callable[[pytest.MonkeyPatch], None], reason: str
) -> None:
    requirements.check()
    change(monkeypatch)
    with pytest.raises(errors.TestbedError, match=f"^this machine cannot carry a testbed: .*{reason}"):
        requirements.check()
