"""Tokens for reading one's own writes: `<log id>:<revision>`.

Every response carries a token. A client sends it back with a read, and the answer then includes the client's own
writes.

If a topic is deleted and created again, its revisions begin anew. So a token also contains the id that the log got at
its creation (Kafka: the topic id, KIP-516). So a copy of a topic refuses the tokens of the original. ETags do not
contain the id. If offsets number the changes, a copy may therefore use the ETag of another value again.

A store that moves to another topic keeps the id in its tokens (`core/move_source.py`), so its clients need no restart.
"""

import re
from dataclasses import dataclass
from typing import Final

from sharedlogkv_replica.core.records import Revision
from sharedlogkv_replica.errors import InvalidToken

_FORM: Final = re.compile(r"([A-Za-z0-9_-]{1,64}):([0-9]{1,19})", re.ASCII)


@dataclass(frozen=True, slots=True)
class Token:
    """One revision of the store in one log."""

    log_id: str
    revision: Revision

    def __str__(self) -> str:
        return f"{self.log_id}:{self.revision}"


def parse_token(text: str) -> Token:
    """Parse a token.

    Raises:
        InvalidToken: `text` is not of the form `<log id>:<revision>`.
    """
    match = _FORM.fullmatch(text)
    if match is None:
        raise InvalidToken(
            f"the token {text[:80]!r} is not of the form <log id>:<revision>; "
            "hand back the SLKV-Token of an earlier answer as it was"
        )
    log_id, revision = match.groups()
    return Token(log_id, Revision(int(revision)))
