"""Keys as files in a folder. All files change at one moment, as in kubelet's volumes for ConfigMaps.

    ..slkv-5f0c9a1e/db/host             a *generation*: the files of one revision, which never change
    ..data -> ..slkv-5f0c9a1e           one rename replaces this link
    db/host -> ../..data/db/host        the path that programs open

A new key gets its link before the rename, and a deleted key loses it afterwards. Meanwhile the link leads nowhere.
Unlike kubelet, each file has its own link, so that other people's files may lie in any subfolder. They are never
changed. The last files stay when `slkv` ends, and the next run takes them over.
"""

import asyncio
import contextlib
import fcntl
import os
import re
import secrets
import shutil
from collections.abc import Mapping
from pathlib import Path
from typing import Final

from sharedlogkv.cli.errors import CommandFailed
from sharedlogkv.cli.files.replacement import copy_access
from sharedlogkv.cli.run.settings import Layers, list_changed
from sharedlogkv.cli.terminal import streams
from sharedlogkv.cli.transfer.folders.writer import FolderWriter

RETIRED_SECONDS: Final = 5.0
"""A replaced generation stays for this time, for readers that have already followed `..data`."""

_DATA: Final = "..data"
_GENERATION: Final = "..slkv-"
_OWN_LINK: Final = re.compile(r"(\.\./)*\.\.data/")


