"""Recognises a snapshot file of etcd, which no command can read."""

from typing import Final

REMEDY: Final = (
    "only etcd can read a snapshot of etcd; run `etcdutl snapshot restore FILE --data-dir old` and "
    "`etcd --data-dir old`, and copy from there with `slkv import-etcd --from http://127.0.0.1:2379`"
)

_BOLT_MAGIC: Final = (0xED0CDAED).to_bytes(4, "little")
"""Follows the 16 bytes of the first page's header in the database of etcd."""


def is_snapshot(head: bytes) -> bool:
    """Return whether a file that begins with `head` is a snapshot."""
    return head[16:20] == _BOLT_MAGIC
