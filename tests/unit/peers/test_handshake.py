"""The handshake: both sides prove the secret. A proof is valid for one handshake, one sender and one log."""

from pathlib import Path

import msgspec
import pytest

from sharedlogkv_replica.errors import PeerFault, PeerRefused
from sharedlogkv_replica.peers.frames import FrameSplitter
from sharedlogkv_replica.peers.handshake import (
    NONCE_BYTES,
    Challenge,
    ClientHandshake,
    IdentityProvider,
    PeerIdentity,
    Proof,
    ServerHandshake,
    refusal_frame,
)
from sharedlogkv_replica.peers.messages import PROTOCOL_VERSION, encode_frame
from tests.support.replica.peers import LOG, SECRET, identity

NONCE_1, NONCE_2, NONCE_3 = (bytes([n]) * NONCE_BYTES for n in (1, 2, 3))


def payload(frame: bytes | bytearray) -> memoryview:
    (found,) = FrameSplitter(limit_bytes=1024).split(bytes(frame))
    return found


def server_handshake(own: PeerIdentity) -> ServerHandshake:
    return ServerHandshake(lambda: own)


def authenticate(client_identity: PeerIdentity, server_identity: PeerIdentity) -> str:
    """Run a handshake. Return the name of the client that the server has verified."""
    client = ClientHandshake(client_identity, nonce=NONCE_1)
    server = server_handshake(server_identity)
    challenge = server.challenge(payload(client.hello), nonce=NONCE_2, frame_limit_bytes=1000)
    proof, _ = client.prove(payload(challenge))
    return server.verify(payload(proof))


def fault_of(call: object) -> PeerFault:
    assert isinstance(call, pytest.ExceptionInfo)
    assert isinstance(call.value, PeerRefused)
    return call.value.fault


def test_replicas_with_the_same_secret_and_log_authenticate() -> None:
    assert authenticate(identity("replica-1"), identity("replica-2")) == "replica-1"


def test_the_client_learns_the_name_and_frame_limit_of_the_server() -> None:
    client, server = ClientHandshake(identity("replica-1"), nonce=NONCE_1), server_handshake(identity("replica-2"))
    _, challenge = client.prove(payload(server.challenge(payload(client.hello), nonce=NONCE_2, frame_limit_bytes=1000)))
    assert (challenge.name, challenge.frame_limit_bytes) == ("replica-2", 1000)


def test_the_client_sends_no_proof_to_a_server_with_another_secret() -> None:
    with pytest.raises(PeerRefused, match="does not prove our secret") as caught:
        authenticate(identity(), identity(secret=b"another secret of good length"))
    assert fault_of(caught) is PeerFault.SECRET


def test_the_refusal_of_another_log_names_both_logs() -> None:
    with pytest.raises(PeerRefused, match=f"follows log 'other', and this one '{LOG}'") as caught:
        authenticate(identity(log_id="other"), identity())
    assert fault_of(caught) is PeerFault.LOG


def test_the_refusal_of_another_version_names_both_versions() -> None:
    hello = encode_frame(["sharedlogkv-peer", PROTOCOL_VERSION + 1, {"any": "other fields"}])
    with pytest.raises(
        PeerRefused, match=f"uses version {PROTOCOL_VERSION + 1} .* version {PROTOCOL_VERSION}"
    ) as caught:
        server_handshake(identity()).challenge(payload(hello), nonce=NONCE_2, frame_limit_bytes=1)
    assert fault_of(caught) is PeerFault.VERSION


def test_a_replayed_proof_is_refused() -> None:
    client, server = ClientHandshake(identity(), nonce=NONCE_1), server_handshake(identity())
    proof, _ = client.prove(payload(server.challenge(payload(client.hello), nonce=NONCE_2, frame_limit_bytes=1)))
    again = server_handshake(identity())
    again.challenge(payload(client.hello), nonce=NONCE_3, frame_limit_bytes=1)
    with pytest.raises(PeerRefused) as caught:
        again.verify(payload(proof))
    assert fault_of(caught) is PeerFault.SECRET


