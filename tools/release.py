"""Build the files of a release in build/release, and push nothing. docs/internals/releasing.md describes the files.

    python3 -m tools.release REGISTRY

The image has the same base as the image that the tests use: Debian with its Python.
"""

import base64
import hashlib
import importlib.metadata
import json
import os
import shutil
import sys
import tempfile
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any
from urllib.parse import quote

from tools.project import VERSION, find_commit
from tools.testbed import build, images, layout, steps
from tools.testbed.errors import TestbedError
from tools.testbed.processes import is_contained, lock, run, run_contained

ARCHITECTURES = {"amd64": "x86_64", "arm64": "aarch64"}
"""The name of each architecture in images and in Debian, and its name in Linux and in QEMU."""

OUTPUT = layout.REPOSITORY / "build/release"
LOG = layout.REPOSITORY / "build/log/release.log"
CACHE = layout.CACHE / "release" / time.strftime("%Y-%m-%d")
"""Base images and layers. They are used for one day only, so that a release has Debian's latest security updates."""

_LOCAL_REPOSITORY = "localhost/sharedlogkv"
_BASE_IMAGE = "localhost/base"
_BUILD_STAGE_IMAGE = "localhost/build-stage"
_CROSS_CONTAINERFILE = layout.REPOSITORY / "tools/cross-compile.Containerfile"
_CONSOLE_LIBRARIES = "sharedlogkv_replica/console/libraries"


def build_release(registry: str) -> None:
    """Write all files of the release to `OUTPUT`.

    Raises:
        TestbedError: A program failed, or the console's libraries are not available.
    """
    for old in {OUTPUT, *CACHE.parent.glob("*")} - {CACHE}:
        shutil.rmtree(old, ignore_errors=True)
    for folder in (OUTPUT, CACHE, LOG.parent):
        folder.mkdir(parents=True, exist_ok=True)
    LOG.write_text("")
    # The images take the libraries from the checkout, so only this machine needs the settings of the npm registry.
    run(sys.executable, layout.REPOSITORY / "replica/console_libraries/fetch.py", log=LOG)
    build.build([steps.helm()], running=[])
    write_installers(OUTPUT, repository=f"{registry}/sharedlogkv", helm=steps.helm().output)
    _create_index(_BASE_IMAGE, [_build_base(architecture) for architecture in ARCHITECTURES])
    _create_index(_LOCAL_REPOSITORY, [_build_image(architecture) for architecture in ARCHITECTURES])
    archive = OUTPUT / f"sharedlogkv-{VERSION}.oci.tar"
    _buildah("manifest", "push", "--all", "--format=oci", _LOCAL_REPOSITORY, f"oci-archive:{archive}:{VERSION}")
    checksums = [f"{hashlib.sha256(file.read_bytes()).hexdigest()}  {file.name}\n" for file in sorted(OUTPUT.iterdir())]
    (OUTPUT / "SHA256SUMS").write_text("".join(checksums))


def write_installers(folder: Path, *, repository: str, helm: str | Path) -> None:
    """Write the packaged chart and install.yaml to a folder. Both install the image from `repository`."""
    with tempfile.TemporaryDirectory() as scratch:
        chart = Path(scratch, "sharedlogkv")
        shutil.copytree(layout.REPOSITORY / "charts/sharedlogkv", chart)
        shutil.copy(layout.REPOSITORY / "dist/install.yaml", folder)
        for file in (chart / "values.yaml", folder / "install.yaml"):
            file.write_text(file.read_text().replace(_LOCAL_REPOSITORY, repository))
        run(helm, "package", chart, "--destination", folder)


def _build_base(architecture: str) -> str:
    """Build the base image of an architecture, and return its name."""
    print(f"Building the base image for {architecture}", flush=True)
    if architecture != _find_native_architecture():
        run("update-binfmts", "--enable", f"qemu-{ARCHITECTURES[architecture]}")
    folder, name = CACHE / architecture, f"{_BASE_IMAGE}:{architecture}"
    if not (folder / "base.tar").exists():
        folder.mkdir(exist_ok=True)
        packages = ("--variant=minbase", f"--include={images.BASE_PACKAGES}", f"--architectures={architecture}")
        forget_host = '--customize-hook=truncate --size=0 "$1/etc/hostname" "$1/etc/resolv.conf"'
        run("mmdebstrap", *packages, forget_host, images.RELEASE, folder / "partial.tar", log=LOG)
        (folder / "partial.tar").rename(folder / "base.tar")
    _build(name, architecture, f"--file={images.BASE_CONTAINERFILE}", str(folder))
    return name


def _build_image(architecture: str) -> str:
    """Build and check the image of an architecture, write its SBOM, and return its name."""
    print(f"Building the image for {architecture}", flush=True)
    name = f"{_LOCAL_REPOSITORY}:{architecture}"
    if architecture == _find_native_architecture():
        _build_dockerfile(name, architecture)
    else:
        with _cross_compile(architecture) as options:
            _build_dockerfile(name, architecture, *options)
    with _open_container(name) as container:
        # Python ignores compiled modules of another architecture, and silently runs their sources instead.
        check = f"""
import os, sharedlogkv_operator.app, sharedlogkv_replica.app
from sharedlogkv_replica.replication.replica import COMPILED
assert os.uname().machine == {ARCHITECTURES[architecture]!r}, "the image has the wrong architecture"
assert COMPILED, "the replica is not compiled"
"""
        _buildah("run", container, "python3", "-c", check, log=LOG)
        sbom = build_sbom(Path(_buildah("mount", container)))
    (OUTPUT / f"sharedlogkv-{VERSION}-{architecture}.cdx.json").write_text(json.dumps(sbom, indent=2) + "\n")
    return name


