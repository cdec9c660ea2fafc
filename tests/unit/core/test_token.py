"""Tokens are formatted and parsed, and malformed tokens are refused."""

import pytest

from sharedlogkv_replica.core.reads.token import Token, parse_token
from sharedlogkv_replica.core.records import Revision
from sharedlogkv_replica.errors import InvalidToken


def test_a_token_is_parsed_back_from_its_text() -> None:
    token = Token("Zz0-_aBcDeFgHiJkLmNoPq", Revision(9_223_372_036_854_775_807))
    assert parse_token(str(token)) == token


@pytest.mark.parametrize(
    "text",
    [
        "",
        "a",
        "a:",
        ":1",
        "a:-1",
        "a:0:1",
        "a:1 ",
        "a b:1",
        "a:1\n",
        "a:\u0661",
        "a:99999999999999999999",
    ],
)
def test_what_is_no_token_is_refused_with_its_text(text: str) -> None:
    with pytest.raises(InvalidToken, match="is not of the form"):
        parse_token(text)


def test_a_refusal_quotes_no_more_than_the_beginning() -> None:
    with pytest.raises(InvalidToken) as caught:
        parse_token("x" * 10_000)
    assert len(str(caught.value)) < 250
