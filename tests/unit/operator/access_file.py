"""Users for a spec, and the access.json that a pass has written."""

import hashlib
import json

from tests.support.operator.objects import Manifest
from tests.support.operator.world import World


def build_user(name: str, **credentials: object) -> Manifest:
    """Return a user. By default, its token is in the Secret of the same name."""
    rules = [{"prefix": f"{name}/", "actions": ["read"]}]
    return {"name": name, "rules": rules, **(credentials or {"tokenSecretRefs": [{"name": name, "key": "token"}]})}


def read_access(world: World) -> Manifest:
    document: Manifest = json.loads(world.read_secret("store-replica")["access.json"])
    return document


def identify(world: World, token: bytes) -> list[str]:
    digest = hashlib.sha256(token).hexdigest()
    return [user["name"] for user in read_access(world)["users"] if digest in user["tokenHashes"]]