@contextmanager
def _cross_compile(architecture: str) -> Iterator[list[str]]:
    """Compile the replica for another architecture, and yield the options that give the result to the Dockerfile."""
    native, name = _find_native_architecture(), f"localhost/cross-compiled:{architecture}"
    _build_dockerfile(_BUILD_STAGE_IMAGE, native, "--target=build")
    arguments = (
        f"--build-arg=BUILD_STAGE={_BUILD_STAGE_IMAGE}",
        f"--build-arg=ARCHITECTURE={architecture}",
        f"--build-arg=MACHINE={ARCHITECTURES[architecture]}",
    )
    _build(name, native, f"--file={_CROSS_CONTAINERFILE}", *arguments, str(_CROSS_CONTAINERFILE.parent))
    # The layer cache does not see a mount's content, so the path contains the image's id.
    mount_path = f"/run/compiled-{_buildah('images', '--quiet', name)}"
    with _open_container(name) as container:
        volume = f"--volume={_buildah('mount', container)}/build/cross:{mount_path}:ro"
        yield [volume, "--build-arg=COMPILE=0", f"--build-arg=PRECOMPILED={mount_path}"]


def build_sbom(root: Path) -> dict[str, object]:
    """Return a CycloneDX document with the Debian, Python and npm packages in the file system of an image."""
    debian = (root / "etc/debian_version").read_text().strip()
    components = [{"type": "operating-system", "name": "debian", "version": debian}]
    fields = "--showformat=${Package} ${Version} ${Architecture} ${source:Package}\n"
    for line in run("dpkg-query", f"--admindir={root}/var/lib/dpkg", "--show", fields).splitlines():
        name, version, architecture, source = line.split()
        qualifiers = f"arch={architecture}&distro=debian-{debian}&upstream={quote(source)}"
        purl = f"pkg:deb/debian/{quote(name)}@{quote(version)}?{qualifiers}"
        components.append({"type": "library", "name": name, "version": version, "purl": purl})
    for path in sorted(root.glob("app/lib/python3*/site-packages/*.dist-info")):
        package = importlib.metadata.Distribution.at(path)
        purl = f"pkg:pypi/{package.name.lower().replace('_', '-')}@{quote(package.version)}"
        components.append({"type": "library", "name": package.name, "version": package.version, "purl": purl})
    return {
        "bomFormat": "CycloneDX",
        "specVersion": "1.6",
        "version": 1,
        "metadata": {"component": {"type": "container", "name": "sharedlogkv", "version": VERSION}},
        "components": [*components, *list_console_components(root)],
    }


def list_console_components(root: Path) -> list[dict[str, object]]:
    """Return the CycloneDX components of the console's libraries in the file system of an image.

    Raises:
        TestbedError: The image lacks the libraries.
    """
    path = next(root.glob(f"app/lib/python3*/site-packages/{_CONSOLE_LIBRARIES}/record.json"), None)
    record: dict[str, Any] = json.loads(path.read_text()) if path else {"problem": "their download has not run"}
    if "problem" in record:
        raise TestbedError(f"the image lacks the console's libraries: {record['problem']}")
    return [
        {
            "type": "library",
            "name": each["name"],
            "version": each["version"],
            "purl": f"pkg:npm/{quote(each['name'])}@{quote(each['version'])}",
            "licenses": [{"expression": each["license"]}],
            "hashes": [
                {"alg": "SHA-512", "content": base64.b64decode(each["integrity"].removeprefix("sha512-")).hex()}
            ],
        }
        for each in record["packages"]
    ]


def _create_index(name: str, members: list[str]) -> None:
    """Combine images of single platforms into a multi-platform image, which replaces an earlier image of this name."""
    if f"{name}:latest" in _buildah("images", "--format={{.Name}}:{{.Tag}}").split():
        _buildah("manifest", "rm", name)
    _buildah("manifest", "create", name, *(f"containers-storage:{member}" for member in members))


def _find_native_architecture() -> str:
    return run("dpkg", "--print-architecture").strip()


@contextmanager
def _open_container(image: str) -> Iterator[str]:
    """Yield the name of a new container of an image, and remove the container afterwards."""
    container = _buildah("from", "--pull-never", image)
    try:
        yield container
    finally:
        _buildah("rm", container)


def _build_dockerfile(name: str, architecture: str, *options: str) -> None:
    """Build the product's Dockerfile on the release's base image."""
    with images.pip_options() as pip_options:
        arguments = (f"--build-arg=BASE_IMAGE={_BASE_IMAGE}", f"--build-arg=COMMIT={find_commit()}")
        _build(name, architecture, *pip_options, *arguments, *options, str(layout.REPOSITORY))


def _build(name: str, architecture: str, *options: str) -> None:
    _buildah("build", "--layers", "--pull-never", f"--platform=linux/{architecture}", "--tag", name, *options, log=LOG)


def _buildah(*arguments: str, log: Path | None = None) -> str:
    storage = (f"--root={CACHE}/storage", f"--runroot={CACHE}/run")
    return run("buildah", *storage, *arguments, env=images.BUILDAH_ENV, log=log).strip()


def main() -> None:
    """Build the release for the registry that the command line names."""
    if os.geteuid():
        sys.exit("`make release` needs root")
    if not is_contained():  # In its own namespaces, an interrupted build leaves no mounts.
        sys.exit(run_contained(*sys.orig_argv))
    try:
        with lock(layout.CACHE / "locks/.release"):
            build_release(sys.argv[1])
    except TestbedError as error:
        sys.exit(f"{error}\nThe log is {LOG}")
    print(f"The release is in {OUTPUT}. docs/internals/releasing.md shows how to push it.")


if __name__ == "__main__":
    main()
