"""The console works after each kind of installation from a clean clone, without Node.js. The image needs root."""

import json
import os
import re
import socket
import sys
import urllib.request
from contextlib import contextmanager
from pathlib import Path

import pytest

from tests.support.installations import (
    build_environ,
    create_repository,
    hide_node,
    install_git_url,
    install_wheel,
    started,
)
from tools.commands import run
from tools.project import REPOSITORY
from tools.release import build_sbom
from tools.testbed import images, layout

pytestmark = [pytest.mark.slow, pytest.mark.timeout(1500)]
IMAGE = "localhost/sharedlogkv:console"


@pytest.fixture
def repository(tmp_path):
    return create_repository(tmp_path / "repository")


@pytest.fixture
def environ(tmp_path):
    return hide_node(tmp_path, build_environ())


def install_git_url_with_pip(repository, folder, environ):
    run(str(REPOSITORY / "tools/empty-venv"), sys.executable, str(folder / "venv"), timeout_seconds=300)
    words = ("install", "--no-compile", f"--constraint={repository}/constraints.txt", f"git+{repository.as_uri()}")
    run(str(folder / "venv/bin/pip"), *words, environ=environ, timeout_seconds=900)
    return folder / "venv/bin"


@contextmanager
def serving(programs, environ):
    with started([programs / "slkv", "serve", "--port=0", "--etcd-port=0"], programs.parent, environ) as line:
        yield re.search(r"http://[\d.:]+", line)[0]


def put(url, value):
    urllib.request.urlopen(urllib.request.Request(f"{url}/v1/kv/app.yaml", value, method="PUT"), timeout=30).close()


def use_each_library(url, open_url):
    window = open_url(f"{url}/ui/#key=app.yaml")
    window.see("Live")
    put(url, b"port: 1")
    put(url, b"port: 2")
    window.expect(".history li:first-child .line", "-port: 1", "+port: 2")
    window.expect("#value", "port: 2")
    window.fill("#value", "port: 2\nport: 3")
    window.see("the key port appears twice")
    loaded = window.tab.evaluate("performance.getEntriesByType('resource').map(each => new URL(each.name).origin)")
    assert set(loaded) == {url}
    open_url(f"{url}/ui/vendor-licences.txt").see("Permission is hereby granted")


@pytest.mark.parametrize("install", [install_wheel, install_git_url_with_pip])
def test_the_console_works_after_an_installation(repository, tmp_path, environ, open_url, install):
    with serving(install(repository, tmp_path, environ), environ) as url:
        use_each_library(url, open_url)


def test_with_a_silent_registry_the_store_is_installed_and_the_page_says_why(repository, tmp_path, environ, open_url):
    environ.pop("npm_config_registry", None)
    with socket.create_server(("127.0.0.1", 0)) as silent:
        environ["NPM_CONFIG_REGISTRY"] = f"http://127.0.0.1:{silent.getsockname()[1]}"
        programs = install_git_url(repository, tmp_path, environ)
    with serving(programs, environ) as url:
        put(url, b"port: 1")
        open_url(f"{url}/ui/").see("the download from the npm registry did not end within 30 s")


def test_the_image_has_the_console_and_its_bill_has_the_libraries(repository, tmp_path, open_url):
    arguments = ("--build-arg=COMPILE=0", "--build-arg=NPM_CONFIG_REGISTRY")
    run(str(layout.PROGRAM), "image", f"--tag={IMAGE}", *arguments, str(repository), timeout_seconds=1200)
    driver = ("--storage-driver=overlay", "--storage-opt=overlay.skip_mount_home=true")  # leaves no mount
    buildah = ("buildah", f"--root={tmp_path}/storage", f"--runroot={tmp_path}/run", *driver)
    container = run(*buildah, "from", f"oci-archive:{images.archive_of(IMAGE)}", timeout_seconds=600).strip()
    try:
        root = Path(run(*buildah, "mount", container).strip())
        bill = {each["name"] for each in build_sbom(root)["components"] if each.get("purl", "").startswith("pkg:npm/")}
        assert bill == {"diff", "htm", "js-yaml", "preact"}
        contained = ("unshare", "--pid", "--kill-child", "--mount-proc", *buildah, "run", "--isolation=chroot")
        replica = ("sharedlogkv-replica", "--log=memory:", "--host=127.0.0.1", "--http-port=0", "--admin-port=0")
        with started([*contained, container, *replica], tmp_path, os.environ, "http_port") as line:
            use_each_library(f"http://127.0.0.1:{json.loads(line)['http_port']}", open_url)
    finally:
        run(*buildah, "rm", container)
