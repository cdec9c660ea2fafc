"""Reads and writes registers with the project's client until SIGINT, and prints its history.

`clients` describes the arguments and the output. The program imports only the client, so it also runs with a release's.
"""

import itertools
import json
import random
import signal
import sys
import threading
import time

from sharedlogkv.client import BlockingStore, ConditionFailed, OutcomeUnknown, Unavailable

REST_SECONDS = 0.02


def record(operation: int, fields: dict) -> None:
    print(json.dumps({"operation": operation, "at": time.monotonic_ns(), **fields}), flush=True)


def choose_request(operation: int, version: int | None) -> dict:
    if random.random() < 0.5:
        return {"kind": "get", "level": "linearizable"}
    condition = {"condition": "version", "expected": version} if version and random.random() < 0.5 else {}
    return {"kind": "put", "value": str(operation), **condition}


def send(store: BlockingStore, key: str, request: dict) -> dict:
    """Return the outcome. Any error that an application would have to handle, such as `LogChanged`, is raised."""
    try:
        if request["kind"] == "put":
            written = store.put(key, request["value"], if_version=request.get("expected"))
            return {"event": "ok", "version": written.revision}
        item = store.get(key, consistency="linearizable")
    except ConditionFailed:
        return {"event": "ok", "held": False, "replayed": True}  # The error names no version, like a replayed answer.
    except Unavailable as error:
        return {"event": "fail", "why": str(error)}
    except OutcomeUnknown as error:
        return {"event": "info", "why": str(error)}
    return {"event": "ok", **({"version": item.version, "value": item.value.decode()} if item else {})}


def main(process: str, first_operation: str, *keys: str) -> None:
    stop, store, versions = threading.Event(), BlockingStore(), {}
    signal.signal(signal.SIGINT, lambda *_: stop.set())
    for operation in itertools.count(int(first_operation)):
        if stop.is_set():
            return
        key = random.choice(keys)
        request = choose_request(operation, versions.get(key))
        record(operation, {"event": "invoke", "process": int(process), "key": key, **request})
        record(operation, outcome := send(store, key, request))
        versions[key] = outcome.get("version")
        time.sleep(REST_SECONDS)


if __name__ == "__main__":
    main(*sys.argv[1:])