def test_a_replayed_challenge_is_refused() -> None:
    first = ClientHandshake(identity(), nonce=NONCE_1)
    recorded = server_handshake(identity()).challenge(payload(first.hello), nonce=NONCE_2, frame_limit_bytes=1)
    with pytest.raises(PeerRefused) as caught:
        ClientHandshake(identity(), nonce=NONCE_3).prove(payload(recorded))
    assert fault_of(caught) is PeerFault.SECRET


def test_a_proof_reflected_to_the_server_is_refused() -> None:
    client, server = ClientHandshake(identity(), nonce=NONCE_1), server_handshake(identity())
    challenge = msgspec.msgpack.decode(
        payload(server.challenge(payload(client.hello), nonce=NONCE_2, frame_limit_bytes=1)), type=Challenge
    )
    with pytest.raises(PeerRefused):
        server.verify(payload(bytes(encode_frame(Proof(challenge.proof)))))


@pytest.mark.parametrize("field", ["name", "nonce", "frame_limit_bytes"])
def test_a_modified_challenge_is_refused(field: str) -> None:
    client, server = ClientHandshake(identity(), nonce=NONCE_1), server_handshake(identity())
    challenge = msgspec.msgpack.decode(
        payload(server.challenge(payload(client.hello), nonce=NONCE_2, frame_limit_bytes=1)), type=Challenge
    )
    other = {"name": "x", "nonce": NONCE_3, "frame_limit_bytes": 2}[field]
    forged = msgspec.structs.replace(challenge, **{field: other})
    with pytest.raises(PeerRefused) as caught:
        client.prove(payload(bytes(encode_frame(forged))))
    assert fault_of(caught) is PeerFault.SECRET


@pytest.mark.parametrize(
    "message",
    [
        b"GET / HTTP/1.1",
        ["sharedlogkv-peer", PROTOCOL_VERSION, LOG, "short nonce", b"1"],
        ["other", PROTOCOL_VERSION, LOG, "r", NONCE_1],
        {},
    ],
    ids=repr,
)
def test_an_invalid_hello_is_malformed(message: object) -> None:
    with pytest.raises(PeerRefused) as caught:
        server_handshake(identity()).challenge(
            payload(bytes(encode_frame(message))), nonce=NONCE_2, frame_limit_bytes=1
        )
    assert fault_of(caught) is PeerFault.MALFORMED


def test_the_client_gets_the_text_of_a_refusal() -> None:
    frame = refusal_frame(PeerRefused(PeerFault.VERSION, "speaks version 2"))
    with pytest.raises(PeerRefused, match="the peer refuses: speaks version 2") as caught:
        ClientHandshake(identity(), nonce=NONCE_1).prove(payload(frame))
    assert fault_of(caught) is PeerFault.VERSION


def test_a_refusal_contains_no_file_name() -> None:
    assert b"/etc" not in refusal_frame(PeerRefused(PeerFault.NO_SECRET, "can't be read from /etc/secret"))


def test_the_secret_is_read_for_each_handshake_and_stripped(tmp_path: Path) -> None:
    file = tmp_path / "secret"
    identify = IdentityProvider("r", lambda: LOG, file)
    file.write_bytes(SECRET + b"\n")
    assert identify() == PeerIdentity("r", LOG, SECRET)
    file.write_bytes(b"the next secret of good length")
    assert identify().secret == b"the next secret of good length"


@pytest.mark.parametrize(
    ("content", "words"), [(None, "can't be read"), (b"", "has 0 bytes"), (b" short \n", "has 5 bytes; it needs 16")]
)
def test_a_missing_or_short_secret_prevents_the_handshake(tmp_path: Path, content: bytes | None, words: str) -> None:
    file = tmp_path / "secret"
    if content is not None:
        file.write_bytes(content)
    with pytest.raises(PeerRefused, match=words) as caught:
        IdentityProvider("r", lambda: LOG, file)()
    assert fault_of(caught) is PeerFault.NO_SECRET


def test_an_unknown_log_prevents_the_handshake(tmp_path: Path) -> None:
    with pytest.raises(PeerRefused) as caught:
        IdentityProvider("r", lambda: None, tmp_path / "secret")()
    assert fault_of(caught) is PeerFault.LOG
