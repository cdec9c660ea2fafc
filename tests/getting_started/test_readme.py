"""The README's lines with `slkv serve` work as written. In a testbed, the default port is certainly free."""

import os
import re
import subprocess

from tools.project import REPOSITORY

README = (REPOSITORY / "README.md").read_text()


def test_the_lines_with_slkv_serve_store_and_read_a_key(tmp_path):
    assert "TESTBED" in os.environ, "run `make getting-started`, or run this test inside `tools/testbed/testbed sh`"
    [commands] = [
        block for block in re.findall(r"^```sh\n(.*?)^```$", README, re.MULTILINE | re.DOTALL) if "slkv serve" in block
    ]
    (tmp_path / ".venv").symlink_to(REPOSITORY / ".venv")
    script = f"set -e; trap 'kill %1; wait' EXIT\n{commands}"
    done = subprocess.run(
        ["bash", "-c", script], cwd=tmp_path, capture_output=True, text=True, timeout=100, check=False
    )
    assert done.returncode == 0, done.stderr
    assert "http://127.0.0.1:8080" in done.stdout
    assert re.search(r"^version \d+$", done.stdout, re.MULTILINE)
    assert done.stdout.endswith("hello")
