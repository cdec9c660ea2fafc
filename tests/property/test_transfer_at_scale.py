"""100,000 keys with odd names go through `slkv export` and `slkv import`, in constant memory and with a bar.

With `--capture=no`, it prints the time and the peak memory of each command.
"""

import asyncio
import contextlib
import os
import pty
import subprocess
import time
from pathlib import Path

import pytest

from sharedlogkv_replica.core.writes.write_mode import WriteMode
from tests.support.replica.cli import build_environ
from tests.support.replica.http import serving_in_a_thread
from tests.support.transfer import build_odd_items, put_items, read_names

GROWTH_LIMIT_BYTES = 16 << 20
"""The caches of the temporary files fill up. The keys alone would take more than this."""


def run_on_a_terminal(url, *words):
    """Return what a command has shown on its standard error, and its peak memory in bytes."""
    screen, terminal = pty.openpty()
    began, shown, peak_bytes = time.monotonic(), b"", 0
    before = os.times()
    environ = build_environ(SLKV_URL=url, TERM="xterm")
    with subprocess.Popen(["slkv", *words], env=environ, stdout=subprocess.DEVNULL, stderr=terminal) as process:
        os.close(terminal)
        with contextlib.suppress(OSError), os.fdopen(screen, "rb", buffering=0) as reader:
            while chunk := reader.read(1 << 16):
                shown += chunk
                peak_bytes = max(peak_bytes, read_peak_bytes(process.pid))
    assert process.returncode == 0, shown[-2000:]
    cpu_seconds = sum(os.times()[2:4]) - sum(before[2:4])
    times = f"{time.monotonic() - began:.1f} s, {cpu_seconds:.1f} s of CPU"
    print(f"{words[0]} {Path(words[1]).name}: {times}, {peak_bytes >> 20} MiB")
    return shown, peak_bytes


def read_peak_bytes(pid):
    """Return the peak memory so far. The figure of `wait4` would include the memory of this process at the fork."""
    lines = Path(f"/proc/{pid}/status").read_text().splitlines()
    return next((int(line.split()[1]) << 10 for line in lines if line.startswith("VmHWM")), 0)


@pytest.mark.slow
@pytest.mark.timeout(1800)
def test_100_000_odd_keys_come_back_in_constant_memory(tmp_path):
    peaks = {}
    with serving_in_a_thread(write_mode=WriteMode.LEADER) as service:
        url = f"http://127.0.0.1:{service.server.port}"
        for count in (10_000, 100_000):
            items = build_odd_items(count, count)
            asyncio.run(put_items(url, b"%d/" % count, items))
            for name in (f"{count}-folder", f"{count}.json"):
                path = str(tmp_path / name)
                for words in (["export", path, "--prefix", str(count)], ["import", path, "--prefix", name, "--yes"]):
                    shown, peak_bytes = run_on_a_terminal(url, *words)
                    assert f"of {count:,} keys".encode() in shown
                    peaks.setdefault((words[0], name.removeprefix(str(count))), []).append(peak_bytes)
                assert asyncio.run(read_names(url, f"{name}/".encode())) == items
    assert all(0 < large < small + GROWTH_LIMIT_BYTES for small, large in peaks.values()), peaks
