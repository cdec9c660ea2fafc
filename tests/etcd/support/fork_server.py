"""Starts replicas by forking, because Python's imports take far longer than the rest of a replica's start.

The process must have a new network namespace. It starts the loopback there, and prints one line when it is ready.
`go/etcd` is its client. The client sends etcd's flags with its output files, and then the number of each signal that
it gets. The replica sends its exit status, and ends when the connection ends.
"""

import fcntl
import gc
import json
import os
import signal
import socket
import struct
import sys
import threading
import traceback
from typing import Final, NoReturn

from tests.etcd.support import launcher

_ADDRESS: Final = "\0etcd-fork-server"  # abstract, so each network namespace has its own
_SIOCSIFFLAGS: Final = 0x8914
_IFF_UP: Final = 1


def serve() -> NoReturn:
    """Fork a replica for each connection."""
    with socket.socket() as any_socket:
        fcntl.ioctl(any_socket, _SIOCSIFFLAGS, struct.pack("16sH22x", b"lo", _IFF_UP))  # see netdevice(7)
    signal.signal(signal.SIGCHLD, signal.SIG_IGN)
    gc.freeze()  # otherwise each replica's first collection copies all pages
    with socket.socket(socket.AF_UNIX, socket.SOCK_SEQPACKET) as listener:
        listener.bind(_ADDRESS)
        listener.listen()
        print("ready", flush=True)
        while True:
            with listener.accept()[0] as client:
                if os.fork() == 0:
                    listener.close()
                    # etcd's tests allow 10 s, with the start of three members. Linux shares the processors among
                    # sessions, so on a busy machine all members and tests would otherwise divide a single share.
                    os.setsid()
                    _run_replica(client)


def _run_replica(client: socket.socket) -> NoReturn:
    status = 1
    try:
        arguments, (output, errors), _, _ = socket.recv_fds(client, 1 << 16, 2)
        os.dup2(output, sys.stdout.fileno())
        os.dup2(errors, sys.stderr.fileno())
        signal.signal(signal.SIGHUP, signal.SIG_DFL)
        threading.Thread(target=_follow, args=(client,), daemon=True).start()
        status = launcher.run(json.loads(arguments))
    except BaseException:  # noqa: BLE001 # the child must never return into the loop of its parent
        traceback.print_exc()
    try:
        client.send(bytes([status]))
    finally:
        os._exit(status)


def _follow(client: socket.socket) -> None:
    try:
        while number := client.recv(1):
            os.kill(os.getpid(), number[0])
    finally:
        os._exit(1)


if __name__ == "__main__":
    serve()
