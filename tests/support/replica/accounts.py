"""Users and roles from etcd's API, for tests."""

import base64
import hashlib
import itertools

from sharedlogkv_replica.service.passwords import PasswordHasher


def build_quick_hasher() -> PasswordHasher:
    """Return a hasher without cost, thread and randomness."""
    counter = itertools.count()

    async def derive(password, salt, _):
        return hashlib.sha256(salt + password).digest()

    return PasswordHasher(make_salt=lambda size: next(counter).to_bytes(size), derive=derive)


def password_of(name: str) -> str:
    """Return the password that `add_tenant` and `enable_auth` give to a user."""
    return f"passw0rd of {name}"


def basic(name: str, password: str | None = None) -> str:
    """Return the value of `Authorization` with a user's name and password."""
    secret = password_of(name) if password is None else password
    return "Basic " + base64.b64encode(f"{name}:{secret}".encode()).decode()


def range_of(name: str) -> dict[str, bytes]:
    """Return the keys below `<name>/`, as fields of a request."""
    return {"key": f"{name}/".encode(), "range_end": f"{name}0".encode()}


async def add_tenant(admin, name: str, **fields: object) -> None:
    """Add a user and a role with this name, which may read and write `range_of` it. `fields` go into `UserAdd`."""
    await admin.call("UserAdd", name=name, password=password_of(name), **fields)
    await admin.call("RoleAdd", name=name)
    await admin.call("RoleGrantPermission", name=name, perm={"permType": "READWRITE", **range_of(name)})
    await admin.call("UserGrantRole", user=name, role=name)


async def enable_auth(client) -> None:
    """Close an open store, and log the client in as `root`."""
    await client.call("UserAdd", name="root", password=password_of("root"))
    await client.call("UserGrantRole", user="root", role="root")
    await client.call("AuthEnable")
    await authenticate(client, "root")


async def authenticate(client, name: str) -> str:
    """Let the client send the token of a user from now on, and return it."""
    token = (await client.call("Authenticate", name=name, password=password_of(name))).token
    client.metadata["authorization"] = token
    return token
