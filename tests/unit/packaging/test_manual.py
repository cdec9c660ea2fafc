"""The manual's index has every page, and each link and each mention of a page leads somewhere."""

import re
from pathlib import Path

from tests.support.markdown import list_anchors, read_prose
from tests.unit.packaging.sources import sources
from tools.project import REPOSITORY

DOCS = REPOSITORY / "docs"
FILES = sources()


def list_links(page: Path) -> list[str]:
    return [link for link in re.findall(r"\]\(([^)\s]+)\)", read_prose(page)) if "://" not in link]


def leads_somewhere(link: str, *, base: Path, own: Path) -> bool:
    path, _, anchor = link.partition("#")
    target = base / path if path else own
    return target.exists() and (not anchor or anchor in list_anchors(target))


def test_no_link_is_broken():
    links = [(page, link) for page in FILES if page.suffix == ".md" for link in list_links(page)]
    assert len(links) > 100
    assert [(page.name, link) for page, link in links if not leads_somewhere(link, base=page.parent, own=page)] == []


def test_the_pages_that_the_product_names_exist():
    folders = ("charts", "client", "crds", "demo", "dist", "examples", "operator", "replica", "server-common", "tools")
    mentions = [
        (file, link)
        for file in FILES
        if file.relative_to(REPOSITORY).parts[0] in folders and file.suffix != ".md"
        for link in re.findall(r"(?<![\w/])docs/[\w/-]+\.md(?:#[\w-]+)?", file.read_text())
    ]
    assert len(mentions) > 30
    assert [(file.name, link) for file, link in mentions if not leads_somewhere(link, base=REPOSITORY, own=file)] == []


def test_the_links_that_only_earlier_releases_print_lead_somewhere():
    links = (
        "docs/operations.md#take-over-a-topic",
        "docs/upgrading.md#from-b693092",
        "CHANGELOG.md#upgrade-from-b693092",
    )
    assert [link for link in links if not leads_somewhere(link, base=REPOSITORY, own=DOCS)] == []


def test_the_index_has_every_page():
    linked = {link.partition("#")[0] for link in list_links(DOCS / "README.md")}
    assert {page.name for page in DOCS.glob("*.md")} - linked == {"README.md"}
