"""Takes backups during a run, and compares each with the topic at its revision.

This module decodes the files itself, so a mistake in the command's reader does not hide a mistake in its writer.
"""

import asyncio
import gzip
import itertools
import json
import sys
from pathlib import Path
from typing import Final

import pyrage

from tests.chaos.http_client import HTTP_PORT
from tests.chaos.robustness.judge import Judgement
from tests.chaos.robustness.observations import Item, group_of
from tests.chaos.robustness.topic import TopicHistory
from tests.chaos.scene import Scene

PAUSE_SECONDS: Final = 4.0
_KINDS: Final = {"present": [], "past": ["--at", "2s"]}
_IDENTITY_FILE: Final = "identity"


async def take_backups(scene: Scene) -> None:
    """Run `slkv backup` again and again, until cancelled. A fault may make it fail."""
    folder = scene.folder / "backups"
    folder.mkdir()
    suffix, recipients = ".gz", []
    if scene.watch.codec.is_encrypted:
        identity = pyrage.x25519.Identity.generate()
        (folder / _IDENTITY_FILE).write_text(str(identity))
        suffix, recipients = ".age", [f"--recipient={identity.to_public()}"]
    urls = [f"{replica.address}:{HTTP_PORT}" for replica in scene.replicas]
    with (folder / "output").open("ab") as output:
        for number, (kind, options) in enumerate(itertools.cycle(_KINDS.items())):
            urls = [*urls[1:], urls[0]]
            words = ["backup", str(folder / f"{kind}-{number}{suffix}"), "--url", ",".join(urls), *options, *recipients]
            command = await asyncio.create_subprocess_exec(
                sys.executable, "-m", "sharedlogkv.cli", *words, stdout=output, stderr=output
            )
            try:
                await command.wait()
            finally:
                if command.returncode is None:
                    command.terminate()
                    await command.wait()
            await asyncio.sleep(PAUSE_SECONDS)


def judge_backups(folder: Path, topic: TopicHistory) -> Judgement:
    """Compare all backups of a run. `topic` must have the whole log."""
    paths = {kind: sorted((folder / "backups").glob(f"{kind}-*")) for kind in _KINDS}
    breaches = [breach for found in paths.values() for path in found for breach in check_backup(path, topic)]
    return Judgement(breaches, {f"backups of the {kind}": len(found) for kind, found in paths.items()})


def _unpack(path: Path) -> bytes:
    content = path.read_bytes()
    if path.suffix == ".age":
        identity = pyrage.x25519.Identity.from_str(path.with_name(_IDENTITY_FILE).read_text())
        content = pyrage.decrypt(content.partition(b"\n")[2], [identity])
    return gzip.decompress(content)


def _count_writes(item: Item, topic: TopicHistory) -> int | None:
    """Return how often the key was written.

    If unfenced leaders have left its revisions out of order, return None, which makes the check report a breach.
    """
    if not topic.has_leader:
        return 1
    change = topic.change_at(item.key, item.version)
    return None if change is None else change.writes


def check_backup(path: Path, topic: TopicHistory) -> list[str]:
    """Return the differences between a backup and the topic, except in groups that another program has written."""
    header, *pages, last = map(json.loads, _unpack(path).splitlines())
    revision, items = header["revision"], [item for page in pages for item in page.get("items", ())]
    found = {
        (Item(item["key"], item["value"], item["version"], item.get("lease")), item.get("writes", 1))
        for item in items
        if group_of(item["key"]) not in topic.foreign_groups
    }
    expected = {
        (item, _count_writes(item, topic))
        for group in topic.groups
        if group not in topic.foreign_groups
        for item in topic.items_at(group, revision)
    }
    breaches = [f"it has {each}, unlike the topic" for each in found - expected]
    breaches += [f"it lacks {each}" for each in expected - found]
    if last["totals"]["items"] != len({item["key"] for item in items}):
        breaches.append("its last line has another number of keys")
    saved = {lease["id"] for page in pages for lease in page.get("leases", ())}
    lacking = {item.lease for item, _ in found if item.lease} - saved - set(topic.lease_ends)
    breaches += [f"it lacks the lease {lease}, which has not ended" for lease in lacking]
    return [f"the backup {path.name} of revision {revision} is wrong: {breach}" for breach in breaches[:3]]
