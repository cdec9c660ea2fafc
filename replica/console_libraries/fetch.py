"""Puts the console's JavaScript libraries into `sharedlogkv_replica/console/libraries/`, unless they are there.

    python3 replica/console_libraries/fetch.py

setup.py runs this program in each build, and goes on if it fails (ADR 54). The file `record.json` beside the libraries
lists their `packages` for the bill of materials. After a failure it has the `problem` instead, which `/ui/` shows.

package-lock.json has the versions and checksums. To update a library, run `npm install NAME@VERSION` in this folder.
"""

import hashlib
import json
import os
import re
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path
from typing import Final, NamedTuple

HERE: Final = Path(__file__).resolve().parent
TARGET: Final = HERE.parent / "sharedlogkv_replica/console/libraries"
RECORD: Final = TARGET / "record.json"

SCRIPTS: Final = {
    "vendor-diff.js": "diff/dist/diff.min.js",
    "vendor-htm.js": "htm/dist/htm.mjs",
    "vendor-js-yaml.js": "js-yaml/dist/browser/js-yaml.esm.min.mjs",
    "vendor-preact.js": "preact/dist/preact.mjs",
    "vendor-preact-hooks.js": "preact/hooks/dist/hooks.mjs",
}
"""The name of each script below `/ui/`, and its path in `node_modules`."""

LIBRARIES_TIMEOUT_SECONDS: Final = 30
DENO_TIMEOUT_SECONDS: Final = 120  # for 42 MB; a silent package index is given up much earlier
_MANIFESTS: Final = ("package.json", "package-lock.json")
_OLDEST_NPM: Final = 7  # earlier versions can't read the lock


class FetchFailed(Exception):
    """The libraries are not available. `/ui/` shows the message to everyone, so it names no host and no path."""


class Package(NamedTuple):
    """A library, with the fields of package-lock.json."""

    name: str
    version: str
    integrity: str
    license: str


def main() -> None:
    """Fetch the libraries unless they are current. After a failure, record its cause and exit with status 1."""
    if _is_current():
        return
    packages = _read_lock()
    try:
        files = _fetch(packages)
    except FetchFailed as error:
        _replace_files({})
        RECORD.write_text(json.dumps({"problem": str(error)}) + "\n")
        sys.exit(f"The console's libraries are missing: {error}.")
    _replace_files(files)
    record = {"digest": _compute_digest(), "packages": [package._asdict() for package in packages]}
    RECORD.write_text(json.dumps(record, indent=2) + "\n")


def _is_current() -> bool:
    try:
        return bool(json.loads(RECORD.read_text()).get("digest") == _compute_digest())
    except (OSError, ValueError):
        return False


def _compute_digest() -> str:
    """Identify the fetched files, together with the lock and the program that they result from."""
    files = [Path(__file__), *(HERE / name for name in _MANIFESTS), *sorted(set(TARGET.iterdir()) - {RECORD})]
    return hashlib.sha256(b"".join(file.name.encode() + file.read_bytes() for file in files)).hexdigest()


def _replace_files(files: dict[str, bytes]) -> None:
    shutil.rmtree(TARGET, ignore_errors=True)
    TARGET.mkdir(parents=True, exist_ok=True)
    for name, content in files.items():
        (TARGET / name).write_bytes(content)


def _read_lock() -> list[Package]:
    """Return the direct dependencies. Their scripts for browsers need no further package."""
    locked = json.loads((HERE / "package-lock.json").read_text())["packages"]
    entries = {name: locked[f"node_modules/{name}"] for name in locked[""]["dependencies"]}
    return [Package(name, entry["version"], entry["integrity"], entry["license"]) for name, entry in entries.items()]


def _fetch(packages: list[Package]) -> dict[str, bytes]:
    """Download the packages, and return the files to serve. No code of a package is run."""
    with tempfile.TemporaryDirectory() as scratch:
        folder = Path(scratch)
        for name in _MANIFESTS:
            shutil.copy(HERE / name, folder)
        if _find_major_version("npm") >= _OLDEST_NPM:
            _download_with_npm(folder)
        else:
            _download_with_deno(folder, packages)
        modules = folder / "node_modules"
        licences = b"\n\n".join(
            f"===== {each.name} {each.version} =====\n\n".encode() + (modules / each.name / "LICENSE").read_bytes()
            for each in packages
        )
        scripts = {name: _adapt((modules / path).read_bytes()) for name, path in SCRIPTS.items()}
    return scripts | {"vendor-licences.txt": licences}


