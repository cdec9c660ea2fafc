"""An encrypted log keeps the contracts of every log."""

import pytest_asyncio

from tests.support.log.contract import LogContract, TransactionContract
from tests.support.log.encrypted import EncryptedSite
from tests.support.log.fenced_contract import FencedContract
from tests.support.log.memory import MemorySite


@pytest_asyncio.fixture(name="site")
async def _site(tmp_path):
    site = EncryptedSite(MemorySite(), tmp_path)
    yield site
    await site.close()


class TestEncryptedLog(LogContract, TransactionContract, FencedContract):
    """The contracts, on memory."""
