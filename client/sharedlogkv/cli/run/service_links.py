"""Recognises the variables that kubelet makes for each Service of a pod's namespace (`enableServiceLinks`).

    DB_PORT=tcp://10.96.0.7:5432             DB_SERVICE_HOST=10.96.0.7     DB_PORT_5432_TCP_PROTO=tcp
    DB_PORT_5432_TCP=tcp://10.96.0.7:5432    DB_SERVICE_PORT=5432          DB_PORT_5432_TCP_PORT=5432
                                             DB_SERVICE_PORT_SQL=5432      DB_PORT_5432_TCP_ADDR=10.96.0.7

A user can set the same names. So a variable counts only if it agrees with a URL, and that URL with a host's variable.
"""

import re
from collections.abc import Iterator, Mapping
from typing import Final

_URL: Final = re.compile(r"(\w+)_PORT(?:_\d+_(?:TCP|UDP|SCTP))?=(tcp|udp|sctp)://\[?([\da-f.:]+)\]?:(\d+)")


def list_service_links(environ: Mapping[str, str]) -> Iterator[str]:
    """Yield the names of these variables, except for the API server's: programs send their credentials there."""
    for name, value in environ.items():
        if (url := _URL.fullmatch(f"{name}={value}")) is None or url[1] == "KUBERNETES":
            continue
        service, protocol, host, port = url.groups()
        stem = f"{service}_PORT_{port}_{protocol.upper()}"
        made = {f"{service}_SERVICE_HOST": host, f"{stem}_ADDR": host}
        if made.items() & environ.items():
            made |= {name: value, f"{stem}_PROTO": protocol, f"{stem}_PORT": port}
            made |= {other: port for other in environ if f"{other}_".startswith(f"{service}_SERVICE_PORT_")}
            yield from dict(made.items() & environ.items())
