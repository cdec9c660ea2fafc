"""The program behind `make demo`."""

import sys

if sys.version_info < (3, 11):  # noqa: UP036 (macOS comes with Python 3.9)
    sys.exit(
        f"The demo needs Python 3.11 or newer, but {sys.executable} is {sys.version.split()[0]}. "
        "Install a newer one (macOS: brew install python), or name it by an argument of make such as PYTHON=python3.13"
    )
