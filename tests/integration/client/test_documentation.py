"""The examples of docs/python-client.md print what the page shows."""

import os
import re
import subprocess
import sys
import textwrap
from pathlib import Path

from tests.integration.client.client_stores import url_of
from tests.integration.replica_process import Running

DOCUMENT = (Path(__file__).parents[3] / "docs" / "python-client.md").read_text()
EXAMPLES = re.findall(r"^```python\n(.*?)^```\n(?:\n```text\n(.*?)^```$)?", DOCUMENT, re.DOTALL | re.MULTILINE)


def test_every_example_prints_what_the_document_says(replica: Running) -> None:
    assert len(EXAMPLES) == DOCUMENT.count("```python") > 10
    program, *fragments = (code for code, _ in EXAMPLES)
    head, end, tail = program.partition("\n\nasyncio.run(main())")
    script = head + textwrap.indent("\n".join(fragments), " " * 8) + end + tail
    run = subprocess.run(
        [sys.executable, "-X", "dev", "-c", script],
        env={**os.environ, "SLKV_URL": url_of(replica)},
        capture_output=True,
        text=True,
        timeout=60,
        check=False,
    )
    assert (run.returncode, [line for line in run.stderr.splitlines() if not line.startswith("Executing <")]) == (0, [])
    assert run.stdout == "".join(output for _, output in EXAMPLES)
