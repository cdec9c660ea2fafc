"""Writes keys as files into a new folder."""

import errno
import os
from typing import Final

from sharedlogkv.cli.transfer.folders import names

_REFUSED_NAME: Final = (errno.EEXIST, errno.EILSEQ, errno.EINVAL, errno.ENAMETOOLONG)


class FolderWriter:
    """Fills an empty folder that nobody else writes to. No name leads out of it, and no two names share a file.

    The file system decides which names collide, such as `a` and `A` on macOS. The later one is then escaped.
    The modes are reduced by the umask.
    """

    def __init__(self, folder: str | bytes | os.PathLike[str], *, file_mode: int = 0o600, folder_mode: int = 0o700):
        self._root = os.fsencode(folder) + b"/"
        self._file_mode = file_mode
        self._folder_mode = folder_mode
        self._folders: list[bytes] = []  # of the last name
        self._last_name: bytes | None = None

    def add(self, name: bytes, value: bytes) -> list[bytes]:
        """Write the file of a key without its prefix, and return the relative paths of the new files.

        Add the names in descending order, so that `a/b` gets its folder before `a` can take the place.

        Raises:
            OSError: a file can't be written.
        """
        assert self._last_name is None or name < self._last_name
        self._last_name = name
        folder = self._enter(names.list_folders(name))
        rest = name[len(folder) :]
        *preferred, unique = names.list_file_names(rest)
        for file_name in preferred:
            try:
                return [self._create(folder + file_name, value)]
            except OSError as error:
                if error.errno not in _REFUSED_NAME:
                    raise
        name_file = names.find_name_file(unique)
        assert name_file is not None
        return [self._create(folder + unique, value), self._create(folder + name_file, names.escape(rest) + b"\n")]

    def _enter(self, wanted: list[bytes]) -> bytes:
        """Create as many of the nested folders as possible. Return their path, which is empty or ends with `/`."""
        while self._folders != wanted[: len(self._folders)]:
            self._folders.pop()
        for part in wanted[len(self._folders) :]:
            try:
                os.mkdir(self._root + b"/".join([*self._folders, part]), self._folder_mode)
            except OSError as error:
                if error.errno not in _REFUSED_NAME:
                    raise
                break
            self._folders.append(part)
        return b"".join(part + b"/" for part in self._folders)

    def _create(self, path: bytes, content: bytes) -> bytes:
        with open(os.open(self._root + path, os.O_WRONLY | os.O_CREAT | os.O_EXCL, self._file_mode), "wb") as file:
            file.write(content)
        return path
