"""A program that forks with a `BlockingStore` in use, and ends without closing it. It prints only its last words."""

import atexit
import contextlib
import logging
import multiprocessing
import os
import signal
import subprocess
import sys
import threading
import time
import warnings
from pathlib import Path

# This handler runs after the client's.
atexit.register(lambda: os.getpid() == PARENT and print("at exit:", store.get("flags/dark").value))

from sharedlogkv.client import BlockingStore, LockLost, OutcomeUnknown  # noqa: E402 -- after the handler
from sharedlogkv.client.blocking import threads as blocking_threads  # noqa: E402 -- the same

warnings.filterwarnings("ignore", "This process .* is multi-threaded")  # since Python 3.12
logging.getLogger("sharedlogkv.client").setLevel(logging.ERROR)  # On a busy machine, a watch may have to resume.
PARENT = os.getpid()
seen = []
store = BlockingStore()
store.put("flags/dark", "off")
flags = store.mirror("flags/", decode=str, on_change=seen.append)


def until(probe) -> None:
    """Wait for a state. The test limits the time."""
    while not probe():
        time.sleep(0.005)


def join(pid: int) -> None:
    """Wait for the success of a child."""
    assert os.waitpid(pid, 0)[1] == 0


def list_sockets() -> set[Path]:
    """Return this process's sockets, as `socket:[INODE]`."""
    targets = set()
    for path in Path("/proc/self/fd").iterdir():
        with contextlib.suppress(FileNotFoundError):  # It was closed meanwhile.
            targets.add(path.readlink())
    return {target for target in targets if target.name.startswith("socket:")}


def child_follows_and_leaves_the_parent_alone() -> None:
    """The child leaves the parent's blocks, closes the store, and ends by the interpreter's ordinary exit."""
    with store.lock("job", ttl_seconds=600) as lock, store.watch("flags/") as watch:
        if not (pid := os.fork()):
            assert lock.lease.remaining_seconds == 0
            for action, error in ((lock.check, LockLost), (watch.get, RuntimeError)):
                try:
                    action()
                except error:
                    continue
                raise AssertionError(action)
            lock.release()
            store.put("flags/dark", "on")
            until(lambda: any(changes.get("dark") == "on" for changes in seen))  # without a read of the mirror
            store.close()
            sys.exit()
        join(pid)
        assert next(watch).events[0].item.value == b"on"
        store.transaction(if_=[lock.guard])
    until(lambda: any(changes.get("dark") == "on" for changes in seen))


def work_in_a_pool(parent_sockets: set[Path]) -> bool:
    """Check that the child has given up the parent's connections, and that it gets changes before it reads."""
    assert len(parent_sockets & list_sockets()) <= 1  # the socket that wakes the parent's loop
    store.put("flags/pool", str(os.getpid()))
    until(lambda: any("pool" in changes for changes in seen))
    return flags["pool"] == str(os.getpid())


def fork_beside_calls() -> None:
    """Fork while other threads call the store."""
    is_done = threading.Event()

    def call() -> None:
        while not is_done.is_set():
            store.put("flags/busy", str(time.time()))

    threads = [threading.Thread(target=call) for _ in range(2)]
    for thread in threads:
        thread.start()
    for _ in range(int(sys.argv[1])):
        if not (pid := os.fork()):
            os._exit(0 if store.get("flags/dark") and flags.is_on("dark") else 1)
        join(pid)
    is_done.set()
    for thread in threads:
        thread.join()


def fork_while_the_loop_holds_a_lock() -> None:
    """The lock stands for one of OpenSSL. The fork must wait until the loop has released it."""
    lock, is_forking = threading.Lock(), threading.Event()

    def read_token() -> str:
        with lock:
            is_forking.wait()
            time.sleep(0.05)
        return ""

    blocking_threads.LOOP_PAUSE_SECONDS = 600
    os.register_at_fork(before=is_forking.set)
    with BlockingStore(bearer_token=read_token) as slow:
        (thread := threading.Thread(target=slow.get, args=["key"])).start()
        until(lock.locked)
        if not (pid := os.fork()):
            os._exit(lock.locked())
        join(pid)
        thread.join()


def fork_within_a_call() -> None:
    """Fork in a signal handler, which interrupts the wait for a lock. The lock then goes to the parent."""
    children = []
    signal.signal(signal.SIGUSR1, lambda *_: children.append(os.fork()))

    def hold() -> None:
        with store.lock("turn", ttl_seconds=600):
            until(lambda: len(store.list("turn/")) == 2)
            signal.pthread_kill(threading.main_thread().ident, signal.SIGUSR1)
            until(lambda: children)
            join(children[0])

    (thread := threading.Thread(target=hold)).start()
    until(lambda: store.list("turn/"))
    try:
        with store.lock("turn", ttl_seconds=600):
            assert children[0]
    except OutcomeUnknown:
        assert children == [0]
        os._exit(0)
    thread.join()


def call_after_the_main_thread() -> None:
    """Connect anew when asyncio's executor would refuse to look up the host."""
    threading.main_thread().join()
    BlockingStore().put("flags/dark", "late")


sockets = list_sockets()
with multiprocessing.get_context("fork").Pool(1) as pool:
    assert pool.map(work_in_a_pool, [sockets]) == [True]
child_follows_and_leaves_the_parent_alone()
subprocess.run(["true"], preexec_fn=os.setsid, check=True)  # It makes the hooks of a fork run
fork_beside_calls()
fork_while_the_loop_holds_a_lock()
fork_within_a_call()
watch, lease = store.watch(), store.leases.hold(600)
lease.__enter__()
threading.Thread(target=call_after_the_main_thread).start()
