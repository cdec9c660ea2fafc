"""Ends the output of a connection, on uvloop and on asyncio's event loop."""

import asyncio


def half_close(transport: asyncio.Transport) -> None:
    """End the output after the buffered data. Input continues, unless the other side has reset the connection."""
    if transport.is_closing():
        return
    try:
        transport.write_eof()
    except OSError:  # after a reset, asyncio's loop raises ENOTCONN here, while uvloop raises nothing
        transport.abort()
