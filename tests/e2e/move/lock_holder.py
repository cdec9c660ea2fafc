"""Holds a lock with the default TTL until SIGINT, and prints a line for each write under the lock's guard.

It fails if it loses the lock. The program imports only the client, so it also runs with a release's.
"""

import signal
import sys
import threading
import time
from contextlib import suppress

from sharedlogkv.client import BlockingStore, OutcomeUnknown, Put, Unavailable

REST_SECONDS = 0.2


def main(name: str) -> None:
    stop, store = threading.Event(), BlockingStore()
    signal.signal(signal.SIGINT, lambda *_: stop.set())
    with store.lock(name) as lock:
        while not stop.is_set():
            with suppress(Unavailable, OutcomeUnknown):
                result = store.transaction(if_=[lock.guard], then=[Put(f"{name}-guarded", str(lock.fencing_number))])
                print(result.revision, flush=True)
            time.sleep(REST_SECONDS)


if __name__ == "__main__":
    main(*sys.argv[1:])
