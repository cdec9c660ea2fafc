"""Patches asyncio's event loop for tests that run a replica and a client on it."""

import errno
from asyncio.selector_events import _SelectorSocketTransport

import pytest


@pytest.fixture(autouse=True, scope="session")
def _write_eof_as_in_uvloop():
    """Make `write_eof` end a connection that the peer has reset, instead of raising an error.

    In production a replica runs on uvloop, whose `write_eof` does not raise after a reset. The tests of `slkv run` and
    `slkv lock` can't use uvloop, because it allows no handler for SIGCHLD.
    """
    original = _SelectorSocketTransport.write_eof

    def write_eof(transport):
        try:
            original(transport)
        except OSError as error:
            if error.errno != errno.ENOTCONN:  # the error of `shutdown` after a reset
                raise
            transport.abort()

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(_SelectorSocketTransport, "write_eof", write_eof)
        yield
