"""The result of planning an undo, beside the plan itself."""

from typing import NamedTuple

from sharedlogkv.cli.errors import CommandFailed


class Outline(NamedTuple):
    """The words around a plan.

    Attributes:
        to_revision: only changes after this revision are taken back.
        title: the line above the plan.
        if_empty: the line in place of an empty plan.
        warning: a line below the plan.
        refusal: is raised in place of the question.
        repetition: how to finish an interrupted undo.
    """

    to_revision: int
    title: str
    if_empty: str
    warning: str | None = None
    refusal: CommandFailed | None = None
    repetition: str = "repeat it"
