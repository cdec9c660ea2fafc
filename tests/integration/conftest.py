"""Lets a replica run on asyncio's own event loop, beside the client or the command that a test needs there."""

import errno
from asyncio.selector_events import _SelectorSocketTransport

import pytest


@pytest.fixture(autouse=True, scope="session")
def _write_eof_as_in_uvloop():
    """Make `write_eof` end a connection that the peer has reset, instead of raising an error.

    The replica's program runs on uvloop, and relies on this behaviour. The tests of `slkv run` and `slkv lock` can't
    use uvloop, because it allows no handler for SIGCHLD.
    """
    original = _SelectorSocketTransport.write_eof

    def write_eof(transport):
        try:
            original(transport)
        except OSError as error:
            if error.errno != errno.ENOTCONN:
                raise
            transport.abort()

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(_SelectorSocketTransport, "write_eof", write_eof)
        yield
