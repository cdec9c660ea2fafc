"""The examples of docs/python-client.md print what the page shows."""

import os

from tests.integration.client.client_stores import url_of
from tests.support.replica import examples
from tests.support.replica.process import Running
from tools.project import REPOSITORY


def test_every_example_prints_what_the_document_says(replica: Running) -> None:
    page = (REPOSITORY / "docs/python-client.md").read_text()
    examples.check_python(page, {**os.environ, "SLKV_URL": url_of(replica)})
