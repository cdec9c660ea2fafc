"""Sources and targets of `slkv import` and `slkv export`."""

import os
import random
from pathlib import Path

from sharedlogkv.cli.arguments import parse_arguments
from sharedlogkv.cli.transfer.source import open_source
from sharedlogkv.client import Put, Store
from sharedlogkv.client.model import to_bytes

ODD_PARTS = (
    *(b"", b".", b"..", b"..data", b".git", b".GIT", b".g\xe2\x80\x8cit", b"git~1", b"hooks", b"a", b"A", b"b", b"a.b"),
    *(b"\0", b"\xff", b"a\\..\\b", b"a\nb", b" ", b"-rf", b"~", b"*", b"+", b"%", b"%2E", b"%2F", b"100%.txt", b'"'),
    *(b"a.slkv-key", b".slkv-key", b"a.SLKV-KEY", b"a+b.slkv-key", b"a.slkv-name", b".slkv-unfinished", b"x" * 255),
    *(b"x" * 256, b"\xfe" * 90, b"$base64", b"$base64:YQ==", "\u00e9".encode(), "e\u0301".encode(), b"d/" * 80),
)
ODD_VALUES = (b"", b"1", b"null", b"{}", b"\xff\0", b"\xef\xbb\xbfa\r\nb\r", "\u2028\U0001f600".encode(), b'"\\')


def build_odd_items(count, seed):
    """Return names with values. Many are the beginning of others, or differ only by case or Unicode form."""
    choose, items = random.Random(seed), {b"d/" * 2000: b"deep", b"/etc/passwd": b"absolute", b"": b"the prefix"}
    while len(items) < count:
        parts = choose.choices(ODD_PARTS, k=choose.randint(1, 4))
        items[b"/".join(parts)] = choose.choice(ODD_VALUES) + b"%d" % len(items) * choose.randint(0, 1)
    return items


def parse_source(source, *words):
    """Return the arguments of an import."""
    return parse_arguments(["import", str(source), "--all", *words], {}, is_plugin=False)


def read_source(source, *words, prefix=b""):
    """Return the keys and values that an import would write."""
    with open_source(parse_source(source, *words), prefix) as opened:
        items = list(opened.read_items())
        assert (items, len(items)) == (sorted(items), opened.count)
        return dict(items)


def write_tree(folder, files):
    """Create files from bytes, and links from texts. Return the folder."""
    for name, content in files.items():
        path = folder / os.fsdecode(name)
        path.parent.mkdir(parents=True, exist_ok=True)
        path.symlink_to(content) if isinstance(content, str) else path.write_bytes(content)
    return folder


def read_tree(folder):
    """Return the files and links of a folder, in the form that `write_tree` takes."""
    paths = (Path(parent, name) for parent, folders, files in os.walk(folder) for name in folders + files)
    return {
        str(path.relative_to(folder)): str(path.readlink()) if path.is_symlink() else path.read_bytes()
        for path in paths
        if path.is_symlink() or path.is_file()
    }


async def put_items(url, prefix, items):
    """Write names with their values below a prefix."""
    puts = [Put(prefix + name, value) for name, value in items.items()]
    async with Store(url) as store:
        for start in range(0, len(puts), 100):
            await store.transaction(then=puts[start : start + 100])


async def read_names(url, prefix):
    """Return the names below a prefix with their values."""
    async with Store(url) as store:
        return {to_bytes(item.key).removeprefix(prefix): item.value for item in await store.list(prefix)}
