"""Brings the files of an export into a folder that may have other content, links included.

1. All files are written below the subfolder `names.UNFINISHED`. An import refuses a folder that has it.
2. They are compared with the folder's content, so that the user can be asked before a file is lost.
3. They are moved to their places, by paths that follow no link. Then the subfolder is removed.

A failure before step 3 leaves the folder as it was. A failure in it, or a kill, leaves the subfolder.
"""

import contextlib
import errno
import fcntl
import os
import shutil
import tempfile
from collections.abc import Callable, Iterable, Iterator
from pathlib import Path
from typing import Final

from sharedlogkv.cli.backup.store_data import may_be_backup, protect_data
from sharedlogkv.cli.errors import CommandFailed, ExitStatus
from sharedlogkv.cli.files.errors import explain_errors
from sharedlogkv.cli.files.replacement import move_file
from sharedlogkv.cli.transfer.folders import names
from sharedlogkv.cli.transfer.folders.writer import FolderWriter
from sharedlogkv.cli.transfer.spool import open_spool

_OPEN_FOLDER: Final = os.O_RDONLY | os.O_DIRECTORY | os.O_NOFOLLOW
_FOLDER_MODE: Final = 0o700
_DEPTH_LIMIT: Final = 200
_REPLACE: Final = b"~"
_DELETE: Final = b"-"


class FolderTarget:
    """One export into a folder. Paths are relative to the folder. A subfolder's path ends with `/`.

    Attributes:
        losses: the files that the export replaces or deletes, each with the sign `~` or `-`.
        stale: the number of files and folders that stay, although no key belongs to them.
        backups: the backups that stay in spite of `--prune`.
        is_half_done: True while the folder has files of two states.
    """

    def __init__(self, root: bytes, staging: bytes, stack: contextlib.ExitStack, *, is_half_done: bool) -> None:
        self.losses = stack.enter_context(open_spool())
        self.stale = 0
        self.backups: list[str] = []
        self.is_half_done = is_half_done
        self._root = root + b"/"
        self._staging = staging + b"/"
        self._staged = stack.enter_context(open_spool())
        self._unchanged = stack.enter_context(open_spool())
        self._stale_folders = stack.enter_context(open_spool())

    @property
    def count(self) -> int:
        """The number of files of the export."""
        return len(self._staged)

    @property
    def written(self) -> int:
        """The number of files that are new or different."""
        return self.count - len(self._unchanged)

    def stage(self, items: Iterable[tuple[bytes, bytes]], advance: Callable[[], None]) -> None:
        """Write the files for names in descending order."""
        writer = FolderWriter(self._staging)
        for name, value in items:
            for path in writer.add(name, value):
                self._staged.add(path)
            advance()

    def compare(self, advance: Callable[[], None], *, prunes: bool) -> None:
        """Find the losses. Raises `CommandFailed` if a file or a folder that must stay is in the way."""
        if os.path.exists(self._root):
            self._compare(b"", advance, prunes=prunes, in_the_way=None)

    def _compare(self, folder: bytes, advance: Callable[[], None], *, prunes: bool, in_the_way: bytes | None) -> None:
        if folder.count(b"/") > _DEPTH_LIMIT:
            raise CommandFailed(f"{self._locate(folder)} is nested more than {_DEPTH_LIMIT} deep; remove it")
        with explain_errors("read", str(self._locate(folder))), os.scandir(self._root + folder) as entries:
            for entry in entries:
                path = folder + entry.name
                if entry.name.lower() == names.GIT or path == names.UNFINISHED:
                    if in_the_way is not None:
                        raise self._build_conflict(in_the_way, "it has a git checkout, so move it away")
                elif entry.is_dir(follow_symlinks=False):
                    self._compare_folder(path, advance, prunes=prunes, in_the_way=in_the_way)
                elif path in self._staged:
                    advance()
                    if entry.is_file(follow_symlinks=False) and _is_equal(entry.path, self._staging + path):
                        self._unchanged.add(path)
                    else:
                        self._lose(path, _REPLACE)
                else:
                    is_needed = os.path.lexists(self._staging + path)  # by a folder, or by another spelling
                    self._compare_surplus(path, prunes=prunes, in_the_way=path if is_needed else in_the_way)

    def _compare_surplus(self, path: bytes, *, prunes: bool, in_the_way: bytes | None) -> None:
        if not prunes and in_the_way is None:
            self.stale += 1
        elif not may_be_backup(self._locate(path)):
            self._lose(path, _DELETE)
        elif in_the_way is None:
            self.backups.append(os.fsdecode(path))
        else:
            raise self._build_conflict(in_the_way, f"{os.fsdecode(path)} is a backup, so move it away")

    def _lose(self, path: bytes, sign: bytes) -> None:
        if not self._locate(path).is_symlink():
            protect_data(self._locate(path))
        self.losses.add(path, sign)

    def _compare_folder(
        self, path: bytes, advance: Callable[[], None], *, prunes: bool, in_the_way: bytes | None
    ) -> None:
        if not self._staged.has_prefix(path + b"/"):
            in_the_way = path if os.path.lexists(self._staging + path) else in_the_way
            if not prunes and in_the_way is not None:
                raise self._build_conflict(path, "move it away, or let --prune delete it")
            if not prunes:
                self.stale += 1
                return
            self._stale_folders.add(path)
        self._compare(path + b"/", advance, prunes=prunes, in_the_way=in_the_way)

    def _build_conflict(self, path: bytes, advice: str) -> CommandFailed:
        problem = f"nothing was written, because a key needs the place of {self._locate(path)}"
        return CommandFailed(f"{problem}; {advice}", ExitStatus.CONDITION_FAILED)

    def commit(self, advance: Callable[[], None]) -> None:
        """Delete and replace the losses, and add the other files."""
        self.is_half_done = True
        for path, sign in self.losses.read_items():
            if sign == _DELETE:
                with self._open_nearest(path) as (parent, name, _), contextlib.suppress(FileNotFoundError):
                    os.unlink(name, dir_fd=parent)
        for path, _ in self._stale_folders.read_items(descending=True):
            with self._open_nearest(path) as (parent, name, _):
                _remove_if_empty(name, parent)
        moved = None  # a new folder moves with all its files
        for path, _ in self._staged.read_items():
            if path in self._unchanged:
                os.unlink(self._staging + path)
            elif moved is None or not path.startswith(moved + b"/"):
                with self._open_nearest(path) as (parent, _, moved):
                    move_file(Path(os.fsdecode(self._staging + moved)), self._locate(moved), parent=parent)
            advance()
        self.is_half_done = False

    @contextlib.contextmanager
    def _open_nearest(self, path: bytes) -> Iterator[tuple[int, bytes, bytes]]:
        """Yield the descriptor of the last folder of a path that exists, and the name and the path of the next part."""
        parts, depth = path.split(b"/"), 0
        descriptor = os.open(self._root, _OPEN_FOLDER)
        try:
            with explain_errors("write", os.fsdecode(self._root + path)):
                with contextlib.suppress(FileNotFoundError):
                    for folder in parts[:-1]:
                        descriptor, outer = os.open(folder, _OPEN_FOLDER, dir_fd=descriptor), descriptor
                        os.close(outer)
                        depth += 1
                yield descriptor, parts[depth], b"/".join(parts[: depth + 1])
        finally:
            os.close(descriptor)

    def _locate(self, path: bytes) -> Path:
        return Path(os.fsdecode(self._root + path))


