"""Check the GitHub Actions workflows with actionlint: `make workflows`."""

import subprocess
import sys
from typing import Final

from tools.project import REPOSITORY
from tools.testbed import build, machine, prebuilt, toolchain
from tools.testbed.errors import TestbedError

ACTIONLINT_VERSION: Final = "1.7.12"


def provide_actionlint() -> list[str]:
    """Return the words that start actionlint: conda-forge's program, or Go with its module.

    Raises:
        TestbedError: The program or Go can't be fetched.
    """
    if not prebuilt.is_used():
        module = f"github.com/rhysd/actionlint/cmd/actionlint@v{ACTIONLINT_VERSION}"
        return [str(toolchain.go()), "run", *toolchain.GO_FLAGS, module]
    step = prebuilt.program_step("actionlint", f"actionlint={ACTIONLINT_VERSION}")
    if build.find_outdated([step]):
        build.build([step], running=machine.instances())
    return [str(step.output)]


def main() -> int:
    """Run actionlint, and return the exit status."""
    try:
        actionlint = provide_actionlint()
    except TestbedError as error:
        print(error, file=sys.stderr)
        return 1
    return subprocess.run([*actionlint, *sorted(REPOSITORY.glob(".github/workflows/*.yaml"))], check=False).returncode


if __name__ == "__main__":
    sys.exit(main())
