"""The keys of a topic, as tools print them and editors save them."""

import base64

import pytest

from sharedlogkv.inputs.topic_keys import parse_key

KEY = bytes(range(200, 232))


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
@pytest.mark.parametrize("end", ["", "\n", "\r\n"])
@pytest.mark.parametrize(
    "text", [KEY.hex(), KEY.hex().upper(), KEY.hex("\n", -30), base64.b64encode(KEY).decode()], ids=repr
)
def test_a_key_is_the_same_in_hex_and_in_base64(text, end, encoding):
    assert parse_key((text + end).encode(encoding)) == KEY


@pytest.mark.parametrize("padding", ["", "="])
def test_a_key_in_base64_that_has_only_hexadecimal_digits_keeps_its_bytes(padding):
    assert parse_key(f"{'a0' * 21}A{padding}".encode()) == base64.b64decode(f"{'a0' * 21}A=")


@pytest.mark.parametrize("size_bytes", [16, 31, 33, 64])
def test_a_hexadecimal_key_of_another_size_is_refused_with_its_size(size_bytes):
    with pytest.raises(ValueError, match=f"it has {size_bytes} bytes; .*openssl rand"):
        parse_key(b"5e" * size_bytes)


@pytest.mark.parametrize("text", [KEY.hex()[:-1], KEY.hex()[:-1] + "g", KEY.hex()[:-1] + "!"])
def test_a_damaged_hexadecimal_key_is_refused_and_not_shown(text):
    with pytest.raises(ValueError, match="openssl rand") as raised:
        parse_key(text.encode())
    assert text[:16] not in str(raised.value)
