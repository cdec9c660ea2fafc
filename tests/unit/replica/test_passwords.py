"""The order and the cost of the checks of passwords."""

import asyncio
import hashlib
import threading

import pytest

from sharedlogkv_replica.core.access.passwords import build_hash, derive_client_key
from sharedlogkv_replica.errors import Overloaded
from sharedlogkv_replica.service import passwords
from sharedlogkv_replica.service.passwords import PasswordHasher

pytestmark = pytest.mark.asyncio

EXPECTED = build_hash(hashlib.sha256(b"salt" + b"right").digest(), b"salt", 1)


@pytest.fixture
def hashed(monkeypatch):
    """The passwords that were hashed, each with its thread."""
    calls = []

    def derive(password, salt, _):
        calls.append((password, threading.current_thread()))
        return hashlib.sha256(salt + password).digest()

    monkeypatch.setattr(passwords, "derive_client_key", derive)
    monkeypatch.setattr(passwords, "PAUSE_SECONDS", 0)
    return calls


async def test_the_hash_stays_the_one_that_stored_passwords_have():
    assert (
        derive_client_key(b"password", b"salt", 2) == hashlib.scrypt(b"password", salt=b"salt", n=8192, r=8, p=2)[:32]
    )


async def test_many_logins_with_one_password_cost_one_hash_in_another_thread(hashed):
    hasher = PasswordHasher()
    await asyncio.gather(*(hasher.verify("ada", b"right", EXPECTED, client="a") for _ in range(20)))
    assert len(hashed) == 1
    assert hashed[0][1] is not threading.current_thread()
    assert hasher.recall("ada", b"right", EXPECTED)
    assert hasher.recall("ada", b"wrong", EXPECTED) is None
    assert hasher.recall("ada", b"right", await PasswordHasher().create("ada", b"right", client="a")) is None


@pytest.mark.parametrize(("user", "client"), [("ada", "home"), ("bob", "proxy")])
async def test_a_login_overtakes_the_guesses_unless_it_shares_both_their_user_and_their_address(hashed, user, client):
    hasher = PasswordHasher()
    guesses = [hasher.verify("ada", b"wrong", EXPECTED, client="proxy") for _ in range(10)]
    await asyncio.gather(*guesses, hasher.verify(user, b"right", EXPECTED, client=client))
    assert [password for password, _ in hashed].index(b"right") == 1


async def test_a_full_queue_refuses_a_guess_and_not_the_login(hashed, monkeypatch):
    monkeypatch.setattr(passwords, "MAX_WAITING", 5)
    hasher = PasswordHasher()
    guesses = [asyncio.ensure_future(hasher.verify("ada", b"wrong", EXPECTED, client="a")) for _ in range(5)]
    await guesses[0]
    logins = [hasher.verify(user, b"right", EXPECTED, client="b") for user in "uvw"]
    results = await asyncio.gather(*logins, *guesses, return_exceptions=True)
    assert all(hasher.recall(user, b"right", EXPECTED) for user in "uvw")
    assert any(isinstance(result, Overloaded) for result in results)
