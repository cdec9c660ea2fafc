"""The options of a rescue."""

from argparse import Namespace
from dataclasses import dataclass, field
from typing import Self

from sharedlogkv.cli.plugin.kubectl import Manifest


@dataclass(frozen=True, slots=True)
class RescueOptions:
    """The user's choices.

    Attributes:
        changes: a merge patch for the spec, with the new topic and the new Kafka.
        file: the path of the file, or of its folder.
        allows_data_loss: go on without proof that the file has every write.
        wait_seconds: longest wait for one step of the operator.
        is_confirmed: do not ask.
        is_dry_run: only show the plan.
        cancels: end the rescue.
        wants_json: print the result as JSON.
    """

    changes: Manifest = field(default_factory=dict)
    file: str | None = None
    allows_data_loss: bool = False
    wait_seconds: float = 0.0
    is_confirmed: bool = False
    is_dry_run: bool = False
    cancels: bool = False
    wants_json: bool = False

    @classmethod
    def parse(cls, arguments: Namespace) -> Self:
        """Return the options on a command line."""
        changes: Manifest = {"kafka": {}, "topic": {}} | (arguments.patch or {})
        if arguments.topic:
            changes["topic"] = changes["topic"] | {"name": arguments.topic}
        if arguments.bootstrap_servers:
            changes["kafka"] = changes["kafka"] | {"bootstrapServers": arguments.bootstrap_servers}
        return cls(
            changes={section: values for section, values in changes.items() if values},
            file=arguments.file,
            allows_data_loss=arguments.allow_data_loss,
            wait_seconds=arguments.wait_seconds,
            is_confirmed=arguments.yes,
            is_dry_run=arguments.dry_run,
            cancels=arguments.cancel,
            wants_json=arguments.output == "json",
        )
