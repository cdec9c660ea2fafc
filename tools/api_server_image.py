"""Builds an image for examples/control-plane, because the testbed cannot pull the public image of kube-apiserver.

The image has the name of the public image, and the testbed's API server at the same path.
"""

import shutil
import subprocess
import tempfile
from pathlib import Path
from typing import Final

from tools.testbed import layout

TAG: Final = "registry.k8s.io/kube-apiserver:v1.34.3"
DOCKERFILE: Final = """\
ARG BASE_IMAGE
FROM ${BASE_IMAGE}
COPY kube-apiserver /usr/local/bin/
"""

if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as folder:
        Path(folder, "Dockerfile").write_text(DOCKERFILE)
        shutil.copy(layout.API_SERVER, folder)
        subprocess.run([layout.PROGRAM, "image", "--tag", TAG, folder], check=True)
