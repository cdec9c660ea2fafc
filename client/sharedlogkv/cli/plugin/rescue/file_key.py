"""The key of an encrypted rescue file: a random age identity, in a Secret beside the store.

It does not follow from a key of the topic, because those may be lost or replaced while the file is the only copy. For
the same reason, the Secret has no owner, and only a person changes or deletes it. The file is also encrypted to
`spec.backup.recipients`, so it can outlive the cluster.
"""

from typing import Final

from sharedlogkv.cli.backup import age_keys
from sharedlogkv.cli.backup.age_keys import NO_KEYS, AgeKeys
from sharedlogkv.cli.errors import CommandFailed, ExitStatus
from sharedlogkv.cli.plugin.rescue.cluster import RescuedStore
from sharedlogkv.cli.plugin.rescue.plan import RescueFile
from sharedlogkv.cli.plugin.rescue.progress import Progress

ENTRY: Final = "identity"
"""The entry with the key. `bootstrap.backup.identitySecretRef` reads all entries, so it can name this Secret too."""


async def read_keys(store: RescuedStore, progress: Progress, file: RescueFile) -> AgeKeys:
    """Return the file's keys. They have no identity if the Secret is missing."""
    if not file.secret:
        return NO_KEYS
    age_keys.import_pyrage()
    texts = progress.get("spec", "backup").get("recipients", [])
    recipients = age_keys.parse_recipients(texts, source="spec.backup.recipients")
    identities = await _read_identities(store, file.secret)
    return AgeKeys((*map(age_keys.derive_recipient, identities), *recipients), identities)


async def provide_keys(store: RescuedStore, progress: Progress, file: RescueFile) -> AgeKeys:
    """Like `read_keys`, but create a missing Secret. Two commands at once get the same key."""
    while not (keys := await read_keys(store, progress, file)).identities and file.secret:
        secret = {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": file.secret}}
        try:
            await store.resource.kubectl.create({**secret, "stringData": {ENTRY: f"{age_keys.generate_identity()}\n"}})
        except CommandFailed as error:
            advice = f"the file needs the Secret {file.secret}, with a key from `age-keygen` in its entry '{ENTRY}'"
            raise CommandFailed(f"{error}; {advice}", error.status) from error
    return keys


async def require_stored(store: RescuedStore, file: RescueFile, keys: AgeKeys) -> None:
    """Raise `CommandFailed` if a later command could not read the file, which was saved with `keys`."""
    if file.secret and not set(keys.identities) <= set(await _read_identities(store, file.secret)):
        problem = f"the Secret {file.secret} has lost the key of {file.path}, so the store keeps its pods"
        raise CommandFailed(f"{problem}; name a new file with --file", ExitStatus.CONDITION_FAILED)


async def _read_identities(store: RescuedStore, secret: str) -> tuple[str, ...]:
    entries = await store.read_secret(secret)
    if entries is None:
        return ()
    return age_keys.parse_identities(entries.get(ENTRY, b""), source=f"the entry '{ENTRY}' of the Secret {secret}")
