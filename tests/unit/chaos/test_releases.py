"""The breaches of a mixed run name the replicas of the earlier release."""

from tests.chaos.histories import Script
from tests.chaos.releases import name_releases


def test_a_breach_names_the_releases_at_the_time_of_its_operation_or_key() -> None:
    script = Script()
    for number in (1, 2):
        script.note(f"earlier release: replica{number}")
        script.put(1, "k", str(number), number)
    assert name_releases(["operation 1 is old", "key k is violated", "no term"], script.events) == [
        "operation 1 is old [earlier release: replica1]",
        "key k is violated [earlier release: replica1] [earlier release: replica2]",
        "no term",
    ]