class Folder:
    """See `settings.Target`. Only its owner can open a folder that is new. The modes of new files follow the umask."""

    def __init__(self, path: Path, environ: Mapping[str, str]) -> None:
        self.environ = environ
        self._root = path
        self._lock: int | None = None
        self._values: Mapping[bytes, bytes] = {}
        self._is_complete = False  # The folder shows exactly these values.
        self._links: set[Path] = set()  # relative, as are the subfolders
        self._own_subfolders: set[Path] = set()
        self._retired: set[Path] = set()

    def apply(self, layers: Layers) -> list[str]:
        """See `settings.Target`."""
        values = {name: value for layer in layers.values() for name, value in layer.items()}
        if self._is_complete and values == self._values:
            return []
        try:
            self._take_over()
            self._replace(values)
        except OSError as error:
            raise CommandFailed(f"can't write the files in {self._root}: {error.strerror}") from error
        before, self._values, self._is_complete = self._values, values, True
        return list_changed(before, values)

    def close(self) -> None:
        """Remove the replaced generations, and leave the folder to the next run."""
        for generation in list(self._retired):
            self._remove(generation)
        if self._lock is not None:
            os.close(self._lock)

    def _take_over(self) -> None:
        """Create and lock the folder unless this is done, and find what earlier runs have left in it."""
        if os.path.lexists(self._root) and not self._root.is_dir():
            raise CommandFailed(f"{self._root} is not a folder; --dir takes a folder, which gets a file for each key")
        self._root.mkdir(0o700, parents=True, exist_ok=True)
        if self._lock is not None and os.path.samestat(os.fstat(self._lock), self._root.stat()):
            return
        data = self._root / _DATA
        if os.path.lexists(data) and not (data.is_symlink() and str(data.readlink()).startswith(_GENERATION)):
            raise CommandFailed(
                f"another program keeps its files in {self._root}, as {_DATA} shows; use another folder"
            )
        lock = _lock_folder(self._root)
        if self._lock is not None:  # Somebody has removed the folder.
            os.close(self._lock)
        self._lock = lock
        for generation in self._root.glob(f"{_GENERATION}*"):
            self._links.update(path.relative_to(generation) for path in generation.rglob("*") if path.is_file())

    def _replace(self, values: Mapping[bytes, bytes]) -> None:
        generation = self._root / f"{_GENERATION}{secrets.token_hex(4)}"
        before, pending = set(self._links), generation.with_name(f"{generation.name}.link")
        generation.mkdir()
        try:
            paths = self._fill(generation, values)
            blocked = {path for path in sorted(paths) if self._is_blocked(path)}
            for path in paths - blocked:
                self._link(path)
            pending.symlink_to(generation.name)
            pending.replace(self._root / _DATA)
        except (OSError, CommandFailed):
            self._unlink(self._links - before)
            self._remove(pending)
            self._remove(generation)
            raise
        self._is_complete = False
        self._unlink(self._links - paths)
        for path in paths:
            self._link(path)
        for other in set(self._root.glob(f"{_GENERATION}*")) - {generation} - self._retired:
            self._retired.add(other)
            asyncio.get_running_loop().call_later(RETIRED_SECONDS, self._remove, other)

    def _fill(self, generation: Path, values: Mapping[bytes, bytes]) -> set[Path]:
        """Write the files, and return their relative paths. Each has the readers of the file that it replaces."""
        mode = generation.stat().st_mode
        generation.chmod(mode & ~0o077)  # until each file has its own mode
        writer = FolderWriter(generation, file_mode=0o666, folder_mode=0o777)
        files = (file for name in sorted(values, reverse=True) for file in writer.add(name, values[name]))
        paths = {Path(os.fsdecode(file)) for file in files}
        for new in [*generation.rglob("*"), generation]:
            old = self._root / _DATA / (path := new.relative_to(generation))
            if old.exists() and old.is_dir() == new.is_dir():
                if not copy_access(old, new):
                    streams.note(f"warning: {self._root / path} can't keep its owner or group; check who may read it")
            elif new == generation:
                generation.chmod(mode)
        return paths

    def _is_blocked(self, path: Path) -> bool:
        """Return True if links of the present generation are in the way, because a file becomes a folder or back.

        Raises:
            CommandFailed: somebody else's file is in the way.
        """
        place = self._root
        for part in path.parts:
            place /= part
            if not os.path.lexists(place):
                return False
            if not _is_folder(place):
                _require_own_link(place)
                return place != self._root / path
        for below in place.rglob("*"):
            if not _is_folder(below):
                _require_own_link(below)
        return True

    def _link(self, path: Path) -> None:
        place = self._root / path
        if _is_folder(place):
            for folder, _, _ in os.walk(place, topdown=False):
                Path(folder).rmdir()
        for parent in reversed(path.parents):
            if not (self._root / parent).exists():
                (self._root / parent).mkdir()
                self._own_subfolders.add(parent)
        if not place.is_symlink():
            place.symlink_to(Path(*[".."] * (len(path.parts) - 1), _DATA, path))
        self._links.add(path)

    def _unlink(self, paths: set[Path]) -> None:
        for path in paths:
            if _is_own_link(self._root / path):
                (self._root / path).unlink()
            self._links.remove(path)
            with contextlib.suppress(OSError):  # The folder is not empty.
                for parent in filter(self._own_subfolders.__contains__, path.parents):
                    (self._root / parent).rmdir()
                    self._own_subfolders.remove(parent)

    def _remove(self, generation: Path) -> None:
        """Remove a generation, or the link to one. After a failure, the next change tries again."""
        self._retired.discard(generation)
        with contextlib.suppress(OSError):
            generation.unlink() if generation.is_symlink() else shutil.rmtree(generation)


def _lock_folder(path: Path) -> int:
    descriptor = os.open(path, os.O_RDONLY | os.O_DIRECTORY)
    try:
        fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except BlockingIOError:
        os.close(descriptor)
        raise CommandFailed(f"another `slkv run` keeps its files in {path}; use another folder") from None
    except OSError:
        pass  # Some network file systems can't lock a folder.
    return descriptor


def _is_folder(path: Path) -> bool:
    return not path.is_symlink() and path.is_dir()


def _is_own_link(path: Path) -> bool:
    return path.is_symlink() and _OWN_LINK.match(str(path.readlink())) is not None


def _require_own_link(path: Path) -> None:
    if not _is_own_link(path):
        raise CommandFailed(f"{path} is in the way of a key, and `slkv run` has not made it; move it away")
