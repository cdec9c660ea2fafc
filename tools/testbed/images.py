"""Images by buildah: the two that nodes start with, and that of the product.

An image leaves as an OCI archive without compression: a node unpacks it faster, and layers that it shares with the base
image keep their digests, so that nodes need not unpack them again.
"""

import configparser
import contextlib
import hashlib
import os
import platform
import re
import shutil
import sys
import tempfile
from collections.abc import Iterator, Sequence
from pathlib import Path

from tools import replica_program
from tools.project import find_commit

from . import layout
from .build import Step, file_name, log_of
from .errors import TestbedError
from .processes import run

BASE_IMAGE = "localhost/python:3.11-bookworm"
PAUSE_IMAGE = "localhost/pause:dev"
BASE_ARCHIVE = layout.IMAGES / "base.tar"
PAUSE_ARCHIVE = layout.IMAGES / "pause.tar"
RELEASE = "bookworm"
BASE_PACKAGES = "python3,python3-venv,ca-certificates"
_BASE_PYTHON = "cpython-311"
_BASE_GLIBC = (2, 36)

BASE_STEP = "base image"

_CONTAINERFILES = layout.HERE / "images"
BASE_CONTAINERFILE = _CONTAINERFILES / "base/Containerfile"
_CA_BUNDLE = Path("/etc/ssl/certs/ca-certificates.crt")
_CA_INSIDE = "/run/host-ca.crt"
# The cache holds buildah's images and layers, so that they do not mix with the user's own. The record of mounts is in
# the scratch folder, which every build empties: after a build that was killed, the record would be wrong.
_BUILDAH = ("buildah", "--root", layout.CACHE / "buildah", "--runroot", layout.SCRATCH / "buildah")
BUILDAH_ENV = {"STORAGE_DRIVER": "overlay", "BUILDAH_ISOLATION": "chroot"}  # needs no runtime; works in a container
_PIP_SETTINGS = ("index-url", "extra-index-url", "trusted-host", "timeout", "retries", "proxy")
_LEFT_OUT = re.compile(r"__pycache__|.*\.pyc|.*\.egg-info")


def build_pause(archive: Path) -> None:
    """Builds the image of a pod's first container from the program `pause`."""
    buildah("build", "-q", "-t", PAUSE_IMAGE, "-f", str(_CONTAINERFILES / "pause/Containerfile"), str(layout.BIN))
    _push(PAUSE_IMAGE, archive)


def build_base(archive: Path) -> None:
    """Builds the image that others are built from: Debian with its Python, by mmdebstrap."""
    with tempfile.TemporaryDirectory(dir=layout.SCRATCH) as folder:
        packages = ["--variant=minbase", f"--include={BASE_PACKAGES}"]
        run("mmdebstrap", *packages, RELEASE, f"{folder}/base.tar", _debian_mirror(), log=log_of(BASE_STEP))
        buildah("build", "-q", "-t", BASE_IMAGE, "-f", str(BASE_CONTAINERFILE), folder)
        _push(BASE_IMAGE, archive)


def archive_of(tag: str) -> Path:
    """Returns the path of the archive of an image."""
    return layout.IMAGES / (file_name(tag) + ".tar")


def step(context: Path, tag: str, *, base: Step, arguments: Sequence[str] = ()) -> Step:
    """Returns the step that builds the Dockerfile of a folder.

    The build argument BASE_IMAGE names the base image. PIP_CERT names a file with the certificate authorities that this
    machine trusts. Inside the build, pip uses the same package index as on this machine. `arguments` are further
    build arguments, as NAME=VALUE.

    The product's image also gets COMMIT, which is no input of the step. So an image stays while its files are the same,
    and names the commit at which it was built. It takes its compiled modules from `make compiled` if it can, unless
    `arguments` set COMPILE.

    Raises:
        TestbedError: There is no Dockerfile.
    """
    dockerfile = context / "Dockerfile"
    if not dockerfile.exists():
        raise TestbedError(f"there is no {dockerfile}")

    def make(archive: Path) -> None:
        buildah("rm", "--all")  # builds that were killed have left containers
        with pip_options() as options:
            if context.resolve() == layout.REPOSITORY.resolve():
                options.append(f"--build-arg=COMMIT={find_commit()}")
                if not any(argument.startswith("COMPILE=") for argument in arguments):
                    options.extend(_precompiled_options())
            values = [f"--build-arg={argument}" for argument in (f"BASE_IMAGE={BASE_IMAGE}", *arguments)]
            buildah("build", "--layers", *options, *values, "-t", tag, str(context), log=log_of(name))
        _push(tag, archive)

    name = f"image {tag}"
    return Step(
        name,
        archive_of(tag),
        make,
        inputs=(_digest(context), _pip_configuration(), *arguments),
        after=(base,),
        queue="images",
        usual_seconds=100,
        used_by_instances=False,
    )


