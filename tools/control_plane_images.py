"""Builds the images for examples/control-plane, because the testbed cannot pull the public images of Kubernetes.

Each image has the name of the public image, and the testbed's program at the same path.
"""

import shutil
import subprocess
import tempfile
from pathlib import Path
from typing import Final

from tools.testbed import layout

API_SERVER: Final = "registry.k8s.io/kube-apiserver:v1.34.3"
CONTROLLER_MANAGER: Final = "registry.k8s.io/kube-controller-manager:v1.34.3"
PROGRAMS: Final = {API_SERVER: layout.API_SERVER, CONTROLLER_MANAGER: layout.APPLETS / "kube-controller-manager"}
"""The program of each image, by its tag."""

DOCKERFILE: Final = """\
ARG BASE_IMAGE
FROM ${{BASE_IMAGE}}
COPY {program} /usr/local/bin/
"""

if __name__ == "__main__":
    for tag, program in PROGRAMS.items():
        with tempfile.TemporaryDirectory() as folder:
            Path(folder, "Dockerfile").write_text(DOCKERFILE.format(program=program.name))
            shutil.copy(program, folder)
            subprocess.run([layout.PROGRAM, "image", "--tag", tag, folder], check=True)
