"""A substitute for a store's Service: one address that passes each connection to the next member that accepts it."""

import itertools
import select
import socket
import socketserver
import threading
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress


class Service(socketserver.ThreadingTCPServer):
    """Listens on a free port of 127.0.0.1. Use `running_service` to create it.

    Attributes:
        member_ports: the ports on 127.0.0.1 that get the connections.
    """

    daemon_threads = True

    def __init__(self) -> None:
        super().__init__(("127.0.0.1", 0), socketserver.BaseRequestHandler)
        self.member_ports: Sequence[int] = ()
        self._turns = itertools.count()

    @property
    def url(self) -> str:
        return f"https://127.0.0.1:{self.server_address[1]}"

    def finish_request(self, request, client_address) -> None:
        ports, turn = self.member_ports, next(self._turns)
        for number in range(turn, turn + len(ports)):
            with socket.socket() as member:
                if member.connect_ex(("127.0.0.1", ports[number % len(ports)])) == 0:
                    _relay(request, member)
                    return


def _relay(client: socket.socket, member: socket.socket) -> None:
    """Copy data in both directions until one side closes."""
    other = {client: member, member: client}
    with suppress(ConnectionError):
        while True:
            for source in select.select(other, (), ())[0]:
                if not (data := source.recv(65536)):
                    return
                other[source].sendall(data)


@contextmanager
def running_service() -> Iterator[Service]:
    """Yield a service without members."""
    with Service() as service:
        threading.Thread(target=service.serve_forever, args=(0.05,), daemon=True).start()
        try:
            yield service
        finally:
            service.shutdown()
