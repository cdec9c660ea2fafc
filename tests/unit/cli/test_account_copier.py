"""Equal names in an import. tests/etcd/test_migration.py runs the command against real servers."""

import pytest

from sharedlogkv.cli.migration.accounts import AccountCopier

pytestmark = pytest.mark.asyncio

TILL = {"key": "dGlsbA==", "range_end": "", "permType": "READ"}


class FakeGateway:
    """Serves the permissions of roles, and the roles of users."""

    name, has_logged_in = "the store", False

    def __init__(self, roles, users):
        self.roles, self.users = roles, users

    async def call(self, path, /, name="", role="", user="", perm=None, **_):
        match path.removeprefix("auth/"):
            case "role/get":
                return {"perm": self.roles[role]}
            case "user/get":
                return {"roles": self.users[name]}
            case "role/add":
                self.roles[name] = []
            case "user/add":
                self.users[name] = []
            case "role/grant":
                self.roles[name].append(perm)
            case "user/grant":
                self.users[user].append(role)
        return {"roles": list(self.roles), "users": list(self.users)}


async def copy_to(target):
    copier = AccountCopier(FakeGateway({"clerk": [TILL]}, {"ada": ["clerk"]}), target)
    await copier.prepare()
    return copier, await copier.copy()


@pytest.mark.parametrize(
    ("roles", "users", "gains"),
    [
        ({}, {"ada": []}, True),
        ({"clerk": []}, {"ada": ["clerk"]}, True),
        ({"clerk": [TILL]}, {"ada": []}, True),
        ({"clerk": [TILL]}, {"ada": ["clerk"]}, False),
        ({"own": []}, {"ada": ["own"]}, False),
        ({}, {}, False),
    ],
)
async def test_a_user_of_the_target_is_named_if_it_gains_rights(roles, users, gains):
    copier, copied = await copy_to(FakeGateway(roles, users))
    assert ("already had the user 'ada'" in copied.warnings[-1]) == gains
    assert bool(copier.describe_reused_users()) == gains


async def test_a_user_whose_role_was_lost_does_not_get_the_sources_role_of_this_name():
    target = FakeGateway({}, {"own": ["clerk"]})
    await copy_to(target)
    assert not target.roles.get("clerk")
