"""The check and the lists agree with a plain model: a key is allowed if it begins with the prefix of a rule."""

import itertools
from collections.abc import Iterable

from hypothesis import example, given, settings
from hypothesis import strategies as st

from sharedlogkv_replica.core.access.access_policy import ANONYMOUS
from sharedlogkv_replica.core.access.authorization import Action, Caller, allowed_ranges, is_allowed, key_end
from sharedlogkv_replica.core.records import Offset, Revision
from sharedlogkv_replica.core.storage.store import Store
from sharedlogkv_replica.service.pages import KeyPageQuery
from tests.support.replica.pages import render_page

Rules = list[tuple[Action, bytes]]


def strings(alphabet: bytes, max_length: int) -> list[bytes]:
    return [bytes(each) for length in range(max_length + 1) for each in itertools.product(alphabet, repeat=length)]


BOUNDS = st.sampled_from(strings(b"\x00ab\xff", 1)) | st.sampled_from(strings(b"\x00ab\xff", 2))
KEYS = strings(b"\x00\x01abc\xff", 3)  # has a key in every gap between the prefixes
RULES = st.lists(st.tuples(st.sampled_from(Action), BOUNDS), max_size=8)


def model(rules: Rules, action: Action, key: bytes) -> bool:
    return any(allowed in (action, Action.ADMIN) and key.startswith(prefix) for allowed, prefix in rules)


def keys_in(start: bytes, end: bytes | None) -> list[bytes]:
    return sorted(key for key in KEYS if start <= key and (end is None or key < end))


def build_store(keys: Iterable[bytes]) -> Store:
    store = Store()
    store.apply([(Offset(0), key, b"v", None) for key in keys])
    return store


@settings(max_examples=300)
@given(RULES, st.sampled_from(Action), BOUNDS, st.none() | BOUNDS)
@example([(Action.READ, b"a"), (Action.ADMIN, b"b")], Action.READ, b"a", b"bb")  # adjacent
@example([(Action.READ, b"a"), (Action.READ, b"aa")], Action.READ, b"a", b"b")  # nested
@example([(Action.READ, b"a"), (Action.READ, b"b\x00")], Action.READ, b"a", b"b\x00a")  # only the key b is missing
def test_a_range_is_allowed_if_all_its_keys_are(rules: Rules, action: Action, start: bytes, end: bytes | None) -> None:
    caller, keys = Caller("user", rules), keys_in(start, end)
    allowed = [key for key in keys if model(rules, action, key)]
    assert [key for key in keys if is_allowed(caller, action, key, key_end(key))] == allowed
    assert [key for part in allowed_ranges(caller, action, start, end) for key in keys_in(*part)] == allowed
    if keys:
        assert is_allowed(caller, action, start, end) == (allowed == keys)


@given(RULES, st.sets(st.sampled_from(KEYS), min_size=20), BOUNDS, st.none() | BOUNDS, st.integers(1, 8))
@example([(Action.READ, b"a")], {b"a", b"b"}, b"", None, 1)  # only a hidden key follows a full page
def test_a_page_is_the_same_as_if_the_hidden_keys_did_not_exist(
    rules: Rules, keys: set[bytes], start: bytes, end: bytes | None, limit: int
) -> None:
    visible = build_store(key for key in keys if model(rules, Action.READ, key))
    span = KeyPageQuery(start, end, limit)
    page = render_page(build_store(keys), span, Caller("user", rules), revision=Revision(9))
    assert page == render_page(visible, span, ANONYMOUS, revision=Revision(9))
