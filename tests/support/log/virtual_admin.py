"""Lets the admin client reach a `VirtualCluster`."""

from sharedlogkv.kafka.admin import client
from sharedlogkv.kafka.admin.errors import RequestFailed
from sharedlogkv.network.steps import Step
from tests.support.log.virtual_cluster import VirtualCluster

OFFSET = 7


class AdminCluster(VirtualCluster):
    """The cluster of all admin clients that are created from now on.

    Attributes:
        faults: the step and the error of each of the next attempts to connect.
        offset_codes: the error codes of the next requests for an offset.
        offset_requests: the address and the leader epoch of each such request.
    """

    def __init__(self, monkeypatch, **options):
        super().__init__(**options)
        self.faults, self.offset_codes, self.offset_requests = [], [], []
        monkeypatch.setattr(client, "connect", self._log_in)
        monkeypatch.setattr(client, "read_offset", self._read_offset)
        monkeypatch.setattr(client, "read_config", self._read_config)

    async def _log_in(self, address, attempt, *, read_credentials, **_):
        async with attempt.take(Step.CREDENTIALS):
            await read_credentials()
        if self.faults:
            step, error = self.faults.pop(0)
            async with attempt.take(step):
                raise error
        return await self.connect(address, attempt)

    async def _read_offset(self, connection, *_, epoch):
        self.offset_requests.append((connection.address, epoch))
        await connection.read_versions()
        if self.offset_codes:
            raise RequestFailed(self.offset_codes.pop(0))
        return OFFSET

    async def _read_config(self, connection, *_, **__):
        await connection.read_versions()
        return {}
