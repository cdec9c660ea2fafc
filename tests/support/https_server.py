"""Serve HTTPS from the test process."""

import ssl
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from http.server import HTTPServer
from pathlib import Path

from tools.commands import run


@contextmanager
def serve_https(server: HTTPServer, *, address: str, folder: Path) -> Iterator[bytes]:
    """Run the server in a thread, and yield its self-signed certificate for the IP address `address`."""
    key, certificate = folder / "tls.key", folder / "tls.crt"
    curve = ("-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes")
    subject = ("-subj", "/CN=test", "-addext", f"subjectAltName=IP:{address}")
    run("openssl", "req", "-x509", *curve, *subject, "-days", "2", "-keyout", str(key), "-out", str(certificate))
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(certificate, key)
    server.socket = context.wrap_socket(server.socket, server_side=True)
    thread = threading.Thread(target=server.serve_forever, kwargs={"poll_interval": 0.02}, name="https")
    thread.start()
    try:
        yield certificate.read_bytes()
    finally:
        server.shutdown()
        thread.join()
