"""The entry point of `sharedlogkv-replica`."""

import gc
import os
import sys

from sharedlogkv.dependencies import explain_missing_package


def main() -> None:
    """Run the program."""
    gc.disable()  # the modules' objects live forever, so no collection needs to visit them, now or later
    with explain_missing_package("sharedlogkv-replica"):
        from sharedlogkv_replica.program import GARBAGE_OBJECTS, run  # noqa: PLC0415 # its imports may fail
    gc.freeze()
    gc.set_threshold(GARBAGE_OBJECTS)  # the configuration decides about further imports
    gc.enable()
    sys.exit(run(sys.argv[1:], os.environ))


if __name__ == "__main__":
    main()
