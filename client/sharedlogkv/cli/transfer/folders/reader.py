"""Reads a folder as keys. A value has the exact bytes of its file."""

import collections
import os
import stat
from typing import Final

from sharedlogkv.cli.errors import CommandFailed
from sharedlogkv.cli.files.errors import explain_errors
from sharedlogkv.cli.transfer.collector import VALUE_LIMIT_BYTES, BadSource, Collector, check_size
from sharedlogkv.cli.transfer.folders import names
from sharedlogkv.cli.transfer.folders.checkout import Checkout, has_conflict_markers, is_missing_submodule

_VOLUME_LINK: Final = b"..data"
"""In a mounted ConfigMap or Secret, it leads to the present files. The visible names are links through it."""
_DEPTH_LIMIT: Final = 200
_VISITS_LIMIT: Final = 1000
"""Links between folders can multiply a few files into billions of paths."""


def read_folder(path: str | os.PathLike[str], collector: Collector, *, skips_ignored: bool = False) -> None:
    """Give the files of a folder to `collector`. Raises `CommandFailed` if one of them can't be read."""
    _Walk(os.fsencode(path), collector, skips_ignored=skips_ignored).read()


class _Walk:
    """One pass over a folder. A `path` is relative and may have links; a `real` path is absolute and has none."""

    def __init__(self, root: bytes, collector: Collector, *, skips_ignored: bool) -> None:
        self._shown_root = root
        self._root = os.path.realpath(root)
        self._collector = collector
        self._skips_ignored = skips_ignored
        self._checkout = Checkout()
        self._open_folders: list[bytes] = []
        self._visits = collections.Counter[bytes]()  # by the real path of a link to a folder

    def read(self) -> None:
        self._read_folder(b"", self._root)

    def _read_folder(self, path: bytes, real: bytes) -> None:
        """`path` is empty or ends with `/`."""
        if len(self._open_folders) > _DEPTH_LIMIT:
            raise BadSource(self._show(path), f"the folders are nested more than {_DEPTH_LIMIT} deep")
        self._open_folders.append(real)
        self._checkout.enter(real, is_source=not path, needs_git=self._skips_ignored)
        for absent in sorted(self._checkout.absent.get(real, ())):
            name, reason = path + names.parse_file_name(absent), "the sparse checkout lacks it"
            self._collector.leave_out(name, self._show(path + absent), reason, with_children=True)
        volume = _read_volume_link(real)
        with explain_errors("read", self._show(path)), os.scandir(real) as entries:
            for entry in entries:
                if entry.name == names.UNFINISHED:
                    raise BadSource(self._show(path), "an export into this folder has not finished; repeat the export")
                if entry.name != names.GIT and not (volume and entry.name.startswith(b"..")):
                    with explain_errors("read", self._show(path + entry.name)):
                        self._read_entry(path, entry)
        if volume != _read_volume_link(real):
            raise CommandFailed(f"{self._show(path)} was updated while it was read; repeat the command")
        self._open_folders.pop()

    def _read_entry(self, folder: bytes, entry: os.DirEntry[bytes]) -> None:
        path, real = folder + entry.name, entry.path
        if real.endswith(names.NAME_SUFFIX) and os.path.lexists(
            real.removesuffix(names.NAME_SUFFIX) + names.KEY_SUFFIX
        ):
            return
        name, origin = folder + self._read_name(folder, entry), self._show(path)
        if self._skips_ignored and real in self._checkout.ignored:
            self._collector.leave_out(name, origin, "git ignores it", with_children=True)
            return
        if entry.is_symlink():
            real = os.path.realpath(real)
            if reason := self._judge_link(real):
                self._collector.leave_out(name, origin, reason, with_children=True)
                return
        found = os.lstat(real)
        if stat.S_ISDIR(found.st_mode) and is_missing_submodule(real):
            reason = "it is a submodule that is not checked out; run `git submodule update --init`"
            self._collector.leave_out(name, origin, reason, with_children=True)
        elif stat.S_ISDIR(found.st_mode):
            if entry.is_symlink():
                self._count_visit(entry.path, origin)
            self._read_folder(path + b"/", real)
        elif stat.S_ISREG(found.st_mode):
            check_size(found.st_size, origin)
            self._add_file(name, real, _read_file(real, found.st_size), origin)
        else:
            self._collector.leave_out(name, origin, "it is a pipe, a socket or a device")

    def _add_file(self, name: bytes, real: bytes, content: bytes, origin: str) -> None:
        if fault := self._checkout.find_fault(real, content):
            self._collector.leave_out(name, origin, fault, with_children=True, is_fault=True)
        elif self._collector.add(name, content, origin):
            if has_conflict_markers(content):
                self._collector.remark(origin, "warning: the value has the markers of a merge conflict")
            if real in self._checkout.ignored:
                self._collector.is_secret = True
                warning = "warning: git ignores this file, so the plan shows no values; --skip-ignored leaves it out"
                self._collector.remark(origin, warning)

    def _read_name(self, folder: bytes, entry: os.DirEntry[bytes]) -> bytes:
        if (name_file := names.find_name_file(entry.name)) is None:
            return names.parse_file_name(entry.name)
        with explain_errors("read", self._show(folder + name_file)):
            real = os.path.realpath(entry.path.removesuffix(entry.name) + name_file)
            if self._judge_link(real) or not stat.S_ISREG((found := os.lstat(real)).st_mode):
                problem = f"its key is in the file {os.fsdecode(name_file)}, which is missing; put that file back"
                raise BadSource(self._show(folder + entry.name), problem)
            return names.unescape(_read_file(real, found.st_size).strip())

    def _judge_link(self, real: bytes) -> str | None:
        """Return why a link to `real` is not followed; None if it is."""
        inside = self._root.rstrip(b"/") + b"/"
        if not (real + b"/").startswith(inside):
            return "it is a link that leads out of the folder"
        if names.GIT in real[len(inside) :].split(b"/"):
            return "it is a link into .git"
        if any((folder + b"/").startswith(real + b"/") for folder in self._open_folders):
            return "it is a link to a folder that contains it"
        try:
            os.stat(real)
        except PermissionError:
            raise
        except OSError:
            return "it is a link that leads nowhere"
        return None

    def _count_visit(self, link: bytes, origin: str) -> None:
        self._visits[link] += 1
        if self._visits[link] > _VISITS_LIMIT:
            raise BadSource(origin, f"other links lead to this link on more than {_VISITS_LIMIT:,} paths; remove some")

    def _show(self, path: bytes) -> str:
        return os.fsdecode(os.path.join(self._shown_root, path))


def _read_volume_link(folder: bytes) -> bytes | None:
    try:
        return os.readlink(os.path.join(folder, _VOLUME_LINK))
    except OSError:
        return None


def _read_file(real: bytes, expected_bytes: int) -> bytes:
    """Return at most one byte above the limit. The flags matter if a link or a pipe has just replaced the file."""
    with open(os.open(real, os.O_RDONLY | os.O_NOFOLLOW | os.O_NONBLOCK), "rb") as file:
        content = file.read(min(expected_bytes, VALUE_LIMIT_BYTES) + 1) or b""
        return content + file.read(VALUE_LIMIT_BYTES + 1 - len(content)) if len(content) > expected_bytes else content
