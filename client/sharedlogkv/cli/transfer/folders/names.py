"""The file names for keys. A *name* is a key without its prefix, and each `/` in it begins a folder.

An ordinary name is its own path, in both directions: `100%.txt` and `a%20b` mean just that. From the first part on that
can't be a file or a folder, the rest of a name is one *escaped* file, which is percent-encoded and has a suffix.

| name | file | why |
|---|---|---|
| `db/host` | `db/host` | |
| `db`, beside `db/host` | `db.slkv-key` | the folder has the name |
| `db/` | `db/.slkv-key` | an empty part |
| `db/../x` | `db/%2E.%2Fx.slkv-key` | it would leave the folder |
| `.git/config` | `%2Egit%2Fconfig.slkv-key` | git would obey it |
| 300 times `a` | `aaa...+DIGEST.slkv-key` | too long; the file `aaa...+DIGEST.slkv-name` has the escaped name |
"""

import hashlib
import re
import unicodedata
from typing import Final
from urllib.parse import quote_from_bytes, unquote_to_bytes

KEY_SUFFIX: Final = b".slkv-key"
NAME_SUFFIX: Final = b".slkv-name"
UNFINISHED: Final = b".slkv-unfinished"
"""An export writes its files into this subfolder first, and removes it last."""
GIT: Final = b".git"

_FILE_NAME_LIMIT_BYTES: Final = 255
_STEM_LIMIT_BYTES: Final = 128
"""With a suffix, this fits the 143 bytes of eCryptfs."""
_FOLDERS_LIMIT_BYTES: Final = 512
"""Leaves room for a file's name and the target's own path in the 1,024 bytes of a path on macOS."""
_DEPTH_LIMIT: Final = 64
_DIGEST_SIGN: Final = b"+"  # percent-encoding never leaves it
_DIGEST_DIGITS: Final = 32
_SPECIAL: Final = re.compile(
    r"[\x00-\x1f\x7f\\]|^\.\.|^\.?$|^(\.git|git~1)[. ]*(:|$)|\.slkv-(key|name|unfinished)$", re.IGNORECASE
)
"""Has the spellings that mean `.git` on some file system. Names that begin with `..` belong to kubelet's volumes."""


def is_ordinary(part: bytes) -> bool:
    """Return whether one part of a name may be the name of a file or a folder."""
    try:
        text = part.decode()
    except UnicodeDecodeError:
        return False
    if not text.isascii():  # HFS+ ignores format characters
        text = "".join(character for character in text if unicodedata.category(character) != "Cf")
    return len(part) <= _FILE_NAME_LIMIT_BYTES and not _SPECIAL.search(text)


def list_folders(name: bytes) -> list[bytes]:
    """Return the first parts of a name, as far as they may be folders."""
    folders, size_bytes = list[bytes](), 0
    for part in name.split(b"/", _DEPTH_LIMIT)[:-1]:
        size_bytes += len(part) + 1
        if size_bytes > _FOLDERS_LIMIT_BYTES or not is_ordinary(part):
            break
        folders.append(part)
    return folders


def escape(rest: bytes) -> bytes:
    """Return the rest of a name in visible ASCII, without a `/` or a dot at its beginning."""
    escaped = quote_from_bytes(rest, safe="").encode()
    return b"%2E" + escaped[1:] if escaped.startswith(b".") else escaped


def unescape(escaped: bytes) -> bytes:
    """Undo `escape`."""
    return unquote_to_bytes(escaped)


def list_file_names(rest: bytes) -> list[bytes]:
    """Return the possible files for the rest of a name, the best first. No other name has the last one."""
    escaped, digest = escape(rest), hashlib.sha256(rest).hexdigest()[:_DIGEST_DIGITS].encode()
    return [
        *([rest] if b"/" not in rest and is_ordinary(rest) else []),
        *([escaped + KEY_SUFFIX] if len(escaped) <= _STEM_LIMIT_BYTES else []),
        escaped[: _STEM_LIMIT_BYTES - _DIGEST_DIGITS - 1] + _DIGEST_SIGN + digest + KEY_SUFFIX,
    ]


def find_name_file(file_name: bytes) -> bytes | None:
    """Return the name of the file that holds this file's overlong key; None if the key fits the file's name."""
    has_digest = file_name.endswith(KEY_SUFFIX) and _DIGEST_SIGN in file_name
    return file_name.removesuffix(KEY_SUFFIX) + NAME_SUFFIX if has_digest else None


def parse_file_name(file_name: bytes) -> bytes:
    """Return the rest of a name for a file that needs no other file to tell it."""
    return unescape(file_name.removesuffix(KEY_SUFFIX)) if file_name.endswith(KEY_SUFFIX) else file_name
