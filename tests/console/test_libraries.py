"""The build takes only the locked libraries, and records why it has got none. The registry is a mock."""

import base64
import hashlib
import io
import json
import os
import runpy
import shutil
import subprocess
import sys
import tarfile
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import pytest

from tests.support.installations import hide_node
from tools.project import REPOSITORY
from tools.release import list_console_components
from tools.testbed import errors

SOURCE = REPOSITORY / "replica/console_libraries"
SCRIPTS = runpy.run_path(str(SOURCE / "fetch.py"))["SCRIPTS"]
VERSIONS = json.loads((SOURCE / "package.json").read_text())["dependencies"]


def pack(name, script):
    files = {"package.json": json.dumps({"name": name, "version": VERSIONS[name]}), "LICENSE": f"Terms of {name}"}
    files |= {path.removeprefix(f"{name}/"): script for path in SCRIPTS.values() if path.startswith(f"{name}/")}
    with tarfile.open(fileobj=(packed := io.BytesIO()), mode="w:gz") as archive:
        for path, text in files.items():
            member = tarfile.TarInfo(f"package/{path}")
            member.size = len(text)
            archive.addfile(member, io.BytesIO(text.encode()))
    return packed.getvalue()


def compute_integrity(archive):
    return "sha512-" + base64.b64encode(hashlib.sha512(archive).digest()).decode()


class Registry(BaseHTTPRequestHandler):
    """Serves the `archives` of its server, with checksums that fit them."""

    def do_GET(self):
        name, _, file = self.path[1:].partition("/")
        if (body := self.server.archives.get(name)) is None:
            self.send_error(404)
            return
        if not file:
            dist = {"tarball": f"http://{self.headers['Host']}/{name}/-/all.tgz", "integrity": compute_integrity(body)}
            versions = {VERSIONS[name]: {"name": name, "version": VERSIONS[name], "dist": dist}}
            body = json.dumps({"name": name, "dist-tags": {"latest": VERSIONS[name]}, "versions": versions}).encode()
        self.send_response(200)
        self.end_headers()
        self.wfile.write(body)


@pytest.fixture
def registry():
    with ThreadingHTTPServer(("127.0.0.1", 0), Registry) as server:
        server.archives = {name: pack(name, "genuine") for name in VERSIONS}
        threading.Thread(target=server.serve_forever, args=(0.01,)).start()
        yield server
        server.shutdown()


@pytest.fixture
def libraries(tmp_path):
    """The folder of the libraries, with `tmp_path` as the root of an image."""
    return tmp_path / "app/lib/python3/site-packages/sharedlogkv_replica/console/libraries"


@pytest.fixture(params=["this machine", pytest.param("no Node.js", marks=pytest.mark.slow)])
def fetch(request, tmp_path, registry, libraries):
    """Runs a copy of the program whose lock has the mock's packages, and returns its exit status."""
    folder = shutil.copytree(SOURCE, libraries.parents[2] / SOURCE.name)
    packages = {"": {"dependencies": VERSIONS}} | {
        f"node_modules/{name}": {"version": VERSIONS[name], "integrity": compute_integrity(archive), "license": "MIT"}
        for name, archive in registry.archives.items()
    }
    (folder / "package-lock.json").write_text(json.dumps({"lockfileVersion": 3, "packages": packages}))
    environ = {name: value for name, value in os.environ.items() if not name.lower().startswith("npm_")}
    environ |= {
        "npm_config_registry": f"http://127.0.0.1:{registry.server_port}",
        "npm_config_cache": f"{tmp_path}/npm",
    }
    if request.param == "no Node.js":
        environ = hide_node(tmp_path, environ)
    return lambda: subprocess.run([sys.executable, folder / "fetch.py"], env=environ, check=False).returncode


def test_the_libraries_are_fetched_once_with_their_licences_and_enter_the_bill(fetch, registry, libraries, tmp_path):
    checksums = {name: hashlib.sha512(archive).hexdigest() for name, archive in registry.archives.items()}
    assert fetch() == 0
    registry.archives.clear()
    shutil.rmtree(tmp_path / "npm", ignore_errors=True)
    assert fetch() == 0
    assert {(libraries / name).read_text() for name in SCRIPTS} == {"genuine"}
    assert all(f"Terms of {name}" in (libraries / "vendor-licences.txt").read_text() for name in VERSIONS)
    bill = {each["purl"]: each["hashes"][0]["content"] for each in list_console_components(tmp_path)}
    assert bill == {f"pkg:npm/{name}@{version}": checksums[name] for name, version in VERSIONS.items()}

    (libraries / "vendor-htm.js").write_text("edited")
    assert fetch() == 1
    assert json.loads((libraries / "record.json").read_text()) == {
        "problem": "the download from the npm registry failed"
    }


def test_an_altered_package_gives_no_library_and_no_release(fetch, registry, libraries, tmp_path):
    registry.archives["htm"] = pack("htm", "altered")
    assert fetch() == 1
    assert [file.name for file in libraries.iterdir()] == ["record.json"]
    with pytest.raises(errors.TestbedError, match="wrong checksum"):
        list_console_components(tmp_path)


def test_the_lock_has_exact_versions_with_checksums_and_names_no_registry():
    locked = json.loads((SOURCE / "package-lock.json").read_text())["packages"]
    assert locked.pop("")["dependencies"] == VERSIONS
    assert {name: locked[f"node_modules/{name}"]["version"] for name in VERSIONS} == VERSIONS
    assert all(each["integrity"].startswith("sha512-") and "resolved" not in each for each in locked.values())
