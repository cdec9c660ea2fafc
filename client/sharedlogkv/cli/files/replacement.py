"""Replaces a file, and keeps who may read it. The new content is complete before the old file is touched.

The first possible way is taken:

1. A new file with the old one's owner, group, mode and ACL is renamed over it. Readers see either content whole.
2. The old file is overwritten. This is for another user's file, a bind mount, and a folder that is not writable.
3. The new file is renamed with another owner or group, and a warning says so.

Other hard links keep the old content if possible, because they may be snapshots made by `cp -al`.
"""

import contextlib
import errno
import fcntl
import os
import re
import shutil
import stat
import tempfile
from collections.abc import Iterator
from pathlib import Path
from typing import IO, Final

from sharedlogkv.cli.terminal import streams

PARTIAL_NAME: Final = re.compile(r"\..+\.[a-z0-9_]{8}\.partial")
"""The name of a file while `replace_file` writes and locks it."""

_NAME_CHARACTERS: Final = 59
"""With these first characters of the target's name, the temporary name has at most 255 bytes."""
_ACCESS_ATTRIBUTES: Final = ("system.", "security.selinux")
_FIXED_NAME: Final = (errno.EACCES, errno.EPERM, errno.EROFS, errno.EBUSY, errno.EXDEV)
"""After these errors, no other file can take the name, but the file itself may be writable."""
_MEMORY_BYTES: Final = 16 << 20


@contextlib.contextmanager
def replace_file(path: Path, *, keeps_access: bool = True) -> Iterator[IO[bytes]]:
    """Yield a file whose content `path` gets if the block ends normally. A pipe or a device gets it at once.

    Links are followed, and missing folders are created. Only the owner may read a new file.
    """
    with contextlib.ExitStack() as stack:
        if path.exists() and not path.is_file():
            yield stack.enter_context(path.open("wb"))
            return
        path = Path(os.path.realpath(path))
        path.parent.mkdir(parents=True, exist_ok=True)
        try:
            descriptor, partial = tempfile.mkstemp(".partial", f".{path.name[:_NAME_CHARACTERS]}.", path.parent)
        except OSError as error:
            if error.errno not in _FIXED_NAME or not os.access(path, os.W_OK):
                raise
            yield (content := stack.enter_context(tempfile.SpooledTemporaryFile(_MEMORY_BYTES)))
            _overwrite(content, path, None)
            return
        stack.callback(Path(partial).unlink, missing_ok=True)
        file = stack.enter_context(os.fdopen(descriptor, "wb"))
        with contextlib.suppress(OSError):  # without locks, no command removes the file
            fcntl.flock(file, fcntl.LOCK_EX)
        yield file
        file.flush()
        os.fsync(descriptor)
        (move_file if keeps_access else Path.replace)(Path(partial), path)
    _sync_folder(path.parent)


def move_file(new: Path, path: Path, *, parent: int | None = None) -> None:
    """Give `path` the content of `new`, which the caller removes if it is left. A link is replaced, and not followed.

    With `parent`, the descriptor of the path's folder, no link in the rest of the path can redirect the write.
    """
    name = path if parent is None else Path(path.name)
    if not os.path.isfile(path):  # noqa: PTH113 -- `Path` can raise
        os.rename(new, name, dst_dir_fd=parent)
        return
    old = path.lstat()
    with new.open("rb") as content:
        has_access = copy_access(path, content.fileno())
        if not has_access and stat.S_ISREG(old.st_mode) and old.st_nlink == 1:
            with contextlib.suppress(PermissionError):
                _overwrite(content, name, parent)
                return
        try:
            os.rename(new, name, dst_dir_fd=parent)
        except OSError as error:
            if error.errno not in _FIXED_NAME:
                raise
            _overwrite(content, name, parent)
            return
    if not has_access:
        access = f"owner {old.st_uid}, group {old.st_gid}, mode {old.st_mode & 0o777:o}"
        streams.note(f"warning: you may not give {path} its former rights ({access}); check who can read it now")
    if old.st_nlink > 1:
        streams.note(f"the other hard links of {path} keep the old content")


def copy_access(old: Path, new: Path | int) -> bool:
    """Give `new` the owner, group, mode, ACL and SELinux label of `old`. Return False if that fails in part."""
    owner, group, mode, attributes = wanted = _read_access(old)
    try:
        os.chown(new, -1, group)
    except OSError:
        mode &= 0o707 | mode << 3  # another group gets no more than everybody
        attributes = {}
    for name in {*attributes, *_read_access(new)[-1]}:  # the folder's default ACL may have added one
        with contextlib.suppress(OSError):
            os.setxattr(new, name, attributes[name]) if name in attributes else os.removexattr(new, name)
    with contextlib.suppress(OSError):
        os.fchmod(new, mode) if isinstance(new, int) else new.chmod(mode)
        os.chown(new, owner, -1)
    return _read_access(new) == wanted


def _read_access(file: Path | int) -> tuple[int, int, int, dict[str, bytes]]:
    """Return the owner, the group, the mode, and the extended attributes that decide on access."""
    found, attributes = os.fstat(file) if isinstance(file, int) else file.stat(), {}
    with contextlib.suppress(AttributeError, OSError):  # only Linux has the calls, and not on each file system
        names = [name for name in os.listxattr(file) if name.startswith(_ACCESS_ATTRIBUTES)]
        attributes = {name: os.getxattr(file, name) for name in names}
    return found.st_uid, found.st_gid, found.st_mode & 0o777, attributes


def _overwrite(content: IO[bytes], name: Path, parent: int | None) -> None:
    """Write into a file. It grows first, so that a full disk leaves the old content. A signal waits for the end."""

    def copy_from(offset: int) -> None:
        with os.fdopen(file.fileno(), "wb", closefd=False) as buffered:
            buffered.seek(content.seek(offset))
            shutil.copyfileobj(content, buffered)
            buffered.truncate()
        os.fsync(file)

    descriptor = os.open(name, os.O_WRONLY | os.O_NOFOLLOW | os.O_NONBLOCK, dir_fd=parent)
    with os.fdopen(descriptor, "wb", buffering=0) as file:
        with contextlib.suppress(OSError):
            fcntl.lockf(file, fcntl.LOCK_EX)  # `flock` would wait forever under `flock FILE slkv ...`
        old_bytes = file.seek(0, os.SEEK_END)
        try:
            copy_from(old_bytes)
        except BaseException:
            file.truncate(old_bytes)
            raise
        try:
            copy_from(0)
        except KeyboardInterrupt:
            copy_from(0)
            raise


def _sync_folder(path: Path) -> None:
    try:
        folder = os.open(path, os.O_RDONLY)
        try:
            os.fsync(folder)
        finally:
            os.close(folder)
    except OSError as error:
        if error.errno not in (errno.EACCES, errno.EINVAL):  # a folder that is only writable; some network shares
            raise