def _is_equal(present: bytes, staged: bytes) -> bool:
    if os.lstat(present).st_size != os.lstat(staged).st_size:
        return False
    try:
        with (
            open(os.open(present, os.O_RDONLY | os.O_NOFOLLOW | os.O_NONBLOCK), "rb") as old,
            open(staged, "rb") as new,
        ):
            return old.read() == new.read()
    except PermissionError:
        return False


def _remove_if_empty(name: bytes, parent: int | None = None) -> None:
    try:
        os.rmdir(name, dir_fd=parent)
    except OSError as error:
        if error.errno not in (errno.ENOTEMPTY, errno.EEXIST, errno.ENOENT):
            raise


@contextlib.contextmanager
def open_folder_target(path: str | os.PathLike[str], *, is_dry_run: bool) -> Iterator[FolderTarget]:
    """Yield the target for a folder, which may be missing. A dry run stages its files in the temporary folder.

    Raises:
        OSError: the folder can't be written.
        CommandFailed: another export writes to it.
    """
    root = os.path.realpath(os.fsencode(path))
    with contextlib.ExitStack() as stack:
        if is_dry_run:
            staging = os.fsencode(stack.enter_context(tempfile.TemporaryDirectory(prefix="slkv-")))
            yield FolderTarget(root, staging, stack, is_half_done=False)
            return
        if not os.path.exists(root):
            os.makedirs(root, _FOLDER_MODE, exist_ok=True)
            stack.callback(_remove_if_empty, root)
        _lock(root, stack)
        marker = os.path.join(root, names.UNFINISHED)
        staging = os.path.join(marker, b"files")
        target = FolderTarget(root, staging, stack, is_half_done=os.path.lexists(marker))
        try:
            if os.path.islink(marker) or (target.is_half_done and not os.path.isdir(marker)):
                os.unlink(marker)
            os.makedirs(marker, _FOLDER_MODE, exist_ok=True)
            _remove(staging)
            os.mkdir(staging, _FOLDER_MODE)
            yield target
        finally:
            _remove(staging if target.is_half_done and not os.path.islink(marker) else marker)


def _remove(path: bytes) -> None:
    """Remove whatever is there, without following a link."""
    if os.path.isdir(path) and not os.path.islink(path):
        shutil.rmtree(os.fsdecode(path))
    elif os.path.lexists(path):
        os.unlink(path)


def _lock(root: bytes, stack: contextlib.ExitStack) -> None:
    descriptor = os.open(root, _OPEN_FOLDER)
    stack.callback(os.close, descriptor)
    try:
        fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except BlockingIOError:
        problem = f"another export writes to {os.fsdecode(root)}; wait for its end"
        raise CommandFailed(problem, ExitStatus.CONDITION_FAILED) from None
    except OSError:
        pass  # NFS can't lock a folder
