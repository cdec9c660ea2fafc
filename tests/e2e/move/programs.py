"""The Go programs of the tests of a move. `python -m tests.e2e.move.programs` builds them."""

from pathlib import Path
from typing import Final

from tests.chaos import linearizability
from tests.support.go_program import build_go, cached

FLUX_SYNC: Final = cached("sharedlogkv-e2e/flux-sync")
ETCD_CLIENT: Final = cached("sharedlogkv-e2e/etcd-client")

if __name__ == "__main__":
    build_go(Path(__file__).with_name("flux_sync"), FLUX_SYNC)
    build_go(Path(__file__).with_name("etcd_client"), ETCD_CLIENT)
    linearizability.build()
