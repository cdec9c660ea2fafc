"""The refusals of a store that moves to another log. Nothing was done, so clients may repeat the request."""

from sharedlogkv_replica.errors import LogUnavailable, NotReady


class WritesStopped(LogUnavailable):
    """A write is refused, because the writes are stopped."""


class StoreLeft(NotReady):
    """A request is refused, because the store has left this log. Waiting at this replica is useless."""


class WriteAfterSwitch(StoreLeft):
    """The same for a request that changes the store. etcd's API must tell its clients that a repetition is safe."""