def _adapt(script: bytes) -> bytes:
    """Drop the link to a source map, and import Preact by its path, because the page's policy allows no import map."""
    return re.sub(rb"(?m)^//# sourceMappingURL=.*\n?", b"", script).replace(
        b'from"preact"', b'from"./vendor-preact.js"'
    )


def _download_with_npm(folder: Path) -> None:
    only_download = ("--ignore-scripts", "--no-bin-links", "--no-audit", "--no-fund", "--no-update-notifier")
    retries = ("--fetch-retries=1", "--fetch-retry-mintimeout=500")
    command = ["npm", "ci", "--prefer-offline", *only_download, *retries]
    _run("the download from the npm registry", command, folder, LIBRARIES_TIMEOUT_SECONDS)


def _download_with_deno(folder: Path, packages: list[Package]) -> None:
    # Deno can convert package-lock.json itself, but it then replaces the checksums with those of the registry.
    specifiers = {f"npm:{each.name}@{each.version}": each.version for each in packages}
    lock = {
        "version": "5",
        "specifiers": specifiers,
        "npm": {f"{each.name}@{each.version}": {"integrity": each.integrity} for each in packages},
        "workspace": {"packageJson": {"dependencies": list(specifiers)}},
    }
    (folder / "deno.lock").write_text(json.dumps(lock))
    # Deno reads ~/.npmrc, but only the upper-case form of npm's variable.
    variables = {name.upper(): value for name, value in os.environ.items() if name.lower() == "npm_config_registry"}
    variables |= {"DENO_DIR": str(folder / "cache"), "DENO_NO_UPDATE_CHECK": "1", "DENO_TLS_CA_STORE": "system,mozilla"}
    if authorities := os.getenv("DENO_CERT") or os.getenv("NODE_EXTRA_CA_CERTS") or os.getenv("PIP_CERT"):
        variables["DENO_CERT"] = authorities
    command = [_install_deno(folder), "install", "--frozen"]
    _run("the download from the npm registry", command, folder, LIBRARIES_TIMEOUT_SECONDS, **variables)


def _install_deno(folder: Path) -> str:
    """Install Deno into a folder, with the installer that runs this build if possible. Return the program's path."""
    action = "the machine has no npm, and the installation of Deno from the Python package index"
    # -E undoes the isolation of a build, which hides pip.
    pip = [sys.executable, "-E", "-m", "pip"]
    if uv := os.environ.get("UV"):  # uv names itself to its children
        install = [uv, "pip", "install", f"--python={sys.executable}"]
    else:
        if not _find_major_version(*pip):
            _run(action, [sys.executable, "-E", "-m", "venv", "venv"], folder, DENO_TIMEOUT_SECONDS)
            pip[0] = str(folder / "venv/bin/python")
        install = [*pip, "install", "--disable-pip-version-check", "--no-user", "--timeout=10", "--retries=1"]
    command = [*install, "--only-binary=:all:", "--target=deno", "-r", str(HERE / "requirements.txt")]
    _run(action, command, folder, DENO_TIMEOUT_SECONDS, UV_HTTP_TIMEOUT="10", UV_HTTP_RETRIES="1")
    return str(folder / "deno/bin/deno")


def _find_major_version(*program: str) -> int:
    """Return the major version of a program, or 0 if the program is missing or broken."""
    try:
        done = subprocess.run([*program, "--version"], input=b"", capture_output=True, timeout=30, check=True)
    except (OSError, subprocess.SubprocessError):
        return 0
    return int(found[0]) if (found := re.search(rb"\d+", done.stdout)) else 0


def _run(action: str, command: list[str], folder: Path, timeout_seconds: float, **variables: str) -> None:
    """Run a command in a folder, and print its errors if it fails. `action` is the subject of the failure's message."""
    environ = os.environ | variables
    try:
        subprocess.run(
            command, cwd=folder, env=environ, input=b"", capture_output=True, timeout=timeout_seconds, check=True
        )
    except OSError as error:
        raise FetchFailed(f"{action} could not start ({error.strerror})") from error
    except subprocess.TimeoutExpired as error:
        raise FetchFailed(f"{action} did not end within {timeout_seconds} s") from error
    except subprocess.CalledProcessError as error:
        print((error.stdout + error.stderr).decode(errors="replace"), file=sys.stderr)
        is_altered = re.search(rb"EINTEGRITY|checksum did not match", error.stderr)
        outcome = "gave a package with a wrong checksum" if is_altered else "failed"
        raise FetchFailed(f"{action} {outcome}") from error


if __name__ == "__main__":
    main()
