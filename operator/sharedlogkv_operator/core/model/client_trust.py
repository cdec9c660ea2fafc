"""`status.tls`: the CAs that the clients of a store must trust."""

import msgspec

from sharedlogkv_operator.core.json_fields import ApiStruct, JsonObject


class ClientTrust(ApiStruct, frozen=True):
    """The CAs of the data port and the etcd port. The next pass compares with them, to report a change.

    Attributes:
        issuer: identifies the CA at the top of the served certificate's chain.
        authorities: the fingerprints of the CAs that clients get for these ports.
    """

    issuer: str
    authorities: list[str]


def parse_client_trust(status: JsonObject) -> ClientTrust | None:
    """Return `status.tls`, or None if it is unknown."""
    try:
        return msgspec.convert(status.get("tls"), ClientTrust)
    except msgspec.ValidationError:
        return None
