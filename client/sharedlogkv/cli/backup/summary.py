"""The result of `backup`, `restore` and `--verify`."""

import json
from argparse import Namespace
from collections.abc import Mapping
from dataclasses import dataclass

from sharedlogkv.cli import streams
from sharedlogkv.cli.backup.file_format import Header
from sharedlogkv.cli.errors import CommandFailed
from sharedlogkv.cli.text import escape_text, format_count, format_size
from sharedlogkv.inputs.typed import parse_path


@dataclass(frozen=True, slots=True)
class Summary:
    """A whole backup. `totals` has its numbers of `items` and `leases`."""

    location: str
    header: Header
    totals: Mapping[str, int]
    size_bytes: int

    def show(self, verb: str, arguments: Namespace, *, is_output_taken: bool = False) -> None:
        """Print the summary, and write it to `--result-file`. If the backup takes the output, it becomes a note."""
        header, keys, leases = self.header, self.totals["items"], self.totals["leases"]
        document = {"location": self.location, "revision": header.revision, "time": header.time}
        document |= {"keys": keys, "leases": leases, "sizeBytes": self.size_bytes}
        content = f"{format_count(keys, 'key')} and {format_count(leases, 'lease')} of revision {header.revision}"
        line = f"{verb} {content}: {self.location} ({format_size(self.size_bytes)}, {header.time})"
        if is_output_taken:
            streams.note(line)
        elif arguments.output == "json":
            streams.write_json(document)
        else:
            streams.write_lines([escape_text(line)])
        if arguments.result_file is not None:
            try:
                parse_path(arguments.result_file).write_text(json.dumps(document) + "\n")
            except OSError as error:
                raise CommandFailed(f"can't write {arguments.result_file}: {error.strerror}") from error
