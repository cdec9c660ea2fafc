"""An encrypted log on a real Kafka keeps the contracts of every log."""

import pytest

from tests.support.log.contract import LogContract, TransactionContract
from tests.support.log.encrypted import EncryptedSite
from tests.support.log.fenced_contract import FencedContract


@pytest.fixture
def site(site, tmp_path):
    return EncryptedSite(site, tmp_path)


@pytest.mark.slow
class TestEncryptedKafkaLog(LogContract, TransactionContract, FencedContract):
    """The contracts, on Kafka."""
