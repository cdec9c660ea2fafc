"""Finds a prefix that has a ConfigMap or a Secret as version 0.3 imported it: as `kind`, `data/A` and so on.

Later versions write only `A`. An import keeps the former layout, because `--prune` would delete the keys in use.
"""

import contextlib

from sharedlogkv.cli.scope import as_folder
from sharedlogkv.cli.transfer.formats.manifests import FIELDS, KINDS
from sharedlogkv.client import Forbidden, Store
from sharedlogkv.client.consistency import read_latest
from sharedlogkv.client.model import to_bytes


async def read_former_layout(store: Store, prefix: bytes) -> set[bytes]:
    """Return all names below the prefix if it has the former layout, and else none."""
    folder, names = as_folder(prefix), set[bytes]()
    with contextlib.suppress(Forbidden):  # the import checks the rights that it needs
        kind = await read_latest(lambda level: store.get(folder + b"kind", consistency=level))
        if kind is not None and kind.value in KINDS:
            names = {to_bytes(item.key).removeprefix(folder) for item in await store.list(folder)}
    # A ConfigMap's data may have `kind` too, but no name with a slash.
    has_field = any(name.startswith(field + b"/") for name in names for field in FIELDS)
    return names if has_field or names >= {b"apiVersion", b"items"} else set()
