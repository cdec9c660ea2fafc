"""The address of a broker."""

from typing import NamedTuple


class Address(NamedTuple):
    """Host and port of a broker. An IPv6 address has no brackets."""

    host: str
    port: int

    def __str__(self) -> str:
        return f"[{self.host}]:{self.port}" if ":" in self.host else f"{self.host}:{self.port}"
