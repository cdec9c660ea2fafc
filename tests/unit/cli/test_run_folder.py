"""The folder of `slkv run --dir`."""

import asyncio
import contextlib
import errno
import os
from pathlib import Path

import pytest

from sharedlogkv.cli.errors import CommandFailed
from sharedlogkv.cli.run.folder import RETIRED_SECONDS, Folder
from tests.support import virtual_time


def apply(root, *states):
    """Write the states as one run of `slkv` does."""

    async def run():
        with contextlib.closing(Folder(root, {})) as folder:
            return [folder.apply({b"app/": values}) for values in states]

    return virtual_time.run(run())


def read_files(root):
    """Return what a program finds. A link that leads nowhere has None."""
    paths = {str(path.relative_to(root)): path for path in root.rglob("*") if not path.is_dir()}
    return {name: path.read_bytes() if path.exists() else None for name, path in paths.items() if name[:2] != ".."}


@pytest.mark.parametrize("is_one_run", [True, False])
def test_files_follow_the_keys_also_when_a_file_becomes_a_folder_and_back(tmp_path, is_one_run):
    states = [{b"a": b"1", b"b/c/d": b"2", b"gone": b""}, {b"a/x/y": b"3", b"b": b"4"}, {b"a": b"5", b"b/c": b"\0"}]
    for count, values in enumerate(states, 1):
        root = tmp_path / (str(count) if is_one_run else "new/folder")
        apply(root, *(states[:count] if is_one_run else [values]))
        assert read_files(root) == {name.decode(): value for name, value in values.items()}
        assert (len(list(root.glob("..*"))), root.stat().st_mode & 0o777) == (2, 0o700)


def test_only_a_difference_counts_and_a_subfolder_goes_with_its_last_key(tmp_path):
    first = {b"a": b"1", b"b/c/d": b"2"}
    assert apply(tmp_path, first, dict(first), {b"a": b"1"}) == [["a", "b/c/d"], [], ["b/c/d"]]
    assert not (tmp_path / "b").exists()


def test_no_key_leaves_the_folder_or_replaces_its_links(tmp_path):
    names = [b"../out", b"/abs", b"..data", b"..data/x", b"a/../../out", b"a", b"\xff\0", b"n" * 999]
    apply(tmp_path / "in", {name: name for name in names})
    assert list(tmp_path.iterdir()) == [tmp_path / "in"]
    assert set(names) <= set(read_files(tmp_path / "in").values())


def test_a_reader_sees_one_whole_revision_at_each_step(tmp_path, monkeypatch):
    old, new = {b"a": b"1", b"d/b": b"1", b"gone": b"1"}, {b"a": b"2", b"d/b": b"2", b"d/new": b"2"}
    apply(tmp_path, old)
    seen = []

    def look_after(step):
        def take_step(*arguments, **settings):
            result = step(*arguments, **settings)
            seen.append({name.encode(): value for name, value in read_files(tmp_path).items() if value is not None})
            return result

        return take_step

    for name in ("open", "mkdir", "symlink", "replace", "unlink", "rmdir"):
        monkeypatch.setattr(os, name, look_after(getattr(os, name)))
    apply(tmp_path, new)
    assert seen == [old] * seen.count(old) + [new] * seen.count(new)
    assert (seen[0], seen[-1]) == (old, new)


def test_a_reader_can_finish_the_revision_that_it_has_begun(tmp_path):
    async def run():
        with contextlib.closing(Folder(tmp_path, {})) as folder:
            folder.apply({b"app/": {b"a": b"1"}})
            begun = (tmp_path / "..data").resolve()
            folder.apply({b"app/": {b"a": b"2"}})
            assert (begun / "a").read_bytes() == b"1"
            await asyncio.sleep(RETIRED_SECONDS + 1)
            assert not begun.exists()

    virtual_time.run(run())


def test_other_peoples_files_stay_in_every_subfolder(tmp_path):
    (tmp_path / "conf.d").mkdir()
    (tmp_path / "empty").mkdir()
    (tmp_path / "conf.d/theirs").write_bytes(b"theirs")
    apply(tmp_path, {b"conf.d/ours": b"1", b"empty/ours": b"1", b"edited": b"1"}, {b"edited": b"1"})
    (tmp_path / "edited").unlink()
    (tmp_path / "edited").write_bytes(b"edited")
    apply(tmp_path, {})
    assert read_files(tmp_path) == {"conf.d/theirs": b"theirs", "edited": b"edited"}
    assert (tmp_path / "empty").is_dir()


@pytest.mark.parametrize("name", [b"file", b"file/below", b"folder", b"link/file", b"link/new"])
def test_a_key_never_takes_the_place_of_another_file_and_follows_no_link(tmp_path, name):
    (tmp_path / "folder").mkdir()
    (tmp_path / "link").symlink_to("folder")
    for path in ("file", "folder/file"):
        (tmp_path / path).write_bytes(b"theirs")
    with pytest.raises(CommandFailed, match="is in the way"):
        apply(tmp_path, {b"a": b"1"}, {b"a": b"2", name: b"2"})
    assert read_files(tmp_path) == {"a": b"1", "file": b"theirs", "folder/file": b"theirs"}


def test_a_full_disk_leaves_the_files_as_they_were(tmp_path, monkeypatch):
    def fail(*_):
        raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))

    apply(tmp_path, {b"a": b"1"})
    before = sorted(tmp_path.iterdir())
    monkeypatch.setattr(Path, "replace", fail)
    with pytest.raises(CommandFailed, match="No space left"):
        apply(tmp_path, {b"a": b"2", b"b/c": b"2"})
    assert (read_files(tmp_path), sorted(tmp_path.iterdir())) == ({"a": b"1"}, before)


def test_a_folder_of_another_run_or_of_kubelet_is_refused(tmp_path):
    with contextlib.closing(Folder(tmp_path, {})) as first:

        async def start():
            first.apply({b"app/": {}})

        virtual_time.run(start())
        with pytest.raises(CommandFailed, match="another `slkv run`"):
            apply(tmp_path, {})
    (tmp_path / "..data").unlink()
    (tmp_path / "..data").symlink_to("..2026_03_01")
    with pytest.raises(CommandFailed, match="another program"):
        apply(tmp_path, {})


def test_a_file_in_place_of_the_folder_is_refused(tmp_path):
    (tmp_path / "app.conf").touch()
    with pytest.raises(CommandFailed, match="is not a folder"):
        apply(tmp_path / "app.conf", {b"a": b"1"})


def test_a_replacement_keeps_its_readers_and_spares_a_backup(tmp_path):
    apply(tmp_path, {b"db/password": b"1", b"old/a": b"1"})
    (tmp_path / "old/nightly.slkv.gz").write_bytes(b"backup")
    modes = {tmp_path / "db/password": 0o640, tmp_path / "..data/db": 0o710, tmp_path / "..data": 0o750}
    owner = (os.geteuid(), os.getegid()) if os.geteuid() else (65534, 65534)
    for path, mode in modes.items():
        os.chown(path, *owner)
        path.chmod(mode)
    apply(tmp_path, {b"db/password": b"2"})
    assert read_files(tmp_path) == {"db/password": b"2", "old/nightly.slkv.gz": b"backup"}
    assert {path: path.stat().st_mode & 0o777 for path in modes} == modes
    assert {(path.stat().st_uid, path.stat().st_gid) for path in modes} == {owner}
