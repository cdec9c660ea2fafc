"""The limits of the control group, in both versions."""

import mmap
import os
from pathlib import Path

import pytest

from sharedlogkv_replica.replication.resources.cgroup import (
    SocketMemory,
    read_cpu_limit,
    read_memory_limit_bytes,
    read_used_memory_bytes,
)

NODE_BYTES = os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE")


def write_files(root: Path, files: dict[str, str]) -> None:
    """Write files with these paths and texts below `root`."""
    for name, text in files.items():
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        (root / name).write_text(text + "\n")


@pytest.mark.parametrize(
    ("files", "limit"),
    [
        ({}, 1.0),
        ({"proc/self/cgroup": "0::/pod/x", "sys/fs/cgroup/pod/x/cpu.max": "25000 100000"}, 0.25),
        ({"proc/self/cgroup": "0::/", "sys/fs/cgroup/cpu.max": "50000 100000"}, 0.5),
        ({"proc/self/cgroup": "0::/pod/seen/from/outside", "sys/fs/cgroup/cpu.max": "50000 100000"}, 0.5),
        ({"proc/self/cgroup": "0::/", "sys/fs/cgroup/cpu.max": "max 100000"}, 1.0),
        ({"proc/self/cgroup": "0::/", "sys/fs/cgroup/cpu.max": "400000 100000"}, 1.0),
        ({"proc/self/cgroup": "0::/", "sys/fs/cgroup/cpu.max": "nonsense"}, 1.0),
        (
            {
                "proc/self/cgroup": "4:memory:/pod\n3:cpu,cpuacct:/pod/x",
                "sys/fs/cgroup/cpu,cpuacct/pod/x/cpu.cfs_quota_us": "30000",
                "sys/fs/cgroup/cpu,cpuacct/pod/x/cpu.cfs_period_us": "100000",
            },
            0.3,
        ),
        (
            {
                "proc/self/cgroup": "3:cpuacct,cpu:/pod/seen/from/outside",
                "sys/fs/cgroup/cpu/cpu.cfs_quota_us": "30000",
                "sys/fs/cgroup/cpu/cpu.cfs_period_us": "100000",
            },
            0.3,
        ),
        (
            {
                "proc/self/cgroup": "3:cpu:/",
                "sys/fs/cgroup/cpu/cpu.cfs_quota_us": "-1",
                "sys/fs/cgroup/cpu/cpu.cfs_period_us": "100000",
            },
            1.0,
        ),
    ],
    ids=[
        "nothing",
        "v2",
        "v2 root",
        "v2 namespace",
        "v2 none",
        "v2 many",
        "v2 broken",
        "v1",
        "v1 namespace",
        "v1 none",
    ],
)
def test_the_cpu_limit_of_the_control_group_is_read(tmp_path: Path, files: dict[str, str], limit: float) -> None:
    write_files(tmp_path, files)
    assert read_cpu_limit(tmp_path) == pytest.approx(limit)


@pytest.mark.parametrize(
    ("files", "limit"),
    [
        ({}, NODE_BYTES),
        ({"proc/self/cgroup": "0::/pod/x", "sys/fs/cgroup/pod/x/memory.max": "1048576"}, 1 << 20),
        ({"proc/self/cgroup": "0::/pod/seen/from/outside", "sys/fs/cgroup/memory.max": "1048576"}, 1 << 20),
        ({"proc/self/cgroup": "0::/", "sys/fs/cgroup/memory.max": "max"}, NODE_BYTES),
        ({"proc/self/cgroup": "4:memory:/pod", "sys/fs/cgroup/memory/pod/memory.limit_in_bytes": "1048576"}, 1 << 20),
        (
            {"proc/self/cgroup": "4:memory:/", "sys/fs/cgroup/memory/memory.limit_in_bytes": "9223372036854771712"},
            NODE_BYTES,
        ),
    ],
    ids=["nothing", "v2", "v2 namespace", "v2 none", "v1", "v1 none"],
)
def test_the_memory_limit_is_that_of_the_control_group_or_the_memory_of_the_node(
    tmp_path: Path, files: dict[str, str], limit: int
) -> None:
    write_files(tmp_path, files)
    assert read_memory_limit_bytes(tmp_path) == limit


def test_this_machine_has_limits() -> None:
    assert 0 < read_cpu_limit() <= 1
    assert 0 < read_memory_limit_bytes() <= NODE_BYTES


def test_the_used_memory_grows_with_what_the_process_holds():
    before = read_used_memory_bytes()
    with mmap.mmap(-1, 64 << 20, flags=mmap.MAP_PRIVATE) as held:  # the heap could reuse resident pages
        for at in range(0, len(held), mmap.PAGESIZE):
            held[at] = 1
        assert read_used_memory_bytes() - before > len(held) // 2


@pytest.mark.parametrize(("limit", "socket_bytes"), [("268435456", 8192), ("max", 0)])
def test_socket_buffers_count_only_against_a_limit_of_version_2(tmp_path: Path, limit: str, socket_bytes: int) -> None:
    files = {"memory.max": limit, "memory.stat": "anon 4096\nsock 8192\nvmalloc 0"}
    write_files(tmp_path, {"proc/self/cgroup": "0::/", **{f"sys/fs/cgroup/{name}": files[name] for name in files}})
    assert SocketMemory(tmp_path).read_bytes() == socket_bytes
