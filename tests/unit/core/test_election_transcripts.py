"""Elections as transcripts. `tests/support/replica/election_transcripts.py` explains the format."""

import pathlib

import pytest

from tests.support.replica.election_transcripts import FOLDER, perform


@pytest.mark.parametrize("path", sorted(FOLDER.glob("*.txt")), ids=lambda path: path.stem)
def test_the_election_still_does_what_its_transcript_says(path: pathlib.Path) -> None:
    transcript = path.read_text(encoding="utf-8")
    assert perform(transcript) == transcript


def test_there_are_transcripts() -> None:
    assert len(list(FOLDER.glob("*.txt"))) > 5
