"""Shortens the start and the end of the process, which take most of the time of a command such as `slkv get`."""

import gc
import importlib
import os


def import_client() -> None:
    """Import the client, and keep the garbage collector away from all modules so far, also when the process ends."""
    gc.disable()
    try:
        _import_aiohttp()
        importlib.import_module("sharedlogkv.client")
    finally:
        gc.freeze()
        gc.enable()


def _import_aiohttp() -> None:
    """Import aiohttp without the system's CAs, which it would read twice, for a third of a command's time.

    Its own default context then trusts no server. The client does not use it (`client/connector.py`).
    """
    former = os.environ.get("SSL_CERT_FILE")
    os.environ["SSL_CERT_FILE"] = os.devnull
    try:
        importlib.import_module("aiohttp")
    finally:
        if former is None:
            del os.environ["SSL_CERT_FILE"]
        else:
            os.environ["SSL_CERT_FILE"] = former
