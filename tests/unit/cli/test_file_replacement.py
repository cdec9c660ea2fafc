"""A replaced file keeps its readers. Calls of the system fail by a patch, so that the tests need no root."""

import errno
import os

import pytest

from sharedlogkv.cli.errors import Signalled
from sharedlogkv.cli.files.replacement import replace_file
from tests.support.file_access import ACL, read_access, share
from tests.support.transfer import read_tree, write_tree


@pytest.fixture
def path(tmp_path):
    return write_tree(tmp_path, {"a": b"old"}) / "a"


@pytest.fixture
def refuse(monkeypatch):
    def patch(call, code):
        def fail(*_, **__):
            raise OSError(code, os.strerror(code))

        monkeypatch.setattr(call, fail)

    return patch


def write(path, content=b"newer"):
    with replace_file(path) as file:
        file.write(content)


def test_a_link_is_followed_and_a_hard_link_keeps_the_old_content(path, capfd):
    access = share(path)
    path.with_name("link").symlink_to("a")
    path.with_name("snapshot").hardlink_to(path)
    write(path.with_name("link"))
    assert (read_tree(path.parent), read_access(path)) == ({"a": b"newer", "link": "a", "snapshot": b"old"}, access)
    assert "other hard links" in capfd.readouterr().err


def test_the_default_acl_of_the_folder_adds_no_reader(path):
    access = read_access(path)
    os.setxattr(path.parent, "system.posix_acl_default", ACL)
    write(path)
    assert read_access(path) == access


@pytest.mark.parametrize("content", [b"", b"longer"])
@pytest.mark.parametrize(
    "obstacle",
    [("os.rename", errno.EBUSY), ("os.chown", errno.EPERM), ("tempfile.mkstemp", errno.EROFS)],
    ids=["bind mount", "another user's file", "read-only folder"],
)
def test_a_file_that_no_equal_one_can_replace_is_overwritten(path, refuse, obstacle, content, capfd):
    access = share(path)
    refuse(*obstacle)
    write(path, content)
    assert (read_tree(path.parent), read_access(path), capfd.readouterr().err) == ({"a": content}, access, "")


def test_rights_that_cannot_be_kept_get_a_warning_and_do_not_pass_to_another_group(path, refuse, capfd):
    share(path)
    path.with_name("snapshot").hardlink_to(path)
    refuse("os.chown", errno.EPERM)
    write(path)
    assert (read_tree(path.parent), path.stat().st_mode & 0o777) == ({"a": b"newer", "snapshot": b"old"}, 0o600)
    assert "check who can read it" in capfd.readouterr().err


def test_a_full_disk_leaves_the_old_content_of_an_overwritten_file(path, refuse):
    refuse("tempfile.mkstemp", errno.EROFS)
    refuse("os.fsync", errno.ENOSPC)
    with pytest.raises(OSError, match="No space"):
        write(path)
    assert path.read_bytes() == b"old"


def test_a_signal_leaves_no_mixture_in_an_overwritten_file(path, refuse, monkeypatch):
    def copy_until_signal(source, target):
        if source.tell() == 0:
            monkeypatch.undo()
            target.write(source.read(1))
            raise Signalled(2)
        target.write(source.read())

    refuse("os.rename", errno.EBUSY)
    monkeypatch.setattr("shutil.copyfileobj", copy_until_signal)
    with pytest.raises(Signalled):
        write(path)
    assert read_tree(path.parent) == {"a": b"newer"}
