"""Build an image of each release for the testbed: the current image, with the release's sources on PYTHONPATH.

python -m tests.upgrade.images [--newest]
"""

import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

from tests.upgrade.releases import RELEASES
from tools.project import DEFAULT_IMAGE
from tools.testbed import layout

DOCKERFILE = f"""\
FROM {DEFAULT_IMAGE}
USER 0
COPY release /release
RUN python3 -m compileall -q --invalidation-mode unchecked-hash /release
ENV PYTHONPATH=/release
USER 65532:65532
"""

if __name__ == "__main__":
    if sys.argv[1:] not in ([], ["--newest"]):
        sys.exit(__doc__)
    for release in (each for each in (RELEASES[-1:] if sys.argv[1:] else RELEASES) if each.is_in_history):
        with tempfile.TemporaryDirectory() as folder:
            Path(folder, "Dockerfile").write_text(DOCKERFILE)
            for package in release.unpack().glob("*/sharedlogkv*/__init__.py"):
                shutil.copytree(package.parent, Path(folder, "release", package.parent.name))
            if (common := release.unpack() / "server-common").exists():
                shutil.copytree(common, Path(folder, "release"), dirs_exist_ok=True)
            if release.former_dependencies:
                install = ("install", "--quiet", "--no-deps", "--no-compile", f"--target={folder}/release")
                subprocess.run([sys.executable, "-m", "pip", *install, *release.former_dependencies], check=True)
            subprocess.run([layout.PROGRAM, "image", "--tag", release.image, folder], check=True)
