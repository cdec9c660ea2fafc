"""The entry point of `sharedlogkv-operator`."""

import os
import sys

from sharedlogkv.dependencies import explain_missing_package


def main() -> None:
    """Run the program."""
    with explain_missing_package("sharedlogkv-operator"):
        from sharedlogkv_operator.program import run  # noqa: PLC0415 # its imports may fail
    sys.exit(run(sys.argv[1:], os.environ))


if __name__ == "__main__":
    main()
