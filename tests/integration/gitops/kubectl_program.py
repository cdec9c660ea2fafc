"""The program `kubectl` of these tests. It passes its arguments to `FakeKubectl`, and prints the answer."""

import json
import os
import socket
import sys

words = sys.argv[1:]
with socket.create_connection(("127.0.0.1", int(os.environ["FAKE_KUBECTL_PORT"]))) as connection:
    connection.sendall(json.dumps([words, sys.stdin.read()]).encode() + b"\n")
    for line in connection.makefile():
        is_error, text = json.loads(line)
        if is_error:
            sys.exit(text)
        sys.stdout.write(text + "\n")
        sys.stdout.flush()
