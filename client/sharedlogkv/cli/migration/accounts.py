"""Copies users, roles and their grants through etcd's service `Auth`.

The copy only adds. So it takes no right from the user who runs it, and a second run completes an interrupted one. A
user or a role that has more in the target than in the source is the target's own, and is neither changed nor granted.
A role gets no further permission if one of the target's own users has it. Any other user with a name of the source
looks like the work of an earlier run. So it is completed, with a warning.

No server gives passwords. So the copy never enables authentication, which would shut out all users with a password.
Whatever can't be copied becomes a warning, because the keys are of use without it.
"""

import secrets
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Final, NamedTuple, Self

from sharedlogkv.cli.errors import CommandFailed, ExitStatus
from sharedlogkv.cli.migration.gateway import CallRefused, Gateway, Message, encode_bytes
from sharedlogkv.cli.terminal.progress_bar import show_phase
from sharedlogkv.cli.terminal.text import format_names

_ROOT: Final = "root"
"""The role with all rights. It can be granted even if it was never added."""
_UNIMPLEMENTED: Final = 12


class Permission(NamedTuple):
    """A permission of a role, with the members of its message. The keys are in base64."""

    key: str
    range_end: str
    type: str

    @classmethod
    def parse(cls, message: Message) -> Self:
        """Parse a message. Older versions of etcd accept an empty key, which stands for the smallest one."""
        return cls(
            message.get("key") or encode_bytes(b"\0"), message.get("range_end", ""), message.get("permType", "READ")
        )


@dataclass(frozen=True, slots=True)
class Accounts:
    """The permissions of each role, and the roles of each user."""

    roles: Mapping[str, frozenset[Permission]] = field(default_factory=dict)
    users: Mapping[str, frozenset[str]] = field(default_factory=dict)

    @classmethod
    async def read(cls, gateway: Gateway) -> Self:
        """Return the accounts of a server. Raises `CallRefused` if it does not show them."""
        roles, users = {}, {}
        for name in (await gateway.call("auth/role/list")).get("roles", []):
            if (role := await _get(gateway, "auth/role/get", role=name)) is not None:
                roles[name] = frozenset(() if name == _ROOT else map(Permission.parse, role.get("perm", ())))
        for name in (await gateway.call("auth/user/list")).get("users", []):
            if (user := await _get(gateway, "auth/user/get", name=name)) is not None:
                users[name] = frozenset(user.get("roles", ()))
        return cls(roles, users)


@dataclass(slots=True)
class CopiedAccounts:
    """The names that now have the same rights in the target as in the source, and what the user should know."""

    roles: list[str] = field(default_factory=list)
    users: list[str] = field(default_factory=list)
    warnings: list[str] = field(default_factory=list)


