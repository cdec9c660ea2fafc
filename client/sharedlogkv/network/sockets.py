"""Opens a TCP connection to any address of a name (RFC 8305, "Happy Eyeballs")."""

import asyncio
import ipaddress
import socket
import threading
from collections.abc import Sequence
from concurrent.futures import Future
from typing import Final

import aiohappyeyeballs
from aiohappyeyeballs import AddrInfoType

from sharedlogkv.network.steps import Attempt, Step

NEXT_ADDRESS_SECONDS: Final = 0.25
"""Time after which the next address is tried beside a silent one (RFC 8305, section 5)."""


async def open_socket(host: str, port: int, attempt: Attempt) -> socket.socket:
    """Return a connected socket that does not block.

    Raises:
        StepFailed: the name has no address, or no address accepts the connection.
    """
    async with attempt.take(Step.DNS):
        addresses = await _resolve(host, port)
    # An address may accept connections and then fail, as a load balancer without a backend does.
    first = attempt.number % len(addresses)
    async with attempt.take(Step.TCP):
        try:
            return await aiohappyeyeballs.start_connection(
                [*addresses[first:], *addresses[:first]], happy_eyeballs_delay=NEXT_ADDRESS_SECONDS
            )
        except RuntimeError as error:  # uvloop raises it for some faults of a socket
            raise OSError(str(error)) from error


def name_for_tls(host: str) -> str:
    """Return the name that a certificate must have. It has no final dot (RFC 6066, section 3)."""
    return host.removesuffix(".")


async def _resolve(host: str, port: int) -> Sequence[AddrInfoType]:
    """Return the addresses of a name.

    A look-up can't be cancelled. It gets a thread of its own, so that it delays neither a pool nor the program's exit.
    """
    found: Future[Sequence[AddrInfoType]] = Future()
    found.set_running_or_notify_cancel()

    def look_up() -> None:
        try:
            found.set_result(socket.getaddrinfo(host, port, type=socket.SOCK_STREAM))
        except OSError as error:
            found.set_exception(error)
        except ValueError:
            found.set_exception(socket.gaierror(socket.EAI_NONAME, "this is no valid host name"))

    if _is_address(host):
        look_up()
        return found.result()
    try:
        threading.Thread(target=look_up, name=f"look up {host}", daemon=True).start()
    except RuntimeError as error:  # there are too many threads
        raise OSError(str(error)) from error
    return await asyncio.wrap_future(found)


def _is_address(host: str) -> bool:
    try:
        ipaddress.ip_address(host)
    except ValueError:
        return False
    return True