def _precompiled_options() -> list[str]:
    """Returns the options that give the image the build of `make compiled`, if it is current and runs there."""
    library, version = platform.libc_ver()
    fits_glibc = library == "glibc" and tuple(map(int, version.split(".")[:2])) <= _BASE_GLIBC
    if not (fits_glibc and sys.implementation.cache_tag == _BASE_PYTHON and replica_program.is_compiled()):
        return []
    inside = f"/run/compiled-{replica_program.digest_of_sources()}"
    return [
        "-v",
        f"{replica_program.COMPILED}:{inside}:ro",
        "--build-arg=COMPILE=0",
        f"--build-arg=PRECOMPILED={inside}",
    ]


@contextlib.contextmanager
def pip_options() -> Iterator[list[str]]:
    """Yields the options of `buildah build` that give pip this machine's package index and certificate authorities."""
    with tempfile.NamedTemporaryFile("w", suffix=".conf") as pip:
        pip.write(_pip_configuration())
        pip.flush()
        volumes = ["-v", f"{_CA_BUNDLE}:{_CA_INSIDE}:ro", "-v", f"{pip.name}:/etc/pip.conf:ro"]
        yield [*volumes, f"--build-arg=PIP_CERT={_CA_INSIDE}"]


def _digest(context: Path) -> str:
    """Identifies the Dockerfile of a folder, and all that it copies from that folder."""
    dockerfile = (context / "Dockerfile").read_text()
    digest = hashlib.sha256(dockerfile.encode())
    for source in copied_sources(dockerfile):
        for file in sorted(found for path in context.glob(source) for found in _files(path)):
            digest.update(f"{file.relative_to(context)} {os.access(file, os.X_OK)}\n".encode())
            digest.update(hashlib.sha256(file.read_bytes()).digest())
    return digest.hexdigest()


def copied_sources(dockerfile: str) -> list[str]:
    """The paths and patterns that a Dockerfile copies from the folder that it is built in."""
    sources = []
    for line in re.sub(r"\\\n", " ", dockerfile).splitlines():
        words = line.split()
        if words and words[0].upper() in ("COPY", "ADD") and not any(word.startswith("--from=") for word in words):
            sources += [word.rstrip("/") for word in words[1:-1] if not word.startswith("--")]
    return sources


def _files(path: Path) -> Iterator[Path]:
    if _LEFT_OUT.fullmatch(path.name):
        return
    if path.is_dir():
        for child in path.iterdir():
            yield from _files(child)
    else:
        yield path


def _pip_configuration() -> str:
    """The index that pip uses here, from its configuration files and variables, as a file for the inside of a build."""
    parser = configparser.RawConfigParser()
    places = [Path("/etc/pip.conf"), Path.home() / ".pip/pip.conf", Path.home() / ".config/pip/pip.conf"]
    parser.read([*places, Path(os.environ.get("PIP_CONFIG_FILE", "/etc/pip.conf"))])
    found = {"progress-bar": "off"}
    for key in _PIP_SETTINGS:
        value = os.environ.get(f"PIP_{key.replace('-', '_').upper()}") or parser.get("global", key, fallback="")
        if value:
            found[key] = value
    return "[global]\n" + "".join(f"{key} = {value}\n" for key, value in found.items())


def _push(tag: str, archive: Path) -> None:
    buildah("push", "-q", "--disable-compression", "--format", "oci", tag, f"oci-archive:{archive}:{tag}")


def buildah(*arguments: str, log: Path | None = None) -> None:
    """Runs buildah on the images of the testbed."""
    run(*_BUILDAH, *arguments, env=BUILDAH_ENV, log=log)


def _debian_mirror() -> str:
    """The mirror of this release that apt uses here, or Debian's own."""
    listed = run("apt-get", "indextargets", "--format", "$(RELEASE) $(REPO_URI)") if shutil.which("apt-get") else ""
    mirrors = [line.split()[1] for line in listed.splitlines() if line.split()[0] in (RELEASE, "stable")]
    return mirrors[0] if mirrors else "http://deb.debian.org/debian"
