"""Each sentence of SECURITY.md on encryption has a test."""

import re

import pytest

from tools.project import REPOSITORY

FORMAT = "tests/unit/log/encrypted/test_record_format.py"
OPENING = "tests/unit/log/encrypted/test_opening.py"
FORGED = "tests/simulation/scenarios/test_forged_records.py"
RISKS = "tests/simulation/scenarios/test_encryption_risks.py"
RELEASES = "tests/upgrade/processes/test_encrypted_topic.py"
BACKUPS = "tests/integration/backup/test_encryption.py"

TESTS = {
    "Whole records are encrypted": [(FORMAT, "tink_reads_and_writes_records")],
    "Only keys that the topic has announced": [
        (FORGED, "a_retired_key_forges_nothing"),
        (FORGED, "a_retired_key_in_the_folder"),
    ],
    "A forged record is logged": [(FORGED, "noise_is_reported"), (FORMAT, "a_changed_moved_or_foreign_record")],
    "If compaction would replace": [(FORGED, "the_leader_repeats_a_displaced_key")],
    "Without a leader, replicas keep": [(FORGED, "without_a_leader_the_replicas_keep_the_last_copy")],
    "A reader sees the sizes": [(RISKS, "a_reader_sees_sizes")],
    "A writer can delete records": [(RISKS, "a_writer_can_delete_records_and_stop_the_store")],
    "A writer can repeat old records": [(RISKS, "a_repeated_record_brings_back")],
    "That can bring back": [(RISKS, "a_repeated_record_brings_back"), (RISKS, "no_repeated_record_opens")],
    "A writer can insert records from a copy": [(OPENING, "a_record_of_a_copy_counts_in_the_original")],
    "A stolen key": [
        (RISKS, "a_stolen_key_still_forges"),
        ("tests/e2e/test_move.py", "one_commit_retires_a_leaked_key"),
    ],
    "Replicas before 0.2.0": [(RELEASES, "the_first_release_may_serve_an_empty_store")],
    "Their writes count as forged": [(RELEASES, "the_first_release_may_serve_an_empty_store")],
    "It sees the store's name": [(BACKUPS, "a_reader_without_a_key_sees"), (BACKUPS, "planted_secrets_appear_only")],
    "It can delete backups": [
        (BACKUPS, "a_writer_of_the_folder_can_delete"),
        (BACKUPS, "a_writer_of_the_folder_can_forge"),
    ],
}
"""The file and the beginning of each test's name, by the beginning of its sentence."""


def list_sentences():
    attackers = (REPOSITORY / "SECURITY.md").read_text().split("**An attacker ")
    bodies = [each.partition("**")[2] for each in attackers if "encrypted" in each.partition("**")[0]]
    text = " ".join(" ".join(bodies).replace("These risks remain:", "").replace("\n- ", " ").split())
    return re.split(r"(?<=\.) ", text)


def test_each_sentence_names_its_tests():
    sentences = list_sentences()
    assert [next((start for start in TESTS if each.startswith(start)), each) for each in sentences] == list(TESTS)


@pytest.mark.parametrize(("file", "name"), sorted({test for tests in TESTS.values() for test in tests}))
def test_a_named_test_exists(file, name):
    assert f"def test_{name}" in (REPOSITORY / file).read_text()
