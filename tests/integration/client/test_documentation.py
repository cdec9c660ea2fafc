"""The examples of docs/python-client.md print what the page shows."""

import os

from tests.support.replica import examples
from tests.support.replica.process import leading
from tools.project import REPOSITORY


def test_every_example_prints_what_the_document_says() -> None:
    page = (REPOSITORY / "docs/python-client.md").read_text()
    with leading() as replica:
        examples.check_python(page, {**os.environ, "SLKV_URL": f"http://127.0.0.1:{replica.http_port}"})
