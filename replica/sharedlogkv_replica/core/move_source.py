"""The part of a `Restore` record that only the copy of a move has."""

from typing import Annotated

import msgspec


class MoveSource(msgspec.Struct, frozen=True, rename="camel", gc=False):
    """The store that a move has copied into this log, and that this log continues (ADR 60).

    Attributes:
        token_id: the id in its consistency tokens.
        content_revision: the revision in the hash of its content (`core/content.py`).
        gaps: pairs of revisions. The tokens between them stand for changes that the copy lacks.
        target_log_id: id of the log that continues it. A copy of that log does not.
    """

    token_id: Annotated[str, msgspec.Meta(pattern=r"\A[A-Za-z0-9_-]{1,64}\Z")]
    content_revision: Annotated[int, msgspec.Meta(ge=0)]
    gaps: tuple[tuple[int, int], ...] = ()
    target_log_id: str = ""