class AccountCopier:
    """Copies the accounts of one server. Call `prepare`, and then `copy`.

    Both raise `CommandFailed` only if a server is unavailable.
    """

    def __init__(self, source: Gateway, target: Gateway) -> None:
        self._source = source
        self._target = target
        self._wanted = self._present = Accounts()
        self._roles_of_own_users: set[str] = set()
        self._result = CopiedAccounts()
        self._refusals: dict[tuple[str, str], str] = {}  # the first reason, by kind and name

    async def prepare(self) -> str:
        """Read both servers. Return why no account will be copied; empty if there is no obstacle."""
        gateway = self._source
        try:
            wanted = await Accounts.read(gateway)
            if wanted.users or wanted.roles:
                gateway = self._target
                self._wanted, self._present = wanted, await Accounts.read(gateway)
        except CallRefused as error:
            if error.status is ExitStatus.UNAVAILABLE:
                raise
            if gateway is self._source and error.code == _UNIMPLEMENTED:
                return ""  # a store without user management
            self._result.warnings.append(f"the copy has no users and roles: {_explain(gateway, error)}")
        users = self._present.users
        self._roles_of_own_users = {role for name in users if self._is_own_user(name) for role in users[name]}
        return "".join(self._result.warnings)

    def describe_reused_users(self) -> str:
        """Return a warning about the users of the target that may gain rights; empty if there are none."""
        wanted, present = self._wanted, self._present
        growing = {name for name, each in wanted.roles.items() if each > present.roles.get(name, frozenset())}
        growing -= self._roles_of_own_users
        names = [
            name
            for name, roles in present.users.items()
            if not self._is_own_user(name) and (roles != wanted.users[name] or roles & growing)
        ]
        if not names:
            return ""
        return (
            f"{self._target.name} already had {format_names('user', names)}, whose present logins get the rights from "
            f"{self._source.name}; if a name means somebody else, run `etcdctl user delete`"
        )

    async def copy(self) -> CopiedAccounts:
        """Add all that the target lacks, and read it back."""
        wanted, present = self._wanted, self._present
        if not wanted.users and not wanted.roles:
            return self._result
        with show_phase("copying users and roles", len(wanted.roles) + len(wanted.users), "name") as advance:
            for name, permissions in wanted.roles.items():
                await self._copy_role(name, permissions, present.roles.get(name))
                advance(1)
            for name, roles in wanted.users.items():
                await self._copy_user(name, roles, present.users.get(name))
                advance(1)
        await self._verify()
        return self._result

    async def _copy_role(self, name: str, wanted: frozenset[Permission], present: frozenset[Permission] | None) -> None:
        missing = wanted - (present or frozenset())
        if present is not None and not present <= wanted:
            self._refusals["role", name] = f"{self._target.name} has this name already, with other permissions"
            return
        if missing and name in self._roles_of_own_users:
            self._refusals["role", name] = f"{self._target.name} has this name already, with other users"
            return
        if present is None:
            await self._change("role", name, "add", name=name)
        for key, range_end, kind in sorted(missing):
            permission = {"key": key, "range_end": range_end, "permType": kind}
            await self._change("role", name, "grant", name=name, perm=permission)

    def _is_own_user(self, name: str) -> bool:
        return name not in self._wanted.users or not self._present.users[name] <= self._wanted.users[name]

    async def _copy_user(self, name: str, wanted: frozenset[str], present: frozenset[str] | None) -> None:
        if present is None:
            # A user that is added without a password could never get one. So it gets a random password.
            await self._change("user", name, "add", name=name, password=secrets.token_hex(32))
        elif not present <= wanted:
            self._refusals["user", name] = f"{self._target.name} has this name already, with other roles"
            return
        for role in sorted(wanted - (present or frozenset())):
            if self._present.roles.get(role, frozenset()) <= self._wanted.roles.get(role, frozenset()):
                await self._change("user", name, "grant", user=name, role=role)
            else:
                self._refusals.setdefault(("user", name), f"the role '{role}' of {self._target.name} is another one")

    async def _change(self, kind: str, subject: str, verb: str, /, **request: object) -> None:
        """Note a refusal instead of raising it. It may only mean that an earlier attempt of the call has worked."""
        try:
            await self._target.call(f"auth/{kind}/{verb}", **request)
        except CallRefused as error:
            if error.status is ExitStatus.UNAVAILABLE:
                raise
            is_taken = error.reason == "user name already exists"
            reason = "spec.access or the access file has this name" if is_taken else error.reason
            self._refusals.setdefault((kind, subject), reason)

    async def _verify(self) -> None:
        wanted, found, result = self._wanted, await Accounts.read(self._target), self._result
        result.roles = [name for name, each in wanted.roles.items() if found.roles.get(name) == each]
        result.users = [name for name, each in wanted.users.items() if found.users.get(name) == each]
        differing: dict[tuple[str, str], list[str]] = {}  # by kind and reason
        for kind, names in (("role", wanted.roles.keys() - result.roles), ("user", wanted.users.keys() - result.users)):
            for name in sorted(names):
                reason = self._refusals.get((kind, name), "another client has changed it")
                differing.setdefault((kind, reason), []).append(name)
        for (kind, reason), group in differing.items():
            result.warnings.append(f"could not copy {format_names(kind, group)}: {reason}")
        await self._advise([name for name in wanted.users if name in found.users])

    async def _advise(self, users: list[str]) -> None:
        if users:
            advice = (
                f"passwords are not copied, so {format_names('user', users)} can log in only with a certificate "
                "until `etcdctl user passwd` has set one"
            )
            reused = self.describe_reused_users()
            self._result.warnings.append(f"{advice}; but {reused}" if reused else advice)
        if await _needs_login(self._source) and not await _needs_login(self._target):
            problem = f"{self._source.name} needs a login, but {self._target.name} is open to all"
            self._result.warnings.append(f"{problem}; set the passwords, and then run `etcdctl auth enable`")


async def _get(gateway: Gateway, path: str, /, **request: str) -> Message | None:
    """Return a user or a role; None if it was deleted after it was listed."""
    try:
        return await gateway.call(path, **request)
    except CallRefused as error:
        if error.reason not in ("user name not found", "role name not found"):
            raise
        return None


async def _needs_login(gateway: Gateway) -> bool:
    try:
        return gateway.has_logged_in or bool((await gateway.call("auth/status")).get("enabled"))
    except CommandFailed as error:
        if error.status is ExitStatus.UNAVAILABLE:
            raise
        return False  # etcd 3.4 lacks the route


def _explain(gateway: Gateway, error: CallRefused) -> str:
    if error.status is ExitStatus.ACCESS_DENIED:
        return f"{gateway.name} lets only an admin, or a user with the role root, manage them"
    return str(error)
