"""The demo's replicas take free ports."""

import socket

from demo.replicas import FIRST_PORT, replicas_in_temporary_folder


def test_a_replica_gets_no_port_that_is_in_use() -> None:
    with replicas_in_temporary_folder("first") as replicas:
        address = replicas.admin_address("first")
    host, port = address.split(":")
    with socket.create_server((host, int(port))), replicas_in_temporary_folder("first") as replicas:
        assert replicas.admin_address("first") != address
    assert int(port) > FIRST_PORT
