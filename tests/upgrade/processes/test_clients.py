"""The clients of a release work against today's replica: the examples of its manual print what the manual shows.

Programs for these clients also work with today's client.
"""

import re
from pathlib import Path

import pytest

from tests.support.replica import examples
from tests.support.replica.cli import build_environ
from tests.support.replica.process import leading
from tests.upgrade.releases import RELEASE_0_2, RELEASES, each_release_with_revisions, for_each
from tools.commands import run

RELEASED_CALLS = str(Path(__file__).with_name("released_calls.py"))

CURL_PAGES = ("http-api.md", "transactions.md", "watches.md", "leases.md")
"""The pages with examples of curl in the releases up to 0.2.0. Later releases have only the first."""

ADDED_MEMBERS = ("time", "valueLimitBytes", "store")
"""Members that responses have got since a release. Its pages do not show them."""

CORRECTED_EXAMPLE = re.compile(r"^\$ curl .*/v1/kv/%00mine\n.*key-reserved.*\n", re.MULTILINE)
"""a98a1b3 shows that it refuses a key that begins with a zero byte. Such keys are served now."""


@pytest.fixture
def url():
    with leading() as replica:
        yield f"http://127.0.0.1:{replica.http_port}"


def read_page(release, name):
    return (release.unpack() / "docs" / name).read_text()


def build_client_environ(release, url):
    """Return an environment in which Python and `slkv` import the release's client."""
    environ = build_environ(SLKV_URL=url, PYTHONPATH=str(release.unpack() / "client"))
    imported = run("python", "-c", "import sharedlogkv; print(sharedlogkv.__file__)", environ=environ)
    assert imported.startswith(environ["PYTHONPATH"])
    return environ


@each_release_with_revisions
def test_the_python_client_of_the_release_works(release, url):
    examples.check_python(read_page(release, "python-client.md"), build_client_environ(release, url))


def test_unusual_calls_of_0_2_work_with_todays_client(url):
    run("python", RELEASED_CALLS, environ=build_environ(SLKV_URL=url))


@for_each([RELEASE_0_2], slow=[RELEASE_0_2])
def test_the_unusual_calls_work_with_the_client_of_the_release(release, url):
    run("python", RELEASED_CALLS, environ=build_client_environ(release, url))


@for_each(RELEASES[1:], slow=RELEASES)
def test_the_python_examples_of_the_release_work_with_todays_client(release, url):
    examples.check_python(read_page(release, "python-client.md"), build_environ(SLKV_URL=url))


@pytest.mark.timeout(600)
@each_release_with_revisions
def test_slkv_of_the_release_works(release, url):
    examples.check_slkv(read_page(release, "cli.md"), build_client_environ(release, url))


@each_release_with_revisions
def test_the_curl_commands_of_the_release_work(release):
    has_one_page = RELEASES.index(release) > RELEASES.index(RELEASE_0_2)
    for page in CURL_PAGES[:1] if has_one_page else CURL_PAGES:
        text = CORRECTED_EXAMPLE.sub("", read_page(release, page))
        ignored = [name for name in ADDED_MEMBERS if f'"{name}":' not in text]
        with leading() as replica:
            examples.check_curl(text, f"http://127.0.0.1:{replica.http_port}", ignored_members=ignored)
