"""The typed arguments that a command gets. `options/` has the record of each command beside its options."""

import enum
from collections.abc import Mapping, Sequence
from typing import Literal, NamedTuple, Self, dataclass_transform

from sharedlogkv.inputs.store_access import StoreAccess, read_store_access


class Needs(enum.Enum):
    """Says what `dispatch.py` prepares for a command's function, and how it calls the function."""

    NOTHING = "function(arguments)"
    EVENT_LOOP = "await function(arguments)"
    CONNECTION = "await function(connection, arguments)"
    ETCD_CONNECTION = "await function(connection to the store's etcd port, arguments)"
    STORE = "await function(open store, arguments)"


class Handler(NamedTuple):
    """Carries out a command. `function` is `MODULE:FUNCTION` below `sharedlogkv.cli`, and is imported on demand."""

    function: str
    needs: Needs = Needs.STORE


@dataclass_transform(frozen_default=True, kw_only_default=True)
class Record:
    """A frozen record. Real dataclasses for all commands would slow down each start.

    A field has a default only if some of the commands that share the record lack its option.
    """

    def __init__(self, **values: object) -> None:
        vars(self).update(values)

    def __setattr__(self, name: str, value: object) -> None:
        raise AttributeError(f"can't set {name}, because the record is frozen")

    @classmethod
    def select(cls, values: Mapping[str, object]) -> Self:
        """Return a record with its fields taken from `values`. Other entries are ignored."""
        names = [name for base in cls.__mro__[:-1] for name in base.__annotations__]
        return cls(**{name: values[name] if name in values else getattr(cls, name) for name in names})


class Invocation(Record):
    """The base of all commands' records. `command` is a name such as `get` or `lease grant`."""

    command: str
    handler: Handler


class ClusterArguments(Record):
    """Tells `kubectl slkv` where its store is. `store` is None in `slkv`, and if the name is missing."""

    timeout_seconds: float
    store: str | None = None
    namespace: str | None = None
    kubectl_words: Sequence[str]


class Arguments(Invocation, ClusterArguments):
    """The options of all commands. With `connection_words`, a suggested command reaches this store as this user."""

    output: Literal["text", "json"]
    url: str | None = None
    token_file: str | None
    ca_file: str | None
    cert_file: str | None
    key_file: str | None
    connection_words: Sequence[str]

    def read_access(self, environ: Mapping[str, str]) -> StoreAccess:
        """Return the Python client's variables, where an option overrides its variable."""
        files = {"token_file": self.token_file, "ca_file": self.ca_file, "cert_file": self.cert_file}
        return read_store_access(environ)._replace(url=self.url, key_file=self.key_file, **files)
