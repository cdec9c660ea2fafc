"""Builds the image without compiling, and loads it into kind or minikube.

The nodes tell which program has made the cluster, and under which name. A context's name does not, because users
rename contexts. Most clusters have the default name, so the context may lead to a namesake on another machine. Only a
local cluster with the context's CA gets the image.

The image travels as an archive, because `kind load docker-image` does not find Podman's images.
"""

import base64
import json
import os
import re
import shlex
import shutil
import tempfile
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

from demo.terminal import LOGS, DemoFailed, Terminal, require_programs
from tools.environment import Environment
from tools.project import DEFAULT_IMAGE, find_commit

IMAGE = f"{DEFAULT_IMAGE}-demo"
"""A tag of its own, so that the slower image never replaces a compiled one."""


@dataclass(frozen=True, slots=True)
class ImageLoader:
    """The commands that bring an image into a cluster on this machine.

    Attributes:
        engine: The program that builds the image, such as `docker`.
        load: The command that loads an archive, without the archive's path.
        list_images: The command that lists the cluster's images, if `load` can fail with status 0.
    """

    engine: str
    load: tuple[str, ...]
    list_images: tuple[str, ...] = ()

    def build_and_load(self, terminal: Terminal) -> None:
        """Bring `IMAGE` to all nodes.

        Raises:
            DemoFailed: A step failed; the message names its log.
        """

        def step(verb: str, usual_seconds: int, *command: str) -> None:
            terminal.show(shlex.join(command))
            log = LOGS / f"image-{verb.lower()}.log"
            terminal.run_step(f"{verb} the image", command, log=log, usual_seconds=usual_seconds)

        terminal.say("Build the image. To save minutes, its replica is not compiled, and so is slower than usual.")
        arguments = ("--build-arg", "COMPILE=0", "--build-arg", f"COMMIT={find_commit()}")
        step("Build", 120, self.engine, "build", *arguments, "--tag", IMAGE, ".")
        with tempfile.TemporaryDirectory(dir=LOGS) as folder:  # Docker from a snap has another /tmp
            archive = str(Path(folder, "image.tar").absolute())
            step("Save", 10, self.engine, "save", "--output", archive, IMAGE)
            step("Load", 30, *self.load, archive)
        # Search for a substring, because minikube may put `docker.io/` before a name.
        if self.list_images and IMAGE not in terminal.run_quietly(shlex.join(self.list_images)):
            raise DemoFailed(
                f"the cluster lacks {IMAGE} after loading it; is its disk full? (log: {LOGS}/image-load.log)"
            )


def find_loader(terminal: Terminal, environment: Environment) -> ImageLoader:
    """Return the loader for the named cluster. Nothing is changed.

    Raises:
        DemoFailed: A program is missing, or the cluster needs an image from a registry.
    """
    for node in json.loads(terminal.run_quietly(f"{environment.kubectl} get nodes --output json"))["items"]:
        if found := re.fullmatch(r"kind://(docker|podman)/([^/]+)/.+", node["spec"].get("providerID", "")):
            provider, name = found.groups()
            require_programs("kind")
            engine = _find_engine(terminal, [provider])
            kind = ("env", f"KIND_EXPERIMENTAL_PROVIDER={provider}", "kind")
            if _context_has_ca(terminal, environment, _read_kind_ca(terminal, kind, name)):
                return ImageLoader(engine, (*kind, "load", "image-archive", "--name", name))
        profile = node["metadata"].get("labels", {}).get("minikube.k8s.io/name")
        if profile and _context_has_ca(terminal, environment, _read_minikube_ca()):
            require_programs("minikube")
            images = ("minikube", "--profile", profile, "image")
            return ImageLoader(_find_engine(terminal, ["docker", "podman"]), (*images, "load"), (*images, "ls"))
    context, image = shlex.quote(environment.context), "REGISTRY/sharedlogkv:demo"
    raise DemoFailed(
        f"{context} is no kind or minikube cluster of this machine, so the demo cannot load an image into it. "
        "Nothing was changed. Name an image for the nodes' platform that they have or can pull:\n\n"
        f"  docker build --build-arg COMPILE=0 --tag {image} .\n"
        f"  docker push {image}\n"
        f"  make demo CONTEXT={context} IMAGE={image}"
    )


def _context_has_ca(terminal: Terminal, environment: Environment, ca: bytes) -> bool:
    """Look in the kubeconfig, because a cluster publishes `kube-root-ca.crt` only some seconds after its start."""
    field = "jsonpath={.clusters[0].cluster.certificate-authority-data}"
    encoded = terminal.run_quietly(f"{environment.kubectl} config view --minify --flatten --output '{field}'")
    return bool(ca) and ca.strip() == base64.b64decode(encoded).strip()


def _read_kind_ca(terminal: Terminal, kind: Sequence[str], name: str) -> bytes:
    """Return the CA of the local cluster with this name. If there is none, kind fails, and the CA is empty."""
    kubeconfig = terminal.run_quietly(f"{shlex.join((*kind, 'get', 'kubeconfig', '--name', name))} || true")
    found = re.search(r"certificate-authority-data: (\S+)", kubeconfig)
    return base64.b64decode(found[1]) if found else b""


def _read_minikube_ca() -> bytes:
    """Return the CA that all local profiles share, or no bytes. `MINIKUBE_HOME` is minikube's folder or its parent."""
    home = Path(os.environ.get("MINIKUBE_HOME") or Path.home())
    for file in (home / ".minikube/ca.crt", home / "ca.crt"):
        if file.is_file():
            return file.read_bytes()
    return b""


def _find_engine(terminal: Terminal, names: Sequence[str]) -> str:
    installed = [name for name in names if shutil.which(name)]
    if not installed:
        raise DemoFailed(f"please install {' or '.join(names)}")
    for name in installed:
        if terminal.succeeds(f"{name} info"):
            return name
    raise DemoFailed(f"`{installed[0]} info` fails: start {installed[0]}, and allow this user to use it")
